package cli

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/kvd-db/kvd/internal/cli/output"
	"github.com/kvd-db/kvd/kv"
)

const moveReplicaLong = `move-replica copies a partition to the node TO and then removes its replica from the node FROM.
Specify nodes by ID or address, as listed by kvcli nodes. The command waits until the move is complete.

The replica is not pinned: after an hour, the cluster may move it again to balance the nodes.`

func newMoveReplica(c *invocation) *cobra.Command {
	var from, to string
	cmd := &cobra.Command{
		Use:               "move-replica PARTITION FROM TO",
		Short:             "Move a replica of a partition to another node",
		Long:              moveReplicaLong,
		Args:              between(1, "PARTITION", "FROM", "TO"),
		ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(cmd *cobra.Command, args []string) error {
			p, err := parsePartition(args[0])
			if err != nil {
				return err
			}
			if len(args) == 3 && from+to == "" {
				from, to = args[1], args[2]
			} else if len(args) > 1 || from == "" || to == "" {
				return usage("specify both nodes: use move-replica PARTITION FROM TO, or --from and --to")
			}
			m := &replicaMove{partition: p, step: c.globals.timeout / 4}
			if err := c.withCluster(cmd,
				func(
					ctx context.Context, admin clusterAdmin,
				) error {
					return m.check(ctx, admin, from, to)
				}); err != nil {
				return err
			}
			if err := c.await(cmd, "the move may still be in progress: check with kvcli operators", m.poll); err != nil {
				return err
			}
			return c.one(output.Record{
				{Name: "partition", Value: uint64(p)},
				{Name: "from", Value: uint64(m.from)},
				{Name: "to", Value: uint64(m.to)},
			}, "partition")
		},
	}
	cmd.Flags().StringVar(&from, "from", "", "`NODE` node to move the replica from; alternative to the argument FROM")
	cmd.Flags().StringVar(&to, "to", "", "`NODE` node to move the replica to; alternative to the argument TO")
	return cmd
}

func parsePartition(s string) (kv.PartitionID, error) {
	p, err := strconv.ParseUint(s, 10, 64)
	if err != nil || p == 0 {
		return 0, usage("%q is not a partition ID; kvcli partitions lists the partitions", s)
	}
	return kv.PartitionID(p), nil
}

// replicaMove tracks one manually requested replica move.
type replicaMove struct {
	partition kv.PartitionID
	from, to  kv.NodeID
	step      time.Duration // how long each request waits for completion
	answered  bool          // the move is done, but the topology may lag
}

// check resolves the nodes, and rejects a move that cannot finish or would leave the partition
// short of a replica.
func (m *replicaMove) check(ctx context.Context, admin clusterAdmin, fromName, toName string) error {
	from, err := findNode(ctx, admin, fromName)
	if err != nil {
		return err
	}
	to, err := findNode(ctx, admin, toName)
	if err != nil {
		return err
	}
	m.from = from.Info.ID
	m.to = to.Info.ID
	source, target, err := m.roles(ctx, admin)
	switch {
	case err != nil:
		return err
	case m.from == m.to:
		return usage("FROM and TO are both node %d: specify two different nodes", m.to)
	case source == 0:
		return kv.Errorf(kv.NotFound, "partition %d has no replica on node %d; kvcli partitions lists its replicas", m.partition, m.from)
	case target == kv.RoleVoter:
		return kv.Errorf(kv.Exists, "partition %d already has a replica on node %d: choose a node without one", m.partition, m.to)
	case to.Duty != kv.DutyActive:
		return usage("node %d is %v and accepts no replicas: choose an active node from kvcli nodes", m.to, to.Duty)
	case to.Liveness != kv.NodeLive:
		return kv.Errorf(kv.Unavailable, "node %d is %v and cannot accept a replica", m.to, to.Liveness)
	}
	return nil
}

// roles returns the roles of the partition's replicas on the source and target nodes. A zero role
// means that the node has no replica.
func (m *replicaMove) roles(ctx context.Context, admin clusterAdmin) (from, to kv.Role, err error) {
	t, err := admin.Topology(ctx, "")
	if err != nil {
		return 0, 0, err
	}
	i := slices.IndexFunc(t.Partitions, func(p kv.PartitionInfo) bool { return p.Descriptor.Partition == m.partition })
	if i < 0 {
		return 0, 0, kv.Errorf(kv.NotFound, "partition %d does not exist; kvcli partitions lists the partitions", m.partition)
	}
	source, _ := t.Partitions[i].Descriptor.ReplicaOn(m.from)
	target, _ := t.Partitions[i].Descriptor.ReplicaOn(m.to)
	return source.Role, target.Role, nil
}

// poll reports the move's progress. It resends the request until the move is done, because the
// leader that accepted it may have failed.
func (m *replicaMove) poll(ctx context.Context, admin clusterAdmin) (progress, error) {
	var refused error
	if !m.answered {
		step, cancel := context.WithTimeout(ctx, m.step)
		refused = admin.ChangeReplicas(step, m.partition, m.to, m.from)
		cancel()
		m.answered = refused == nil
	}
	source, target, err := m.roles(ctx, admin)
	switch {
	case err != nil:
		return progress{}, err
	case source == 0 && target == kv.RoleVoter:
		return progress{done: true}, nil
	case m.answered:
		return progress{text: "the replica has moved: waiting for the partition map to show it"}, nil
	case target == 0 || !transient(refused):
		return progress{}, refused
	}
	to, err := findNode(ctx, admin, fmt.Sprint(m.to))
	text := fmt.Sprintf("partition %d is moving to node %d, which is %v", m.partition, m.to, to.Liveness)
	return progress{moving: target == kv.RoleLearner && to.Liveness == kv.NodeLive, text: text}, err
}
