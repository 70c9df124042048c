package main

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// The load follows etcd's own watch benchmark: a low rate of puts, each delivered to every watcher.
const (
	watchers     = 100
	watchedPuts  = 100 // per second
	watched      = "~watched/"
	watchTimeout = 10 * time.Second // timeout for the last events
)

// watching records the latency from the start of each put to its event at each watcher.
type watching struct {
	began     time.Time // origin of the send times stored in the values
	puts      int
	latencies [watchers][]float64 // latencies in ms, by watcher
	errs      chan error
}

// measureWatch puts at a low rate and measures the time until each watcher receives the event.
func measureWatch(ctx context.Context, v *trialRun) (figures, error) {
	f := unknown()
	watchCtx, cancel := context.WithCancel(ctx)
	w := &watching{began: time.Now(), puts: max(1, int(v.length.Seconds()*watchedPuts)), errs: make(chan error, watchers)}
	var group sync.WaitGroup
	defer group.Wait()
	defer cancel()
	for i := range watchers {
		events := v.target.clients[i%len(v.target.clients)].Watch(watchCtx, watched, clientv3.WithPrefix(), clientv3.WithCreatedNotify())
		if r, ok := <-events; !ok || !r.Created {
			return f, fmt.Errorf("watcher %d: %w", i, r.Err())
		}
		group.Go(func() { w.errs <- w.listen(events, i) })
	}
	tick := time.NewTicker(time.Second / watchedPuts)
	defer tick.Stop()
	for i := range w.puts {
		<-tick.C
		if err := v.target.Put(ctx, []byte(watched+"key"), fmt.Appendf(nil, "%d %d", i, time.Since(w.began))); err != nil {
			return f, err
		}
	}
	giveUp := time.AfterFunc(watchTimeout, cancel)
	defer giveUp.Stop()
	for range watchers {
		if err := <-w.errs; err != nil {
			return f, err
		}
	}
	var all []float64
	for _, some := range w.latencies {
		all = append(all, some...)
	}
	slices.Sort(all)
	f[p50MS], f[p99MS] = quantile(all, 0.5), quantile(all, 0.99)
	return f, nil
}

// listen records the latencies of one watcher, and checks that it receives every put exactly once
// and in order.
func (w *watching) listen(events clientv3.WatchChan, number int) error {
	latencies := &w.latencies[number]
	for r := range events {
		now := time.Since(w.began)
		for _, e := range r.Events {
			var put int
			var at time.Duration
			if _, err := fmt.Sscan(string(e.Kv.Value), &put, &at); err != nil || put != len(*latencies) {
				return fmt.Errorf("watcher %d received %q after %d puts", number, e.Kv.Value, len(*latencies))
			}
			*latencies = append(*latencies, (now-at).Seconds()*1e3)
		}
		if len(*latencies) == w.puts {
			return nil
		}
		if err := r.Err(); err != nil {
			return fmt.Errorf("watcher %d: %w", number, err)
		}
	}
	return fmt.Errorf("watcher %d received %d of %d puts", number, len(*latencies), w.puts)
}
