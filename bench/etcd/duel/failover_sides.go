package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/kvd-db/kvd/bench"
	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/host/child"
	"github.com/kvd-db/kvd/kv"
)

// spaceProbes is the keyspace of the probers.
const spaceProbes = "probes"

// createMax is the timeout for creating a keyspace with many partitions.
const createMax = 5 * time.Minute

// etcdProbers is the number of probers for etcd's single Raft group. It is high enough to resolve
// the gap, and low enough to leave the cluster nearly idle.
const etcdProbers = 30

// bucketKeys returns n keys such that key i belongs to hash partition i of n.
func bucketKeys(n int) [][]byte {
	keys := make([][]byte, n)
	for missing, i := n, 0; missing > 0; i++ {
		k := fmt.Appendf(nil, "probe%d", i)
		if b := kv.Bucket(k, n); keys[b] == nil {
			keys[b] = k
			missing--
		}
	}
	return keys
}

func (s *kvdSide) probes(ctx context.Context, partitions int) (bench.Target, [][]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, createMax)
	defer cancel()
	if err := s.client.Admin().CreateKeyspace(ctx, spaceProbes, client.ByHash(partitions)); err != nil {
		return nil, nil, err
	}
	return s.target(spaceProbes), bucketKeys(partitions), nil
}

func (s *kvdSide) opMax() time.Duration { return kv.RequestTimeoutDefault }

func (s *kvdSide) victim(ctx context.Context) (process int, led []bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, openMax)
	defer cancel()
	partitions, err := s.client.In(spaceProbes).Admin().Partitions(ctx)
	if err != nil {
		return 0, nil, err
	}
	count := make([]int, len(s.members))
	leaders := make([]int, len(partitions)) // in key order, which is also bucket order
	for i, p := range partitions {
		if leaders[i] = s.memberOf(p.Leader); leaders[i] >= 0 {
			count[leaders[i]]++
		}
	}
	for i, n := range count {
		if n > count[process] {
			process = i
		}
	}
	if count[process] == 0 {
		return 0, nil, errors.New("no leader of any partition is known")
	}
	led = make([]bool, len(partitions))
	for i, l := range leaders {
		led[i] = l == process
	}
	return process, led, nil
}

func (s *kvdSide) restarted(process int, ready string) error {
	m, err := child.ParseReady(ready)
	if err != nil {
		return fmt.Errorf("kvd %w", err)
	}
	if m.Node != s.members[process].Node {
		return fmt.Errorf("node %d restarted as node %d", s.members[process].Node, m.Node)
	}
	s.members[process] = m
	return nil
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

func (s *etcdSide) probes(context.Context, int) (bench.Target, [][]byte, error) {
	return s.target(""), bucketKeys(etcdProbers), nil
}

func (s *etcdSide) opMax() time.Duration { return 200 * time.Millisecond }

func (s *etcdSide) victim(ctx context.Context) (process int, led []bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, openMax)
	defer cancel()
	led = make([]bool, etcdProbers)
	for i := range led {
		led[i] = true
	}
	process, err = s.leaderIndex(ctx)
	return process, led, err
}

func (s *etcdSide) restarted(int, string) error { return nil }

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
