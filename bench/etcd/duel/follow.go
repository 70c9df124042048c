package main

import (
	"context"
	"fmt"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// How leaders are waited for that go where writes or timestamps come from: until they have stayed for some looks in a row.
const (
	followLook     = 2 * time.Second // of writes between two looks
	followLooksMin = 5
	followMax      = 2 * time.Minute
)

// awaitLeaders lets kvd's leaders move to where they stay under writes, unless they still are where they
// were the last time. Over late links that is done once, and a paired comparison places them itself.
// The puts beside a watcher are too few to move leaders, so they are measured on spread ones.
func (d *duel) awaitLeaders(ctx context.Context, s side, c contender) error {
	k, ok := s.(*kvdSide)
	space := c.space
	if !ok || space == spaceDoor || c.watchers > 0 || d.ground.late() || d.paired() || k.settled[space] == k.placement(ctx, space) {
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

// follow writes until the leaders stay where they are.
func (d *duel) follow(ctx context.Context, s side, space string) error {
	t, before, same := s.target(space), "", 0
	for deadline := time.Now().Add(followMax); same < followLooksMin && time.Now().Before(deadline); same++ {
		for look := time.Now(); time.Since(look) < followLook; {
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
