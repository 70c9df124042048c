package main

import (
	"context"
	"fmt"

	"github.com/kvd-db/kvd/client"
)

const partitions = 12

// fence holds the fencing token of the newest controller.
var fence = []byte("controller")

// control waits until the member is elected, and then keeps the partitions assigned to the members.
func control(ctx context.Context, c *client.Client, m *client.Membership) error {
	name := m.Member().Name
	lead, err := c.Group(group).Elect(ctx, m)
	if err != nil {
		return err
	}
	// A paused controller does not know that it has been replaced. From here on, it cannot commit.
	if err := c.TakeFence(ctx, fence, lead); err != nil {
		return err
	}
	say(name, "is the controller, with fencing token %d", lead.Token)
	for members, err := range c.Group(group).Watch(ctx) {
		if err != nil {
			return err
		}
		moved, _, err := client.UpdateValue(ctx, c, func(ctx context.Context, tx *client.Tx) (int, error) {
			if err := tx.FenceOwner(ctx, fence, lead); err != nil {
				return 0, err
			}
			return assign(ctx, tx, members)
		})
		if err != nil {
			return err
		}
		if moved > 0 {
			say(name, "assigned %d partitions among %d brokers", moved, len(members))
		}
	}
	return nil
}

// assign spreads the partitions evenly over the members, and returns how many it has moved. A
// partition moves only if its broker is gone or has too many.
func assign(ctx context.Context, tx *client.Tx, members []client.Member) (moved int, err error) {
	keys := make([][]byte, partitions)
	for i := range keys {
		keys[i] = fmt.Appendf(nil, "%s%02d", assignments, i)
	}
	current, err := tx.GetMany(ctx, keys...)
	if err != nil {
		return 0, err
	}
	room := map[string]int{} // the number of partitions that each member can still take
	for i, m := range members {
		room[m.Name] = (partitions + i) / len(members)
	}
	var free [][]byte
	for _, p := range current {
		if room[string(p.Value)] > 0 {
			room[string(p.Value)]--
		} else {
			free = append(free, p.Key)
		}
	}
	for _, m := range members {
		for range room[m.Name] {
			tx.Put(free[moved], []byte(m.Name))
			moved++
		}
	}
	return moved, nil
}
