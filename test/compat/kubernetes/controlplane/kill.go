package main

import (
	"context"
	"fmt"
	"sync"
	"time"
)

// updateWhileKilling runs all writers while it repeatedly kills the leader.
func (p *plane) updateWhileKilling(ctx context.Context) error {
	working, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	enough := make(chan struct{})
	var all sync.WaitGroup
	for w := range writers {
		all.Go(func() {
			if err := p.work(working, w, enough); err != nil {
				cancel(err) // the first error stops all writers
			}
		})
	}
	err := p.killLeaders(working)
	close(enough)
	all.Wait()
	if cause := context.Cause(working); cause != nil {
		return cause
	}
	return err
}

// work updates the pods round-robin until enough is closed.
func (p *plane) work(ctx context.Context, writer int, enough <-chan struct{}) error {
	for i := writer; ; i++ {
		select {
		case <-enough:
			return nil
		default:
		}
		if err := p.update(ctx, writer, i%pods); err != nil {
			return err
		}
	}
}

// killLeaders repeatedly kills the leader, waits for the other members to serve updates, and
// restarts it.
func (p *plane) killLeaders(ctx context.Context) error {
	for range kills {
		if err := p.awaitUpdates(ctx); err != nil {
			return err
		}
		leader, err := p.members.Leader(ctx)
		if err != nil {
			return err
		}
		leader.Kill()
		before := p.updates.Load()
		if err := p.awaitUpdates(ctx); err != nil {
			return err
		}
		say("killed the leader, %s: %d updates were done without it", leader.Name, p.updates.Load()-before)
		if err := leader.Restart(ctx); err != nil {
			return fmt.Errorf("starting %s again: %w", leader.Name, err)
		}
	}
	return p.awaitUpdates(ctx)
}

// awaitUpdates waits until updatesBetween more updates are acknowledged.
func (p *plane) awaitUpdates(ctx context.Context) error {
	for target := p.updates.Load() + updatesBetween; p.updates.Load() < target; {
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-time.After(10 * time.Millisecond):
		}
	}
	return nil
}
