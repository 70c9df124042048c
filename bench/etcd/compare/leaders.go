package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// Leaders move toward the source of writes or timestamps. They count as settled once their
// placement is the same in followChecksMin consecutive checks.
const (
	followInterval  = 2 * time.Second // duration of the writes between two checks
	followChecksMin = 5
	followMax       = 2 * time.Minute
)

// awaitLeaders waits until kvd's leaders are spread or gathered, as the contender requires. It
// gathers them itself, because kvd would need about 20 s of writes for that.
//
// Paired comparisons have their own placement, and points with a watcher write too
// little for kvd to gather their leaders. The group large leaves them where kvd puts them.
func (d *benchmark) awaitLeaders(ctx context.Context, s side, c contender) error {
	k, ok := s.(*kvdSide)
	if !ok || c.connections > 0 || c.watchers > 0 || c.space == spaceRange || d.paired() {
		return nil
	}
	if c.variant == variantSpread && (c.space == spaceHash2 || c.space == spaceOrders) {
		// kvd evens out the leaders of all keyspaces together, so it may leave these two on one node.
		return retry(ctx, "spreading the leaders", func(ctx context.Context) error { return k.spreadSpace(ctx, c.space) })
	}
	if c.variant == variantSpread || slices.Contains(environmentOf(d.kvdFlags), "KVD_LEADERS=spread") {
		return retry(ctx, "waiting for the leaders to spread", func(ctx context.Context) error { return k.checkSpread(ctx, c.space) })
	}
	return retry(ctx, "gathering the leaders", func(ctx context.Context) error {
		_, err := k.gatherSpaces(ctx, c.space)
		return err
	})
}

// checkSpread returns an error if one node leads more than half of a keyspace's partitions,
// rounded up.
func (s *kvdSide) checkSpread(ctx context.Context, space string) error {
	counts, err := s.leaderCounts(ctx, space)
	all, most := 0, 0
	for _, n := range counts {
		all, most = all+n, max(most, n)
	}
	if most > (all+1)/2 {
		return fmt.Errorf("the leaders are not spread: one node leads %d of %d partitions", most, all)
	}
	return err
}

// follow writes until the leaders stop moving, or followMax has passed.
func (d *benchmark) follow(ctx context.Context, s side, space string) error {
	t, before, same := s.target(space), "", 0
	for deadline := time.Now().Add(followMax); same < followChecksMin && time.Now().Before(deadline); same++ {
		for began := time.Now(); time.Since(began) < followInterval; {
			if err := settleRound(ctx, t); err != nil {
				return err
			}
		}
		if now := s.leaders(ctx, space); now != before {
			fmt.Fprintf(d.out, "  leaders %s\n", now)
			before, same = now, 0
		}
	}
	return nil
}

// spreadSpace returns nil if each partition of a keyspace, in key order, is led by the replica whose
// node has the fewest leaders so far, including the core's. Otherwise it requests the transfers and
// returns an error.
func (s *kvdSide) spreadSpace(ctx context.Context, space string) error {
	t, err := s.client.Admin().Topology(ctx, space)
	if err != nil {
		return err
	}
	leads := map[kv.NodeID]int{t.CoreLeader: 1}
	for _, p := range t.Partitions {
		to := slices.MinFunc(p.Descriptor.Replicas, func(a, b kv.Replica) int { return leads[a.Node] - leads[b.Node] }).Node
		leads[to]++
		if err = errors.Join(err, s.client.Admin().MoveLeader(ctx, p.Descriptor.Partition, to)); p.Leader != to {
			err = errors.Join(err, fmt.Errorf("node %d does not lead partition %d", to, p.Descriptor.Partition))
		}
	}
	return err
}
