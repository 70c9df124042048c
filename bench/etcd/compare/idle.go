package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/load/machine"
	"github.com/kvd-db/kvd/kv"
)

// createMax is the timeout for creating a keyspace with many partitions.
const createMax = 5 * time.Minute

// Parameters of the wait for a cluster to become idle.
const (
	asleepShare    = 0.99 // fraction of groups that must sleep before the measurement
	asleepMax      = 2 * time.Minute
	asleepInterval = 3 * time.Second
	idleRest       = 15 * time.Second // pause for background work, after startup and once groups sleep
)

// idleFigures holds the measurements of one node.
type idleFigures struct {
	name          string
	cpuPercent    float64 // percent of one CPU
	residentBytes uint64
	baseBytes     uint64 // resident size before the partitions were created
	heapBytes     int64  // live heap after garbage collection; -1 if unknown
	replicas      int
	leaders       int // replicas that are leaders
	asleep        int // sleeping groups, which only leaders report
}

func (f idleFigures) bytesPerReplica() float64 {
	return ratio(float64(f.residentBytes)-float64(f.baseBytes), float64(f.replicas))
}

// idleSide holds a running cluster and its measurements.
type idleSide struct {
	name    string
	started side
	figures []idleFigures // by node
	rounds  []float64     // percent of one CPU that all nodes used, by round
}

// runIdle measures all sides at the same time, because the cost of a wake-up varies with the state of
// the machine.
func runIdle(ctx context.Context, s settings, about string, out io.Writer) error {
	var sides []*idleSide
	for _, name := range s.sides {
		fmt.Fprintf(out, "\n%s\n", name)
		started, err := startSide(ctx, s, name, out)
		if err != nil {
			return err
		}
		defer started.stop()
		sides = append(sides, &idleSide{name: name, started: started, figures: make([]idleFigures, nodes)})
	}
	pause(ctx, idleRest)
	for _, step := range []func(*idleSide) error{
		func(x *idleSide) error { return x.prepare(ctx, s.idle, out) },
		func(x *idleSide) error { return x.measure(ctx, s.rounds, s.seconds) },
		func(x *idleSide) error { return x.measureHeaps(ctx) },
	} {
		if err := onIdleSides(sides, step); err != nil {
			return err
		}
	}
	t := table{head: []string{"node", "replicas", "leaders", "sleeping leaders", "CPU % of a core", "RSS MiB", "RSS before MiB", "RSS bytes/replica", "live heap MiB"}}
	cpu := map[string][]float64{}
	for _, x := range sides {
		cpu[x.name] = x.rounds
		for _, f := range x.figures {
			t.rows = append(t.rows, f.row())
		}
	}
	comparison := compareIdle(cpu["kvd"], cpu["etcd"])
	fmt.Fprintln(out)
	t.writeText(out)
	fmt.Fprint(out, comparison)
	var b strings.Builder
	fmt.Fprintf(&b, "# %d idle partitions\n\n%s\nMeasured for %d rounds of %v s without requests. The resident size includes memory that the garbage collector has not released. "+
		"The size per replica is the growth since before the partitions were created. etcd has one idle group.\n\n", s.idle, about, s.rounds, s.seconds)
	t.writeMarkdown(&b)
	return writeFile(s.markdown, b.String()+comparison)
}

// onIdleSides runs a step on all sides concurrently.
func onIdleSides(sides []*idleSide, step func(*idleSide) error) error {
	errs := make([]error, len(sides))
	var group sync.WaitGroup
	for i, x := range sides {
		group.Go(func() {
			if err := step(x); err != nil {
				errs[i] = fmt.Errorf("%s: %w", x.name, err)
			}
		})
	}
	group.Wait()
	return errors.Join(errs...)
}

// compareIdle reports the CPU use of each round and the median ratio, or nothing if a side is missing.
func compareIdle(kvd, etcd []float64) string {
	if len(kvd) == 0 || len(etcd) == 0 {
		return ""
	}
	ratios := make([]float64, len(kvd))
	for i := range ratios {
		ratios[i] = ratio(kvd[i], etcd[i])
	}
	return fmt.Sprintf("\nCPU %% of a core for all nodes, by round: kvd %.2f, etcd %.2f.\nIdle CPU against etcd, median of the rounds: %.2f\n", kvd, etcd, median(ratios))
}

func (f idleFigures) row() []string {
	perReplica, heap := "-", "-"
	if f.replicas > 0 {
		perReplica = format(f.bytesPerReplica())
	}
	if f.heapBytes >= 0 {
		heap = format(float64(f.heapBytes) / (1 << 20))
	}
	return []string{
		f.name, fmt.Sprint(f.replicas), fmt.Sprint(f.leaders), fmt.Sprint(f.asleep), format(f.cpuPercent), format(float64(f.residentBytes) / (1 << 20)),
		format(float64(f.baseBytes) / (1 << 20)), perReplica, heap,
	}
}

// prepare records the initial resident sizes, and creates kvd's partitions.
func (x *idleSide) prepare(ctx context.Context, partitions int, out io.Writer) error {
	c := x.started.processes()
	base, err := useOf(c)
	if err != nil {
		return err
	}
	for i := range x.figures {
		x.figures[i] = idleFigures{name: c.processes[i].name, baseBytes: base[i].residentBytes, heapBytes: -1}
	}
	if k, ok := x.started.(*kvdSide); ok {
		return k.createIdle(ctx, partitions, x.figures, out)
	}
	return nil
}

// measure runs the rounds. The CPU use of a single node is its mean over all of them.
func (x *idleSide) measure(ctx context.Context, rounds int, seconds float64) error {
	x.rounds = make([]float64, rounds)
	for round := range rounds {
		used := make([]idleFigures, nodes)
		if err := watchIdle(ctx, x.started.processes(), seconds, used); err != nil {
			return err
		}
		for i, f := range used {
			x.rounds[round] += f.cpuPercent
			x.figures[i].cpuPercent += f.cpuPercent / float64(rounds)
			x.figures[i].residentBytes = f.residentBytes
		}
	}
	return nil
}

func (x *idleSide) measureHeaps(ctx context.Context) (err error) {
	k, ok := x.started.(*kvdSide)
	for i := 0; ok && err == nil && i < len(x.figures); i++ {
		x.figures[i].heapBytes, err = liveHeap(ctx, k.certs, k.members[i].Admin)
	}
	return err
}

// processUse holds the cumulative CPU time and current resident size of a process.
type processUse struct {
	cpu           time.Duration
	residentBytes uint64
}

func useOf(c *cluster) ([]processUse, error) {
	var all []processUse
	for _, pid := range c.pids() {
		p, err := machine.ReadProcess(pid)
		if err != nil {
			return nil, err
		}
		resident, err := machine.ResidentBytes(pid)
		if err != nil {
			return nil, err
		}
		all = append(all, processUse{cpu: p.CPU, residentBytes: resident})
	}
	return all, nil
}

// watchIdle measures resource use over an interval without requests.
func watchIdle(ctx context.Context, c *cluster, seconds float64, into []idleFigures) error {
	before, err := useOf(c)
	if err != nil {
		return err
	}
	began := time.Now()
	pause(ctx, time.Duration(seconds*float64(time.Second)))
	after, err := useOf(c)
	if err != nil {
		return err
	}
	elapsed := time.Since(began).Seconds()
	for i := range after {
		into[i].cpuPercent = 100 * (after[i].cpu - before[i].cpu).Seconds() / elapsed
		into[i].residentBytes = after[i].residentBytes
	}
	return ctx.Err()
}

// createIdle creates partitions and waits until their groups sleep, or asleepMax has passed.
func (s *kvdSide) createIdle(ctx context.Context, partitions int, into []idleFigures, out io.Writer) error {
	began := time.Now()
	for n, left := 1, partitions; left > 0; n++ {
		part := min(left, kv.HashPartitionsMax)
		opCtx, cancel := context.WithTimeout(ctx, createMax)
		err := s.client.Admin().CreateKeyspace(opCtx, fmt.Sprintf("idle%d", n), client.ByHash(part))
		cancel()
		if err != nil {
			return fmt.Errorf("after %.0f s, creating %d of %d partitions: %w", time.Since(began).Seconds(), part, partitions, err)
		}
		left -= part
	}
	fmt.Fprintf(out, "  created %d partitions in %.1f s\n", partitions, time.Since(began).Seconds())
	for deadline := time.Now().Add(asleepMax); ; {
		pause(ctx, asleepInterval)
		all, asleep, err := s.countAsleep(ctx, into)
		if err != nil {
			return err
		}
		fmt.Fprintf(out, "  %d of %d groups asleep\n", asleep, all)
		if float64(asleep) >= asleepShare*float64(all) || time.Now().After(deadline) {
			pause(ctx, idleRest)
			return ctx.Err()
		}
	}
}

// countAsleep counts all groups and the sleeping groups, each at its leader.
func (s *kvdSide) countAsleep(ctx context.Context, into []idleFigures) (all, asleep int, err error) {
	ctx, cancel := context.WithTimeout(ctx, openMax)
	defer cancel()
	for i, m := range s.members {
		n, err := s.client.Admin().NodeStatus(ctx, m.Node)
		if err != nil {
			return 0, 0, err
		}
		f := &into[i]
		f.replicas, f.leaders, f.asleep = len(n.Replicas), 0, 0
		for _, r := range n.Replicas {
			if r.Role == "leader" {
				f.leaders++
			}
			if r.Asleep {
				f.asleep++
			}
		}
		all, asleep = all+f.leaders, asleep+f.asleep
	}
	return all, asleep, nil
}

// liveHeap triggers a garbage collection on a node and returns its live heap in bytes.
func liveHeap(ctx context.Context, c certificates, admin string) (int64, error) {
	ctx, cancel := context.WithTimeout(ctx, openMax)
	defer cancel()
	text, err := fetchProfile(ctx, c, admin, "heap?gc=1&debug=1")
	if err != nil {
		return 0, err
	}
	return parseHeap(string(text))
}

// parseHeap reads HeapAlloc out of the text form of Go's heap profile.
func parseHeap(profile string) (int64, error) {
	const mark = "# HeapAlloc = "
	_, after, ok := strings.Cut(profile, mark)
	if !ok {
		return 0, fmt.Errorf("the heap profile has no line %q", mark)
	}
	number, _, _ := strings.Cut(after, "\n")
	return strconv.ParseInt(strings.TrimSpace(number), 10, 64)
}
