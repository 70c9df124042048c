package cli

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/advice"
	"github.com/kvd-db/kvd/internal/cli/output"
	"github.com/kvd-db/kvd/internal/literal"
	"github.com/kvd-db/kvd/internal/transport/linkmap"
	"github.com/kvd-db/kvd/kv"
)

func newStatus(c *invocation) *cobra.Command {
	var strict bool
	cmd := &cobra.Command{
		Use:   "status",
		Short: "Show the health of the cluster",
		Long: `status shows the health of the cluster. While the core has no leader, status, nodes and partitions print
the last known state, with stale set to true, and exit with code 5. The fields liveness, leader, closed and
trouble are then current. Sizes, disks, duty and version are as old as stale_age.

If a majority is in contact, these commands first wait four seconds for an election. With a --timeout above
10s, they wait for a leader until two seconds before it ends.`,
		Args: exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return c.withCluster(cmd, func(ctx context.Context, admin clusterAdmin) error {
				st, lost, err := clusterStatus(ctx, admin)
				if err != nil {
					return err
				}
				var routes output.Record
				var probing sync.WaitGroup
				probing.Go(func() { routes = routeFields(ctx, admin, st) })
				links := addBrokenLinks(ctx, admin, st)
				probing.Wait()
				if strict && lost == nil && len(st.Unhealthy) > 0 {
					lost = fmt.Errorf("the cluster is not healthy: %s", strings.Join(st.Unhealthy, "; "))
				}
				r := append(statusRecord(st, links), routes...)
				return errors.Join(c.one(append(r, toleranceField(st, c.format),
					output.Field{Name: "held_by", Value: st.HeldBy}), ""), lost)
			})
		},
	}
	cmd.Flags().BoolVar(&strict, "strict", false, "exit with code 1 if the cluster is serving but not healthy")
	return cmd
}

// clusterStatus returns the status that the core's leader reports. If the core has no leader, it
// returns the stale status known to the nodes, and lost holds the error.
func clusterStatus(ctx context.Context, admin clusterAdmin) (st *kv.Status, lost, err error) {
	ctx, cancel := withCoreTimeout(ctx)
	defer cancel()
	st, err = admin.Status(ctx)
	if st != nil && st.Stale {
		return st, err, nil
	}
	return st, nil, err
}

func statusRecord(st *kv.Status, links linkmap.Map) output.Record {
	count := map[kv.Liveness]int{}
	for _, n := range st.Nodes {
		count[n.Liveness]++
	}
	p := st.Partitions
	survived, fatal := st.Survival()
	backupAge, backupDestination := (*time.Duration)(nil), ""
	if b := st.Backup; b != nil {
		backupAge, backupDestination = &b.Age, b.Destination
	}
	var continuous []output.Record
	for _, b := range st.ContinuousBackups {
		continuous = append(continuous,
			output.Record{{Name: "destination", Value: b.Destination}, {Name: "age", Value: b.Age}})
	}
	return append(output.Record{
		{Name: "cluster_id", Value: strconv.FormatUint(st.ClusterID, 10)}, // a string, as it may overflow a JSON number
		{Name: "healthy", Value: len(st.Unhealthy) == 0 && !st.Stale},
		{Name: "nodes", Value: output.Record{
			{Name: "live", Value: count[kv.NodeLive]},
			{Name: "suspected", Value: count[kv.NodeSuspected]},
			{Name: "dead", Value: count[kv.NodeDead]},
			{Name: "replaced", Value: count[kv.NodeReplaced]},
		}},
		{Name: "partitions", Value: output.Record{
			{Name: "total", Value: p.Total},
			{Name: "under_replicated", Value: p.UnderReplicated},
			{Name: "unavailable", Value: p.Unavailable},
			{Name: "unknown", Value: p.Unknown},
		}},
		{Name: "core_leader", Value: uint64(st.CoreLeader)},
		{Name: "held", Value: heldText(st.Held)},            // oldest timestamp under a GC hold
		{Name: "held_until", Value: heldText(st.HeldUntil)}, // when the GC hold expires unless it is renewed
		{Name: "unhealthy", Value: st.Unhealthy},
		{Name: "version", Value: versionOfCluster(st)}, // the cluster version
		{Name: "upgrade", Value: st.Upgrade},           // the remaining step of an unfinished upgrade
		{Name: "advice", Value: advice.On(st, links)},
		{Name: "survives_loss_of", Value: survived},
		{Name: "stops_on_loss_of", Value: fatal},
		{Name: "backup_age", Value: backupAge}, // of the newest restorable point
		{Name: "backup_destination", Value: backupDestination},
		{Name: "continuous_backups", Value: continuous},
		{Name: "rollback", Value: string(st.Rollback)},
	}, staleFields(st.Stale, st.Age)...)
}

// versionOfCluster returns the cluster version, or nil if no node remembers it during an outage.
func versionOfCluster(st *kv.Status) any {
	if st.CoreLeader == 0 && st.Version == 0 {
		return nil
	}
	return uint64(st.Version)
}

// heldText returns t as an output value, or nil if t is zero.
func heldText(t kv.Timestamp) any {
	if t == 0 {
		return nil
	}
	return t
}

func newNodes(c *invocation) *cobra.Command {
	return &cobra.Command{
		Use:   "nodes",
		Short: "List the nodes",
		Long: `List the nodes, with their state, their load and their round trips.

rtt_core is a node's round trip to the core's leader, rtt_majority to the nearest majority of the live nodes, and
rtt_max to the farthest of them. They include any relay, and are empty below cluster version 12.`,
		Args: exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return c.withCluster(cmd, func(ctx context.Context, admin clusterAdmin) error {
				st, lost, err := clusterStatus(ctx, admin)
				if err != nil {
					return err
				}
				l := c.list()
				for _, n := range st.Nodes {
					if err := l.Row(append(c.markStale(nodeRecord(n), st.Stale, st.Age),
						roundTripFields(n)...)); err != nil {
						return err
					}
				}
				return errors.Join(c.listed(l), lost)
			})
		},
	}
}

// lastHeard returns d as an output value, or nil if d is negative, which means unknown.
func lastHeard(d time.Duration) *time.Duration {
	if d < 0 {
		return nil
	}
	return &d
}

func nodeRecord(n kv.NodeReport) output.Record {
	var free, total, cpu any
	if n.Disk.Total > 0 && n.Liveness == kv.NodeLive {
		free, total, cpu = output.Size(n.Disk.Free), output.Size(n.Disk.Total), n.CPU/10
	}
	return output.Record{
		{Name: "id", Value: uint64(n.Info.ID)},
		{Name: "address", Value: n.Info.Address},
		{Name: "liveness", Value: n.Liveness.String()},
		{Name: "last_heard", Value: lastHeard(n.LastHeard)},
		{Name: "leaders", Value: n.Leaders},
		{Name: "replicas", Value: n.Replicas},
		{Name: "bytes", Value: output.Size(n.Bytes)},
		{Name: "core", Value: n.Info.Core},
		{Name: "replaced", Value: n.Info.Replaced && n.Liveness != kv.NodeRemoved},
		{Name: "locality", Value: n.Info.Locality},
		{Name: "duty", Value: n.Duty.String()},
		{Name: "disk_free", Value: free},
		{Name: "disk_total", Value: total},
		{Name: "cpu_percent", Value: cpu},
		{Name: "left", Value: n.Left},
	}
}

// roundTripFields returns the round trips of a node. They come last, so that the released columns keep
// their positions.
func roundTripFields(n kv.NodeReport) output.Record {
	var core, majority, farthest *time.Duration
	if t := n.RoundTrips; t != nil && n.Liveness == kv.NodeLive {
		core, majority, farthest = &t.Core, &t.Majority, &t.Farthest
	}
	return output.Record{
		{Name: "rtt_core", Value: core}, {Name: "rtt_majority", Value: majority}, {Name: "rtt_max", Value: farthest},
	}
}

// topology calls ask for the topology of the keyspace given by --keyspace, or of all keyspaces if
// the flag is not set.
func (c *invocation) topology(
	ctx context.Context, cmd *cobra.Command, ask func(context.Context, string) (*kv.Topology, error),
) (*kv.Topology, error) {
	name := ""
	if cmd.Flags().Changed("keyspace") {
		name = c.globals.keyspace
	}
	t, err := ask(ctx, name)
	if err == nil && name != "" && len(t.Keyspaces) == 0 {
		err = kv.Errorf(kv.NotFound, "keyspace %q does not exist; run kvcli keyspace list to see the keyspaces", name)
	}
	return t, err
}

func replicaRecords(d *kv.Descriptor) []output.Record {
	out := make([]output.Record, len(d.Replicas))
	for i, r := range d.Replicas {
		role := "voter"
		if r.Role == kv.RoleLearner {
			role = "learner"
		}
		out[i] = output.Record{{Name: "node", Value: uint64(r.Node)}, {Name: "role", Value: role}}
	}
	return out
}

// bounds returns a partition's keyspace name and its bounds as user keys. A bound at either end of
// the keyspace is empty. In a hash keyspace, start is a bucket number.
func bounds(t *kv.Topology, d *kv.Descriptor) (name string, start, end any) {
	for _, k := range t.Keyspaces {
		if k.ID != d.Keyspace {
			continue
		}
		if k.Scheme == kv.SchemeHash {
			bucket := bucketOf(d.Span.Start)
			start = bucket
			if from := k.UserKey(d.Span.Start); len(from) > 0 { // the partition starts inside the bucket
				bucket += " from "
				start = output.Readable{Value: bucket + literal.Format(from), Text: bucket + literal.FormatKey(from)}
			}
			if to := k.UserKey(d.Span.End); len(to) > 0 {
				end = output.Key(to)
			}
			return k.Name, start, end
		}
		if k.Span().Contains(d.Span.End) {
			end = output.Key(k.UserKey(d.Span.End))
		}
		return k.Name, output.Key(k.UserKey(d.Span.Start)), end
	}
	return "(system)", output.Key(d.Span.Start), output.Key(d.Span.End)
}

// bucketOf returns the label of the hash bucket that contains the full key start.
func bucketOf(start kv.Key) string {
	if len(start) < kv.KeyspacePrefixBytes+kv.BucketBytes {
		return "bucket 0"
	}
	b := start[kv.KeyspacePrefixBytes:]
	return fmt.Sprintf("bucket %d", int(b[0])<<8|int(b[1]))
}

func newLocate(c *invocation) *cobra.Command {
	return &cobra.Command{
		Use:               "locate KEY",
		Short:             "Show which partition and nodes hold a key, and why",
		Args:              exactly("KEY"),
		ValidArgsFunction: c.completeKey,
		RunE: func(cmd *cobra.Command, args []string) error {
			words, err := c.parse(args...)
			if err != nil {
				return err
			}
			return c.withClient(cmd, func(ctx context.Context, db *client.Client) error {
				rec, err := c.locate(ctx, db, words[0])
				if err != nil {
					return err
				}
				return c.one(rec, "partition")
			})
		},
	}
}

func (c *invocation) locate(ctx context.Context, db *client.Client, key []byte) (output.Record, error) {
	name := db.Keyspace()
	t, err := c.app.adminOf(db).Placement(ctx, name)
	if err != nil {
		return nil, err
	}
	for _, k := range t.Keyspaces {
		if k.Name != name {
			continue
		}
		full := k.FullKey(key)
		for _, p := range t.Partitions {
			if p.Descriptor.Keyspace == k.ID && p.Descriptor.Span.Contains(full) {
				return append(locatedRecord(t, key, k.Name, &p), detailRecord(t, p.Detail)...), nil
			}
		}
		return nil, kv.Errorf(kv.Unavailable, "no known partition of keyspace %q contains the key", name)
	}
	return nil, kv.Errorf(kv.NotFound, "keyspace %q does not exist; run kvcli keyspace list to see the keyspaces", name)
}

func locatedRecord(t *kv.Topology, key []byte, keyspace string, p *kv.PartitionInfo) output.Record {
	addresses := map[kv.NodeID]string{}
	for _, n := range t.Nodes {
		addresses[n.ID] = n.Address
	}
	replicas := replicaRecords(p.Descriptor)
	for i, r := range p.Descriptor.Replicas {
		replicas[i] = append(replicas[i], output.Field{Name: "address", Value: addresses[r.Node]})
	}
	return output.Record{
		{Name: "key", Value: output.Key(key)},
		{Name: "keyspace", Value: keyspace},
		{Name: "partition", Value: uint64(p.Descriptor.Partition)},
		{Name: "leader", Value: uint64(p.Leader)},
		{Name: "leader_address", Value: addresses[p.Leader]},
		{Name: "term", Value: uint64(p.Term)},
		{Name: "generation", Value: uint64(p.Descriptor.Generation)},
		{Name: "replicas", Value: replicas},
	}
}

func newMoveLeader(c *invocation) *cobra.Command {
	var to uint64
	cmd := &cobra.Command{
		Use:   "move-leader PARTITION [NODE]",
		Short: "Transfer the leadership of a partition to another node",
		Args:  between(1, "PARTITION", "[NODE]"),
		RunE: func(cmd *cobra.Command, args []string) error {
			p, err := parsePartition(args[0])
			if err != nil {
				return err
			}
			if len(args) > 1 {
				if to, err = strconv.ParseUint(args[1], 10, 64); err != nil || cmd.Flags().Changed("to") {
					return usage("node %q: must be a node ID, and cannot be combined with --to; kvcli nodes lists the nodes", args[1])
				}
			}
			return c.withCluster(cmd, func(ctx context.Context, admin clusterAdmin) error {
				if err := admin.MoveLeader(ctx, p, kv.NodeID(to)); err != nil {
					return err
				}
				return c.one(output.Record{{Name: "partition", Value: uint64(p)}, {Name: "to", Value: to}}, "partition")
			})
		},
	}
	cmd.Flags().Uint64Var(&to, "to", 0, "`NODE` ID of the node that becomes the leader; 0 picks any other node")
	return cmd
}
