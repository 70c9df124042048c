package main

import (
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/kvd-db/kvd/bench"
)

// failoverSide is a side whose leader can be killed.
type failoverSide interface {
	side
	// probes creates the probers' keyspace, and returns its target and one key per partition.
	probes(ctx context.Context, partitions int) (bench.Target, [][]byte, error)
	// opMax returns the timeout of a prober's write.
	opMax() time.Duration
	// victim returns the process that leads the most probed partitions, and which of them it leads.
	victim(ctx context.Context) (process int, led []bool, err error)
	// restarted records the ready line of a restarted process.
	restarted(process int, ready string) error
	// caughtUp returns nil once a restarted process has caught up with the others.
	caughtUp(ctx context.Context, process int) error
}

// Timeouts and pauses of a failover measurement.
const (
	failoverMax  = time.Minute            // timeout for all partitions to accept writes after a kill
	afterwards   = 500 * time.Millisecond // extra observation once they all accept writes
	betweenKill  = 2 * time.Second        // pause after a restarted node has caught up
	pollInterval = 20 * time.Millisecond
)

// failover kills leaders of one side.
type failover struct {
	side    failoverSide
	out     io.Writer
	probers []*prober
	led     []time.Duration // gaps of partitions that the killed node led
	others  []time.Duration // gaps of the other partitions
}

// runFailover measures the sides sequentially, so only one cluster runs at a time.
func runFailover(ctx context.Context, s settings, about string, out io.Writer) error {
	t := table{head: []string{"side", "kills", "gaps", "p50 s", "p99 s", "max s", "max s of other partitions", "errors by kind"}}
	for _, name := range s.sides {
		f, err := failoverOf(ctx, s, name, out)
		if err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		led, others := summarizeGaps(f.led), summarizeGaps(f.others)
		t.rows = append(t.rows, []string{
			name, fmt.Sprint(s.failovers), fmt.Sprint(led.count), format(led.p50), format(led.p99), format(led.max), format(others.max), f.errors(),
		})
	}
	fmt.Fprintln(out)
	t.writeText(out)
	var b strings.Builder
	fmt.Fprintf(&b, "# Write gap after the leader is killed\n\n%s\n%s\n", about, gapMethod)
	t.writeMarkdown(&b)
	return writeFile(s.markdown, b.String())
}

// gapMethod describes the method in the Markdown report.
const gapMethod = "Each partition has one prober (etcd's single group has 30), which writes its own key and pauses for 100 ms after each acknowledgement. " +
	"A partition's gap is the longest time after the kill without an acknowledged write. " +
	"kvd's client retries a write until its deadline of 10 s. etcd's client does not retry a put with an unknown outcome, " +
	"so its prober times out after 200 ms and writes again. Only one cluster runs at a time.\n"

func failoverOf(ctx context.Context, s settings, name string, out io.Writer) (*failover, error) {
	fmt.Fprintf(out, "\n%s\n", name)
	started, err := startSide(ctx, s, name, out)
	if err != nil {
		return nil, err
	}
	defer started.stop()
	f := &failover{side: started.(failoverSide), out: out}
	target, keys, err := f.side.probes(ctx, s.partitions)
	if err != nil {
		return nil, err
	}
	probing, cancel := context.WithCancel(ctx)
	var group sync.WaitGroup
	defer group.Wait()
	defer cancel()
	for i, k := range keys {
		p := &prober{target: target, key: k, opMax: f.side.opMax()}
		f.probers = append(f.probers, p)
		group.Go(func() {
			pause(probing, probeEvery*time.Duration(i)/time.Duration(len(keys)))
			p.run(probing)
		})
	}
	pause(ctx, betweenKill)
	for n := range s.failovers {
		if err := f.killOnce(ctx, n+1); err != nil {
			return nil, fmt.Errorf("kill %d: %w", n+1, err)
		}
	}
	return f, nil
}

// killOnce kills the node that leads the most partitions, waits until all partitions accept writes
// again, and restarts the node.
func (f *failover) killOnce(ctx context.Context, number int) error {
	if err := f.await(ctx, time.Now(), failoverMax); err != nil {
		return fmt.Errorf("before the kill: %w", err)
	}
	index, led, err := f.side.victim(ctx)
	if err != nil {
		return err
	}
	p := f.side.processes().processes[index]
	for _, w := range f.probers {
		w.mark()
	}
	kill := time.Now()
	p.child.Kill()
	if err := f.await(ctx, kill, failoverMax); err != nil {
		return err
	}
	pause(ctx, afterwards)
	f.collect(number, p.name, kill, led)
	if err := p.start(); err != nil {
		return err
	}
	line, err := p.waitReady(ctx)
	if err != nil {
		return err
	}
	if err := f.side.restarted(index, line); err != nil {
		return err
	}
	return awaitCaughtUp(ctx, f.side.caughtUp, index)
}

// awaitCaughtUp waits until a node has caught up, and then pauses for betweenKill.
func awaitCaughtUp(ctx context.Context, caughtUp func(context.Context, int) error, index int) error {
	if err := retry(ctx, "waiting for a node to catch up", func(ctx context.Context) error { return caughtUp(ctx, index) }); err != nil {
		return err
	}
	pause(ctx, betweenKill)
	return ctx.Err()
}

// await waits until every partition has served a write that began after t.
func (f *failover) await(ctx context.Context, t time.Time, most time.Duration) error {
	deadline := time.Now().Add(most)
	for {
		missing := 0
		for _, p := range f.probers {
			if !p.servedSince(t) {
				missing++
			}
		}
		switch {
		case missing == 0:
			return nil
		case ctx.Err() != nil:
			return ctx.Err()
		case time.Now().After(deadline):
			return fmt.Errorf("%d of %d partitions accepted no write for %v", missing, len(f.probers), most)
		}
		pause(ctx, pollInterval)
	}
}

// collect records and prints the write gaps of one kill.
func (f *failover) collect(number int, name string, kill time.Time, led []bool) {
	var ledGaps, otherGaps []time.Duration
	for i, p := range f.probers {
		if g := p.gap(kill); led[i] {
			ledGaps = append(ledGaps, g)
		} else {
			otherGaps = append(otherGaps, g)
		}
	}
	fmt.Fprintf(f.out, "  kill %d: %s led %d of %d: gap %v", number, name, len(ledGaps), len(f.probers), summarizeGaps(ledGaps))
	if len(otherGaps) > 0 {
		fmt.Fprintf(f.out, "; the others: %v", summarizeGaps(otherGaps))
	}
	fmt.Fprintln(f.out)
	f.led, f.others = append(f.led, ledGaps...), append(f.others, otherGaps...)
}

// errors counts the probers' errors by kind.
func (f *failover) errors() string {
	sum := map[string]int64{}
	for _, p := range f.probers {
		p.mu.Lock()
		for kind, n := range p.failed {
			sum[kind] += n
		}
		p.mu.Unlock()
	}
	var parts []string
	for _, kind := range slices.Sorted(maps.Keys(sum)) {
		parts = append(parts, fmt.Sprintf("%s %d", kind, sum[kind]))
	}
	if len(parts) == 0 {
		return "none"
	}
	return strings.Join(parts, ", ")
}
