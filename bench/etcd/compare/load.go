package main

import (
	"context"
	"fmt"
	"time"

	"github.com/kvd-db/kvd/internal/load"
	"github.com/kvd-db/kvd/kv"
)

// load creates the contender's keyspace and writes all keys, once per run. The bank workload loads
// its own accounts.
func (d *benchmark) load(ctx context.Context, p point, c contender) error {
	name := c.place()
	if _, ok := d.loaded[name]; ok {
		return nil
	}
	s, err := d.start(ctx, c)
	if err != nil {
		return err
	}
	d.alone(s)
	s.processes().resume()
	if err := d.makeSpace(ctx, s, c.space); err != nil {
		return fmt.Errorf("%s: keyspace %s: %w", c.side, c.space, err)
	}
	if p.workload == workloadBank {
		return nil
	}
	_, t, err := d.turn(ctx, c)
	if err != nil {
		return err
	}
	if p.workload == workloadOrders {
		return d.loadWarehouse(ctx, s.(*kvdSide), c)
	}
	began := time.Now()
	if p.group == groupLarge {
		if err = d.loadLarge(ctx, s.(bulkLoader), c); err == nil {
			d.loaded[name] = time.Now()
		}
		return err
	}
	if p.objects > 0 {
		if err := t.(*etcdPool).fill(ctx, 0, d.scaled(p.objects), p.valueBytes); err != nil {
			return fmt.Errorf("%s: %w", c.side, err)
		}
		fmt.Fprintf(d.out, "  loaded %d objects of %d bytes into %s in %.1f s\n", d.scaled(p.objects), p.valueBytes, name, time.Since(began).Seconds())
		d.loaded[name] = time.Now()
		return nil
	}
	if _, err := load.Run(ctx, t, load.Options{Workload: "get", Workers: 1, Keys: d.keys, Duration: time.Millisecond, Warmup: -1}); err != nil {
		return fmt.Errorf("%s: loading %d keys: %w", c.side, d.keys, err)
	}
	fmt.Fprintf(d.out, "  loaded %d keys into %s in %.1f s\n", d.keys, name, time.Since(began).Seconds())
	if d.network.delayed() && d.paired() {
		if err := d.follow(ctx, s, c.space); err != nil {
			return err
		}
	}
	d.loaded[name] = time.Now()
	return nil
}

// makeSpace creates a keyspace, with retries because the cluster may still be electing leaders.
func (d *benchmark) makeSpace(ctx context.Context, s side, space string) error {
	const attempts = 5
	var err error
	for range attempts {
		opCtx, cancel := context.WithTimeout(ctx, openMax)
		err = s.makeSpace(opCtx, space, d.keys)
		cancel()
		if err == nil || kv.KindOf(err) == kv.Exists || ctx.Err() != nil {
			return ctx.Err()
		}
		pause(ctx, time.Second)
	}
	return err
}
