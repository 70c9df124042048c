package cli

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/kvd-db/kvd/internal/cli/output"
	"github.com/kvd-db/kvd/kv"
)

const partitionsLong = `partitions lists the partitions in key order. With --keyspace, it lists only that keyspace's partitions.

The field closed is, for each replica, the minimum staleness (as in --stale-by) at which the replica can serve
reads, and closed_age is the largest of these values. They are empty if unknown, because a node does not
respond. A partition's leader serves reads at any staleness.

The field skew explains why a split would not help: "hot key", "sequential inserts" or "one large key", and
skew_key is the key concerned. The field reason is the latest placement decision about the partition. The
table format shows these fields only with --big, --hot, --unhealthy or --why; other formats always include them.`

func newPartitions(c *invocation) *cobra.Command {
	var view partitionView
	cmd := &cobra.Command{
		Use:   "partitions",
		Short: "List the partitions in key order, with the lag of their replicas",
		Long:  partitionsLong,
		Args:  exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := view.check(cmd.Flags()); err != nil {
				return err
			}
			return c.withCluster(cmd, func(ctx context.Context, admin clusterAdmin) error {
				t, ages, lost, err := c.partitions(ctx, cmd, admin)
				if err != nil {
					return err
				}
				chosen, err := view.choose(t.Partitions)
				if err != nil {
					return err
				}
				l := c.list()
				for _, p := range chosen {
					row := view.row(c.format, partitionRecord(t, &p, ages), detailRecord(t, p.Detail))
					if err := l.Row(c.markStale(row, t.Stale, t.Age)); err != nil {
						return err
					}
				}
				return errors.Join(c.listed(l), lost)
			})
		},
	}
	view.add(cmd.Flags())
	return cmd
}

// partitions returns the topology and the lag of each replica. If the core has no leader, it
// returns the stale information known to the nodes, and lost holds the error.
func (c *invocation) partitions(
	ctx context.Context, cmd *cobra.Command, admin clusterAdmin,
) (t *kv.Topology, ages closedAges, lost, err error) {
	soon, cancel := withCoreTimeout(ctx)
	defer cancel()
	t, err = c.topology(soon, cmd, admin.Placement)
	switch {
	case err == nil:
		return t, fetchClosedAges(ctx, admin), nil, nil
	case t == nil || !t.Stale:
		return nil, nil, nil, err
	}
	if local, bad := admin.Local(ctx); bad == nil {
		ages = agesOf(local.Nodes)
	}
	return t, ages, err, nil
}

func partitionRecord(t *kv.Topology, p *kv.PartitionInfo, ages closedAges) output.Record {
	d := p.Descriptor
	name, start, end := bounds(t, d)
	oldest, each := ages.of(d)
	return output.Record{
		{Name: "id", Value: uint64(d.Partition)},
		{Name: "keyspace", Value: name},
		{Name: "start", Value: start},
		{Name: "end", Value: end},
		{Name: "leader", Value: uint64(p.Leader)},
		{Name: "term", Value: uint64(p.Term)},
		{Name: "replicas", Value: replicaRecords(d)},
		{Name: "keys", Value: p.Keys},
		{Name: "bytes", Value: output.Size(p.Bytes)},
		{Name: "garbage", Value: p.Garbage}, // old versions
		{Name: "applied", Value: uint64(p.Applied)},
		{Name: "generation", Value: uint64(d.Generation)},
		{Name: "closed_age", Value: oldest},
		{Name: "closed", Value: each},
	}
}

// replicaOn identifies a replica by partition and node.
type replicaOn struct {
	partition kv.PartitionID
	node      kv.NodeID
}

// closedAges maps each replica that a node reported to the age of its closed timestamp.
type closedAges map[replicaOn]time.Duration

// closedTimeout limits the wait for nodes to report their closed timestamps.
const closedTimeout = 2 * time.Second

// fetchClosedAges queries all live nodes for their closed timestamps. It skips nodes that do not
// respond.
func fetchClosedAges(ctx context.Context, admin clusterAdmin) closedAges {
	ctx, cancel := context.WithTimeout(ctx, closedTimeout+linksRoundTrips*admin.Router().Distance())
	defer cancel()
	st, err := admin.Status(ctx)
	if err != nil {
		return nil
	}
	answers := make([]*kv.NodeStatus, len(st.Nodes))
	var asking sync.WaitGroup
	for i := range st.Nodes {
		if n := &st.Nodes[i]; n.Liveness == kv.NodeLive {
			asking.Go(func() {
				if a, err := admin.NodeStatus(ctx, n.Info.ID); err == nil {
					answers[i] = a
				}
			})
		}
	}
	asking.Wait()
	return agesOf(answers)
}

// agesOf computes the age of each closed timestamp relative to the newest timestamp that any node
// knows, because a lagging node's own newest timestamp may be old.
func agesOf(answers []*kv.NodeStatus) closedAges {
	newest := kv.Timestamp(0)
	for _, a := range answers {
		if a != nil {
			newest = max(newest, a.Heard)
		}
	}
	ages := closedAges{}
	for _, a := range answers {
		if a == nil {
			continue
		}
		for i := range a.Replicas {
			if r := &a.Replicas[i]; r.Closed != 0 {
				ages[replicaOn{r.Partition, a.Info.ID}] = time.Duration(max(newest.UnixMillis()-r.Closed.UnixMillis(),
					0)) * time.Millisecond
			}
		}
	}
	return ages
}

// of returns the largest age among a partition's replicas (nil if none is known) and the age of
// each replica.
func (c closedAges) of(d *kv.Descriptor) (oldest *time.Duration, each []output.Record) {
	for _, r := range d.Replicas {
		var age *time.Duration
		if a, ok := c[replicaOn{d.Partition, r.Node}]; ok {
			age = &a
			if oldest == nil || a > *oldest {
				oldest = age
			}
		}
		each = append(each, output.Record{{Name: "node", Value: uint64(r.Node)}, {Name: "age", Value: age}})
	}
	return oldest, each
}
