package elastic

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/load"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

const (
	records     = 256 << 10
	recordBytes = 1 << 10 // 256 MiB in all, which do not compress
	putBytes    = 100
	putEvery    = time.Second / 5000
	window      = 10 * time.Second
	warmup      = 2 * time.Second
)

// usualFlags undo cluster.SmallFlags.
var usualFlags = []string{
	"--log-segment-bytes", "64MiB", "--log-keep-bytes", "256MiB", "--memtable-bytes", "64MiB", "--cache-bytes", "256MiB",
	"--entry-cache-bytes", "64MiB", "--partition-size", "off",
}

// round is a new cluster with one partition of 256 MiB.
type round struct {
	*cluster.Cluster
	b      *testing.B
	client *client.Client
}

// BenchmarkPlacement is one round, whatever b.N is: run it with -benchtime 1x.
func BenchmarkPlacement(b *testing.B) {
	r := &round{Cluster: cluster.New(b, 4, usualFlags...), b: b}
	all := r.Nodes
	r.Nodes = all[:3]
	r.Restart(b)
	r.WaitHealthy(b)
	r.client = r.Client(b)
	r.fill()
	r.rebuild()
	for _, n := range all {
		if n.Flags = []string{"--snapshot-bytes-per-second", "off"}; n.Running() {
			n.Stop(b)
		}
	}
	r.Nodes = all
	r.Restart(b)
	r.WaitHealthy(b)
	r.move(all[3])
	r.split()
	r.Check(b)
	b.ReportMetric(0, "ns/op")
}

func record(i int) []byte { return fmt.Appendf(nil, "record%06d", i) }

func (r *round) fill() {
	const batch = 512
	for first := 0; first < records; first += batch {
		_, err := r.client.Update(r.b.Context(), func(_ context.Context, tx *client.Tx) error {
			for i := first; i < first+batch; i++ {
				tx.Put(record(i), load.AppendValue(nil, record(i), load.Stamp{}, recordBytes))
			}
			return nil
		})
		if err != nil {
			r.b.Fatal(err)
		}
	}
	time.Sleep(2 * warmup) // for the engine's flushes
}

// rebuild has a follower lose its disk. It is measured from when the empty node has joined until it votes, at the usual rate limit.
func (r *round) rebuild() {
	r.underPuts(func() { time.Sleep(warmup) })
	before := r.underPuts(func() { time.Sleep(window) })
	n, _ := r.follower()
	n.Kill(r.b)
	n.Wipe(r.b)
	n.Restart(r.b)
	began := time.Now()
	during := r.underPuts(func() {
		r.Eventually(r.b, "a new voter", func() error {
			if x, _ := r.partition().Descriptor.ReplicaOn(n.ID); x.Role != kv.RoleVoter {
				return fmt.Errorf("node %d has no vote", n.ID)
			}
			return nil
		})
	})
	r.b.ReportMetric(time.Since(began).Seconds(), "rebuild-s")
	r.compare("rebuild", before, during)
	r.WaitHealthy(r.b)
}

func (r *round) move(to *cluster.Node) {
	r.underPuts(func() { time.Sleep(warmup) })
	from, p := r.follower()
	p99 := r.underPuts(func() {
		began := time.Now()
		r.MustCLI(r.b, "move-replica", fmt.Sprint(p), from.Address, to.Address)
		r.b.ReportMetric(time.Since(began).Seconds(), "move-s")
	})
	r.b.ReportMetric(p99, "move-p99-ms")
	r.MustCLI(r.b, "drain", from.Address) // else one half would move there after the split
}

func (r *round) split() {
	r.underPuts(func() { time.Sleep(warmup) })
	before := r.underPuts(func() { time.Sleep(window) })
	during := r.underPuts(func() {
		end := time.Now().Add(window)
		time.Sleep(window / 2)
		if _, err := r.client.Admin().Split(r.b.Context(), record(records/2)); err != nil {
			r.b.Fatal(err)
		}
		time.Sleep(time.Until(end))
	})
	r.compare("split", before, during)
}

func (r *round) compare(name string, before, during float64) {
	r.b.ReportMetric(before, name+"-p99-before-ms")
	r.b.ReportMetric(during, name+"-p99-ms")
	r.b.ReportMetric(during/before, name+"-p99-ratio")
}

func (r *round) partition() kv.PartitionInfo {
	p, err := r.client.Admin().Locate(r.b.Context(), record(0))
	if err != nil {
		r.b.Fatal(err)
	}
	return p
}

// follower is one of the first three nodes that leads neither the partition nor the core.
func (r *round) follower() (*cluster.Node, kv.PartitionID) {
	s, err := r.Status(r.b)
	if err != nil {
		r.b.Fatal(err)
	}
	p := r.partition()
	return r.Nodes[slices.IndexFunc(r.Nodes, func(n *cluster.Node) bool { return n.ID != p.Leader && n.ID != s.CoreLeader })], p.Descriptor.Partition
}

// underPuts returns the p99 of puts while a function runs, in milliseconds. The loop is open: each put begins when it is due,
// whatever became of those before it, and its time counts from then.
func (r *round) underPuts(do func()) float64 {
	var mu sync.Mutex
	var times []time.Duration
	var puts sync.WaitGroup
	put := func(due time.Time) {
		key := append(record(rand.IntN(records)), '+')
		if _, err := r.client.Put(context.Background(), key, load.AppendValue(nil, key, load.Stamp{}, putBytes)); err != nil {
			r.b.Error(err)
		}
		mu.Lock()
		defer mu.Unlock()
		times = append(times, time.Since(due))
	}
	ctx, stop := context.WithCancel(r.b.Context())
	puts.Go(func() {
		for due := time.Now(); ctx.Err() == nil; due = due.Add(putEvery) {
			time.Sleep(time.Until(due))
			puts.Go(func() { put(due) })
		}
	})
	func() {
		defer puts.Wait() // also if do fails
		defer stop()
		do()
	}()
	slices.Sort(times)
	return times[len(times)*99/100].Seconds() * 1000
}
