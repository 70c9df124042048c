package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/kvd-db/kvd/internal/cli/output"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/placement"
)

func newCheck(c *invocation) *cobra.Command {
	return &cobra.Command{
		Use:   "check",
		Short: "Check that the replicas of every partition are identical; exit code 1 if they differ",
		Long: `check asks the replicas of each partition for a checksum of all their versions at the same applied
index, and compares the checksums. Partition 1 is the core, for which it counts no keys. With
--keyspace, it checks only that keyspace.

It reports the first difference with exit code 1. If an expected replica could not be compared, because
its node does not respond or the replica has not been created yet, the exit code is 5.`,
		Args: exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			ctx, touch, cancel := c.idle(cmd.Context())
			defer cancel()
			admin, err := c.cluster(ctx)
			if err == nil {
				err = c.check(ctx, cmd, admin, touch)
			}
			return cause(ctx, err)
		},
	}
}

// check compares the replicas of all partitions. It refetches the topology until no new partition
// appears, because a partition that splits before it is checked moves keys to a new partition.
func (c *invocation) check(ctx context.Context, cmd *cobra.Command, admin clusterAdmin, touch func()) error {
	t, err := c.topology(ctx, cmd, admin.Topology)
	if err != nil {
		return err
	}
	if replicasWanted(t, 0) == 1 {
		warnf(c, "each partition of this cluster has one replica, so there is nothing to compare it with")
	}
	l := c.list()
	seen := map[kv.PartitionID]bool{}
	vanished := map[kv.PartitionID]bool{}
	var differs, missing error
	for {
		due := slices.DeleteFunc(t.Partitions, func(p kv.PartitionInfo) bool { return seen[p.Descriptor.Partition] })
		if len(due) == 0 {
			return cmp.Or(c.listed(l), differs, missing)
		}
		for _, p := range due {
			id, wanted := p.Descriptor.Partition, replicasWanted(t, p.Descriptor.Keyspace)
			if id == kv.SystemPartition {
				wanted = 1 // the core's size depends on failure domains, so only its listed replicas are expected
			}
			seen[id] = true
			a, err := compare(ctx, admin, id, wanted, touch)
			// A partition may vanish only once. If the next topology still lists it and it is again
			// not found, that is an error, so the loop ends.
			if kv.KindOf(err) == kv.NotFound && !vanished[id] { // if it was merged, the next round lists its successor
				vanished[id] = true
				seen[id] = false
				continue
			}
			if id == kv.SystemPartition && kv.KindOf(err) == kv.Invalid {
				warnf(c, "the core was not compared, because its leader runs release 0.6.0")
				continue
			}
			if err != nil {
				return errors.Join(l.Close(), fmt.Errorf("partition %d: %w", id, err))
			}
			d, m := compareDigests(a, wanted)
			if err := l.Row(checkRecord(a, d, m)); err != nil {
				return err
			}
			differs, missing = cmp.Or(differs, d), cmp.Or(missing, m)
		}
		touch()
		if t, err = c.topology(ctx, cmd, admin.Topology); err != nil {
			return cmp.Or(l.Close(), differs, err)
		}
	}
}

// compare compares the replicas of a partition. It tries a second time if a replica was being
// moved, because a removed replica does not respond.
func compare(
	ctx context.Context, admin clusterAdmin, p kv.PartitionID, wanted int, touch func(),
) (*kv.CheckAnswer, error) {
	touch()
	a, err := admin.Check(ctx, p)
	if err != nil || len(a.Digests) <= wanted {
		return a, err
	}
	if differs, missing := compareDigests(a, wanted); differs != nil || missing == nil {
		return a, nil
	}
	touch()
	return admin.Check(ctx, p)
}

// replicasWanted returns the expected number of replicas per partition of a keyspace, which is
// three or five if the cluster has enough nodes.
func replicasWanted(t *kv.Topology, id kv.KeyspaceID) int {
	replicas := kv.ReplicasDefault
	if i := slices.IndexFunc(t.Keyspaces, func(k kv.Keyspace) bool { return k.ID == id }); i >= 0 {
		replicas = max(replicas, t.Keyspaces[i].Replicas)
	}
	nodes := 0
	for _, n := range t.Nodes {
		if !n.Replaced {
			nodes++
		}
	}
	if nodes == 2 && t.Version >= kv.VersionSafeDefaults {
		return nodes
	}
	return placement.Voters(replicas, nodes)
}

// checkRecord returns the output row for one partition. The field equal is empty if the compared
// replicas match but some replica was not compared.
func checkRecord(a *kv.CheckAnswer, differs, missing error) output.Record {
	replicas := make([]output.Record, len(a.Digests))
	keys, versions, compared := int64(0), int64(0), 0
	for i, d := range a.Digests {
		hash := "missing"
		if !d.Missing {
			hash = fmt.Sprintf("%016x", d.Hash)
			compared++
		}
		replicas[i] = output.Record{{Name: "node", Value: uint64(d.Node)}, {Name: "hash", Value: hash}}
		keys, versions = max(keys, d.Keys), max(versions, d.Versions)
	}
	var equal any
	if differs != nil || missing == nil {
		equal = differs == nil
	}
	return output.Record{
		{Name: "partition", Value: uint64(a.Partition)},
		{Name: "index", Value: uint64(a.Index)},
		{Name: "equal", Value: equal},
		{Name: "keys", Value: keys},
		{Name: "versions", Value: versions},
		{Name: "replicas", Value: replicas},
		{Name: "compared", Value: compared},
	}
}

// compareDigests returns one error if the replicas differ, and another if an expected replica was
// not compared.
func compareDigests(a *kv.CheckAnswer, wanted int) (differs, missing error) {
	var first *kv.ReplicaDigest
	var compared, unresponsive []string
	for i := range a.Digests {
		d := &a.Digests[i]
		if d.Missing {
			unresponsive = append(unresponsive, fmt.Sprint(d.Node))
			continue
		}
		compared = append(compared, fmt.Sprint(d.Node))
		if first == nil {
			first = d
		}
		if differs == nil &&
			*d != (kv.ReplicaDigest{Node: d.Node, Hash: first.Hash, Keys: first.Keys, Versions: first.Versions}) {
			differs = kv.Errorf(kv.Corruption, "partition %d differs at index %d: node %d has %d keys, %d versions, sum %016x; node %d has %d keys, %d versions, sum %016x",
				a.Partition, a.Index, first.Node, first.Keys, first.Versions, first.Hash,
				d.Node, d.Keys, d.Versions, d.Hash)
		}
	}
	only := fmt.Sprintf("only the replicas on %s were compared", nodesNamed(compared))
	switch {
	case len(unresponsive) > 0:
		missing = kv.Errorf(kv.Unavailable, "partition %d: %s did not respond: %s",
			a.Partition, nodesNamed(unresponsive), only)
	case len(compared) < wanted:
		missing = kv.Errorf(kv.Unavailable, "partition %d has %s but should have %d: %s", a.Partition,
			plural(int64(len(compared)), "replica"), wanted, only)
	case differs == nil && !a.Equal:
		differs = kv.Errorf(kv.Corruption, "partition %d: the leader reports that the replicas differ at index %d", a.Partition, a.Index)
	}
	return differs, missing
}

// nodesNamed formats node IDs as "node 1", "nodes 1, 3" or "no node".
func nodesNamed(ids []string) string {
	switch len(ids) {
	case 0:
		return "no node"
	case 1:
		return "node " + ids[0]
	}
	return "nodes " + strings.Join(ids, ", ")
}
