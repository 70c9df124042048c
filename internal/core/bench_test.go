package core

import (
	"fmt"
	"runtime"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/placement"
)

// nobody is a Sink that discards everything except the last command.
type nobody struct{ command []byte }

func (n *nobody) Propose(cmd []byte)                            { n.command = cmd }
func (n *nobody) Order(kv.NodeID, Order)                        {}
func (n *nobody) Grant(kv.NodeID, TimestampGrant)               {}
func (n *nobody) Retain(kv.NodeID, Retain)                      {}
func (n *nobody) Advance(kv.NodeID, Advance)                    {}
func (n *nobody) QueryClock(kv.NodeID, ClockQuery)              {}
func (n *nobody) ReplyClock(kv.NodeID, ClockReply)              {}
func (n *nobody) Reply(RequestID, *kv.AdminResponse, *kv.Error) {}

// BenchmarkCreateKeyspace measures how long the loop of the core's leader takes to place and to
// apply the largest possible keyspace.
func BenchmarkCreateKeyspace(b *testing.B) {
	for _, nodes := range []int{3, 100} {
		b.Run(fmt.Sprintf("nodes=%d", nodes), func(b *testing.B) {
			var founders []kv.NodeInfo
			for i := range nodes {
				founders = append(founders, kv.NodeInfo{ID: kv.NodeID(i + 1), Address: fmt.Sprint("n", i), Nonce: uint64(i + 1)})
			}
			cluster, err := newInitCluster(7, ChooseCore(founders), 3)
			if err != nil {
				b.Fatal(err)
			}
			var placed, applied int64
			for range b.N {
				b.StopTimer()
				sink := &nobody{}
				m := New(Options{Self: 1, ownClockOnly: true}, sink)
				m.Lead(1)
				if _, err := m.Apply(1, 1, PackCommands([][]byte{encodeCommand(proposed{command: cluster})})); err != nil {
					b.Fatal(err)
				}
				m.Tick(1, 1)
				b.StartTimer()
				begun := b.Elapsed()
				m.Admin(1, &kv.AdminRequest{CreateKeyspace: &kv.CreateKeyspace{Name: "k", Scheme: kv.SchemeHash, Partitions: kv.HashPartitionsMax}})
				placed += int64(b.Elapsed() - begun)
				begun = b.Elapsed()
				if _, err := m.Apply(2, 1, PackCommands([][]byte{sink.command})); err != nil {
					b.Fatal(err)
				}
				applied += int64(b.Elapsed() - begun)
				if m.state.partitions.Len() < kv.HashPartitionsMax {
					b.Fatal("it was not made")
				}
			}
			b.ReportMetric(float64(placed)/float64(b.N)/1e6, "place-ms/op")
			b.ReportMetric(float64(applied)/float64(b.N)/1e6, "apply-ms/op")
		})
	}
}

// largeCluster holds the core's leader of a balanced cluster in three zones, and each node's
// complete report and load report.
type largeCluster struct {
	m       *Machine
	reports []Report // of node i+1
	loads   []LoadReport
	now     kv.Instant
}

func newLargeCluster(b *testing.B, nodes int) *largeCluster {
	sink := &nobody{}
	c := &largeCluster{m: New(Options{Self: 1, ownClockOnly: true}, sink), reports: make([]Report, nodes), loads: make([]LoadReport, nodes)}
	all := founders(nodes)
	for i := range all {
		all[i].Locality = fmt.Sprint("zone=", i%3)
	}
	cluster, err := newInitCluster(7, ChooseCore(all), 3)
	if err != nil {
		b.Fatal(err)
	}
	s := c.m.state
	cluster.apply(s)
	s.version = kv.VersionNewest
	for placed := range slices.Chunk(placement.Place(asCandidates(all), PartitionsMax-2, 3), kv.HashPartitionsMax) {
		res := (&createKeyspace{Name: fmt.Sprint("k", s.ids.Keyspace), Scheme: kv.SchemeHash, Placement: placed}).apply(s)
		(&keyspaceReady{Keyspace: res.keyspace}).apply(s)
	}
	s.out = nil
	s.partitions.Ascend(func(d *kv.Descriptor) bool {
		for _, r := range d.Replicas {
			c.reports[r.Node-1].Held = append(c.reports[r.Node-1].Held, ReplicaRef{d.Partition, r.ID})
		}
		r, l := &c.reports[d.Replicas[0].Node-1], &c.loads[d.Replicas[0].Node-1]
		r.Complete, r.Leaders = true, append(r.Leaders, LeaderReport{Partition: d.Partition, Term: 2, Descriptor: d, Bytes: 300 << 20})
		l.Partitions = append(l.Partitions, PartitionLoad{Partition: d.Partition, Requests: 10, TimestampRequests: 5})
		return true
	})
	c.m.Lead(1)
	c.report()
	for range 15 { // until the nodes are steady
		c.second()
	}
	return c
}

func (c *largeCluster) report() {
	for i := range c.reports {
		c.m.Report(kv.NodeID(i+1), &c.reports[i])
	}
}

func (c *largeCluster) reportLoads() {
	for i := range c.loads {
		c.m.LoadReport(kv.NodeID(i+1), &c.loads[i])
	}
}

// second does one second of the loop's work, except for complete reports and load reports: the
// ticks, the incremental reports, and its part of a plan.
func (c *largeCluster) second() {
	for tick := range 20 {
		c.now += kv.Instant(50 * time.Millisecond)
		c.m.Tick(c.now, 1)
		if t := c.m.TakePlan(); t != nil {
			c.m.Planned(t)
		}
		for i := tick % 10; i < len(c.reports); i += 10 {
			c.m.Report(kv.NodeID(i+1), &Report{})
		}
	}
}

// cpuTime returns the CPU time of this process, in nanoseconds.
func cpuTime(b *testing.B) int64 {
	var r syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &r); err != nil {
		b.Fatal(err)
	}
	return r.Utime.Nano() + r.Stime.Nano()
}

// BenchmarkScale measures the costs of the core's leader at 100,000 partitions, without networking
// and message decoding. All of them except the plan are paid by the loop that grants timestamps.
//
// On an AMD EPYC, a status, a complete map and the start of a leadership each take 40 to 75 ms
// without interruption, and timestamp requests wait meanwhile. With 1,000 nodes, the periodic work
// takes 11% of the loop, and the leader needs 83 MB of memory.
func BenchmarkScale(b *testing.B) {
	for _, nodes := range []int{100, 1000} {
		var before, after runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&before)
		c := newLargeCluster(b, nodes)
		run := func(name string, do func()) {
			b.Run(fmt.Sprintf("nodes=%d/%s", nodes, name), func(b *testing.B) {
				began := cpuTime(b)
				for b.Loop() {
					do()
				}
				b.ReportMetric(float64(cpuTime(b)-began)/float64(b.N), "cpu-ns/op")
			})
		}
		run("second", c.second)
		run("reports", c.report)
		run("loads", c.reportLoads)
		run("plan", func() { placement.Plan(c.m.view()) })
		run("status", func() { c.m.status() })
		run("topology", func() { c.m.Topology("") })
		c.reports, c.loads = nil, nil
		runtime.GC()
		runtime.ReadMemStats(&after)
		b.Logf("%d nodes: %d MB of memory", nodes, (after.HeapAlloc-before.HeapAlloc)/1e6)
		run("lead", func() {
			c.m.EndLeadership()
			c.m.Lead(2)
		})
		c.m = nil
	}
}
