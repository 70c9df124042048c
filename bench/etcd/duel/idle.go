package main

import (
	"context"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/kvd-db/kvd/bench/machine"
	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/kv"
)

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

// runIdle measures the sides one after the other.
func runIdle(ctx context.Context, s settings, about string, out io.Writer) error {
	t := table{head: []string{"node", "replicas", "leaders", "sleeping leaders", "CPU % of a core", "RSS MiB", "RSS before MiB", "RSS bytes/replica", "live heap MiB"}}
	for _, name := range s.sides {
		figures, err := idleOf(ctx, s, name, out)
		if err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		for _, f := range figures {
			t.rows = append(t.rows, f.row())
		}
	}
	fmt.Fprintln(out)
	t.writeText(out)
	var b strings.Builder
	fmt.Fprintf(&b, "# %d idle partitions\n\n%s\nMeasured for %v s without requests. The resident size includes memory that the garbage collector has not released. "+
		"The size per replica is the growth since before the partitions were created. etcd has one idle group.\n\n", s.idle, about, s.seconds)
	t.writeMarkdown(&b)
	return writeFile(s.markdown, b.String())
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

func idleOf(ctx context.Context, s settings, name string, out io.Writer) ([]idleFigures, error) {
	fmt.Fprintf(out, "\n%s\n", name)
	started, err := startSide(ctx, s, name, out)
	if err != nil {
		return nil, err
	}
	defer started.stop()
	pause(ctx, idleRest)
	figures := make([]idleFigures, nodes)
	base, err := useOf(started.processes())
	if err != nil {
		return nil, err
	}
	k, isKvd := started.(*kvdSide)
	if isKvd {
		if err := k.createIdle(ctx, s.idle, figures, out); err != nil {
			return nil, err
		}
	}
	if err := watchIdle(ctx, started.processes(), s.seconds, figures); err != nil {
		return nil, err
	}
	for i := range figures {
		figures[i].baseBytes, figures[i].heapBytes = base[i].residentBytes, -1
		if !isKvd {
			continue
		}
		if figures[i].heapBytes, err = liveHeap(ctx, k.certs, k.members[i].Admin); err != nil {
			return nil, err
		}
	}
	return figures, nil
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
		into[i].name = c.processes[i].name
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
