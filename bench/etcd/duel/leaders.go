package main

import (
	"context"
	"fmt"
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

// awaitLeaders lets kvd's leaders settle under writes, unless they have not moved since they last
// settled. It does nothing with delayed links, where they settle once after loading, or in a paired
// comparison, which places them itself. Points with a watcher write too little to move leaders, so
// they are measured with spread leaders.
func (d *duel) awaitLeaders(ctx context.Context, s side, c contender) error {
	k, ok := s.(*kvdSide)
	space := c.space
	if !ok || space == spaceEtcd || c.watchers > 0 || d.network.delayed() || d.paired() || k.settled[space] == k.placement(ctx, space) {
		return nil
	}
	err := d.follow(ctx, s, space)
	k.settled[space] = k.placement(ctx, space)
	return err
}

// placement describes where the leaders of a keyspace and of the core are.
func (s *kvdSide) placement(ctx context.Context, space string) string {
	replicas, err := s.newestReplicas(ctx)
	return fmt.Sprint(s.leaders(ctx, space), " ", replicas[kv.SystemPartition].Leader, err)
}

// follow writes until the leaders stop moving, or followMax has passed.
func (d *duel) follow(ctx context.Context, s side, space string) error {
	t, before, same := s.target(space), "", 0
	for deadline := time.Now().Add(followMax); same < followChecksMin && time.Now().Before(deadline); same++ {
		for look := time.Now(); time.Since(look) < followInterval; {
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
