package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/kvd-db/kvd/kv"
)

// faultSide is a side whose leaders can be found and whose elections can be counted.
type faultSide interface {
	etcdAPISide
	// prepareFaults creates the keyspace for the side's own client, and fails until the cluster
	// works with all features of its build.
	prepareFaults(ctx context.Context) error
	// gatherLeaders returns the process that leads every partition that the clients depend on. If
	// there is none yet, it requests the transfers and returns an error.
	gatherLeaders(ctx context.Context) (process int, err error)
	// terms returns the newest Raft term of each partition.
	terms(ctx context.Context) (map[kv.PartitionID]uint64, error)
	// caughtUp returns nil once the process has caught up with the others.
	caughtUp(ctx context.Context, process int) error
}

func (s *etcdSide) prepareFaults(context.Context) error { return nil }

func (s *etcdSide) gatherLeaders(ctx context.Context) (int, error) { return s.leaderIndex(ctx) }

func (s *etcdSide) terms(ctx context.Context) (map[kv.PartitionID]uint64, error) {
	terms := map[kv.PartitionID]uint64{}
	var errs []error
	for _, e := range s.endpoints {
		opCtx, cancel := context.WithTimeout(ctx, settleOpMax) // a member with a hung disk may not respond
		r, err := s.client.Status(opCtx, e)
		cancel()
		if err != nil {
			errs = append(errs, err)
			continue
		}
		terms[0] = max(terms[0], r.RaftTerm)
	}
	if len(errs) > nodes/2 {
		return nil, errors.Join(errs...)
	}
	return terms, nil
}

func (s *etcdSide) caughtUp(ctx context.Context, process int) error {
	leader, err := s.leaderIndex(ctx)
	if err != nil {
		return err
	}
	want, err := s.client.Status(ctx, s.endpoints[leader])
	if err != nil {
		return err
	}
	got, err := s.client.Status(ctx, s.endpoints[process])
	if err != nil {
		return err
	}
	if got.RaftAppliedIndex < want.RaftAppliedIndex {
		return fmt.Errorf("the member has applied %d of %d entries", got.RaftAppliedIndex, want.RaftAppliedIndex)
	}
	return nil
}

func (s *kvdSide) prepareFaults(ctx context.Context) error {
	if err := s.makeSpace(ctx, s.loadSpace, 0); err != nil && kv.KindOf(err) != kv.Exists {
		return err
	}
	status, err := s.client.Admin().Status(ctx)
	if err == nil && status.Upgrade != "" {
		return fmt.Errorf("the cluster has not reached its newest version: %s", status.Upgrade)
	}
	return err
}

// newestReplicas returns, for each partition, the replica with the highest term, preferring a
// replica that knows the leader. A majority of the nodes must respond.
func (s *kvdSide) newestReplicas(ctx context.Context) (map[kv.PartitionID]kv.ReplicaStatus, error) {
	local, err := s.client.Admin().Local(ctx)
	if err != nil {
		return nil, err
	}
	if len(local.Nodes) <= nodes/2 {
		return nil, fmt.Errorf("only %d of %d nodes responded", len(local.Nodes), nodes)
	}
	newest := map[kv.PartitionID]kv.ReplicaStatus{}
	for _, n := range local.Nodes {
		for _, r := range n.Replicas {
			if known := newest[r.Partition]; r.Term > known.Term || r.Term == known.Term && known.Leader == 0 {
				newest[r.Partition] = r
			}
		}
	}
	return newest, nil
}

func (s *kvdSide) terms(ctx context.Context) (map[kv.PartitionID]uint64, error) {
	replicas, err := s.newestReplicas(ctx)
	terms := map[kv.PartitionID]uint64{}
	for id, r := range replicas {
		terms[id] = uint64(r.Term)
	}
	return terms, err
}

// caughtUp compares the applied indexes of the node's replicas with those of the others.
func (s *kvdSide) caughtUp(ctx context.Context, process int) error {
	status, err := s.client.Admin().Status(ctx)
	if err != nil {
		return err
	}
	if len(status.Unhealthy) > 0 {
		return errors.New(status.Unhealthy[0])
	}
	want := map[kv.PartitionID]kv.LogIndex{}
	for i, m := range s.members {
		if i == process {
			continue
		}
		n, err := s.client.Admin().NodeStatus(ctx, m.Node)
		if err != nil {
			return err
		}
		for _, r := range n.Replicas {
			want[r.Partition] = max(want[r.Partition], r.Applied)
		}
	}
	n, err := s.client.Admin().NodeStatus(ctx, s.members[process].Node)
	if err != nil {
		return err
	}
	for _, r := range n.Replicas {
		if r.Applied < want[r.Partition] {
			return fmt.Errorf("partition %d has applied %d of %d", r.Partition, r.Applied, want[r.Partition])
		}
		delete(want, r.Partition)
	}
	if len(want) > 0 {
		return fmt.Errorf("%d replicas are missing", len(want))
	}
	return nil
}

// gatherLeaders uses the core's leader, which also serves the timestamps. Losing that node is the
// worst case, and it is where kvd gathers the leaders itself if the nodes are in several zones.
func (s *kvdSide) gatherLeaders(ctx context.Context) (process int, err error) {
	return s.gatherSpaces(ctx, spaceEtcd, s.loadSpace)
}

// gatherSpaces is like gatherLeaders, for the given keyspaces.
func (s *kvdSide) gatherSpaces(ctx context.Context, spaces ...string) (process int, err error) {
	loaded := map[kv.PartitionID]bool{}
	for _, space := range spaces {
		partitions, err := s.client.In(space).Admin().Partitions(ctx)
		if err != nil {
			return 0, err
		}
		for _, p := range partitions {
			loaded[p.Descriptor.Partition] = true
		}
	}
	err = s.moveLeaders(ctx, func(id kv.PartitionID, core kv.NodeID) (kv.NodeID, bool) {
		process = s.memberOf(core)
		return core, loaded[id]
	})
	return process, err
}

// moveLeaders returns nil if every partition for which place returns a node is led by that node.
// Otherwise it requests the leadership transfers and returns an error. The core argument of place
// is the core's leader.
func (s *kvdSide) moveLeaders(ctx context.Context, place func(id kv.PartitionID, core kv.NodeID) (kv.NodeID, bool)) error {
	replicas, err := s.newestReplicas(ctx)
	if err != nil {
		return err
	}
	core := replicas[kv.SystemPartition].Leader
	if core == 0 {
		return errors.New("the core has no leader")
	}
	var errs []error
	for id, r := range replicas {
		node, ok := place(id, core)
		if !ok {
			continue
		}
		// The request also keeps the balancer from moving a leader that is in place.
		if errs = append(errs, s.client.Admin().MoveLeader(ctx, id, node)); r.Leader != node {
			errs = append(errs, fmt.Errorf("node %d does not lead partition %d", node, id))
		}
	}
	return errors.Join(errs...)
}
