package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/kvd-db/kvd/kv"
)

// faultSide is a side whose leaders can be found and whose elections can be counted.
type faultSide interface {
	doorSide
	// prepareFaults creates the keyspace for the side's own client.
	prepareFaults(ctx context.Context) error
	// gatherLeaders returns the process that leads every partition that the clients depend on. If
	// there is none yet, it requests the transfers and returns an error.
	gatherLeaders(ctx context.Context) (process int, err error)
	// terms returns the newest Raft term of each partition.
	terms(ctx context.Context) (map[kv.PartitionID]uint64, error)
	// whole is nil once a process has applied all that the others have.
	whole(ctx context.Context, process int) error
}

func (s *etcdSide) prepareFaults(context.Context) error { return nil }

func (s *etcdSide) gatherLeaders(ctx context.Context) (int, error) { return s.leaderIndex(ctx) }

func (s *etcdSide) terms(ctx context.Context) (map[kv.PartitionID]uint64, error) {
	terms := map[kv.PartitionID]uint64{}
	var errs []error
	for _, e := range s.endpoints {
		opCtx, cancel := context.WithTimeout(ctx, settleOpMax) // a member whose disk hangs may not answer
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

func (s *kvdSide) prepareFaults(ctx context.Context) error {
	if err := s.makeSpace(ctx, spaceHash1, 0); kv.KindOf(err) != kv.Exists {
		return err
	}
	return nil
}

// newestReplicas returns, for each partition, a replica with the newest term that a majority of
// the nodes knows of. It prefers one that knows the leader.
func (s *kvdSide) newestReplicas(ctx context.Context) (map[kv.PartitionID]kv.ReplicaStatus, error) {
	local, err := s.client.Admin().Local(ctx)
	if err != nil {
		return nil, err
	}
	if len(local.Nodes) <= nodes/2 {
		return nil, fmt.Errorf("only %d of %d nodes answer", len(local.Nodes), nodes)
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

// gatherLeaders uses the core's leader, which also serves the timestamps. kvd itself moves the
// leaders of partitions that are written to there, but only after some seconds.
func (s *kvdSide) gatherLeaders(ctx context.Context) (int, error) {
	return s.gather(ctx, spaceDoor, spaceHash1)
}

// gather is gatherLeaders for the partitions of the given keyspaces.
func (s *kvdSide) gather(ctx context.Context, spaces ...string) (int, error) {
	var partitions []kv.PartitionInfo
	for _, space := range spaces {
		some, err := s.client.In(space).Admin().Partitions(ctx)
		if err != nil {
			return 0, err
		}
		partitions = append(partitions, some...)
	}
	replicas, err := s.newestReplicas(ctx)
	if err != nil {
		return 0, err
	}
	node := replicas[kv.SystemPartition].Leader
	if node == 0 {
		return 0, errors.New("the core has no leader")
	}
	var errs []error
	for _, p := range partitions {
		if id := p.Descriptor.Partition; replicas[id].Leader != node {
			errs = append(errs, fmt.Errorf("node %d does not lead partition %d", node, id), s.client.Admin().MoveLeader(ctx, id, node))
		}
	}
	return s.memberOf(node), errors.Join(errs...)
}
