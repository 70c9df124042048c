package host

import (
	"fmt"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/kvd-db/kvd/internal/core"
	"github.com/kvd-db/kvd/internal/node"
	"github.com/kvd-db/kvd/kv"
)

// cpuTime reads a CPU clock, in nanoseconds. Unlike wall time, it excludes the time of other programs.
func cpuTime(clock int32) float64 {
	var ts unix.Timespec
	if err := unix.ClockGettime(clock, &ts); err != nil {
		panic(err)
	}
	return float64(ts.Nano())
}

// loopWork is the work of an event loop during one measurement.
type loopWork struct{ cpu, process, turns, inputs float64 }

// driveLoop takes over a running event loop, and measures its iterations. It calls more before each,
// and stops when that returns false.
func driveLoop(l *loop, more func() bool) (w loopWork) {
	done := make(chan struct{})
	l.do(func(*node.Node, kv.Instant) {
		defer close(done)
		l.in.functions = nil
		l.iterate(l.clock.Now()) // the inputs that arrived with this function
		began := cpuTime(unix.CLOCK_PROCESS_CPUTIME_ID)
		for ; more(); runtime.Gosched() { // the senders and receivers run between iterations
			if l.trySleep() {
				select {
				case <-l.inbox.wake:
				case <-l.ticker.C:
					l.inbox.wokenByTimer()
				}
			}
			l.inbox.take(&l.in, l.requests.ended)
			l.requests.ended = l.requests.ended[:0]
			n := len(l.in.requests) + len(l.in.stored) + min(len(l.in.applied), 1) + len(l.in.reads) + len(l.carried.messages) + len(l.carried.reads)
			for _, r := range l.in.received {
				n += len(r.messages)
			}
			runtime.LockOSThread()
			t0, t1 := cpuTime(unix.CLOCK_THREAD_CPUTIME_ID), cpuTime(unix.CLOCK_THREAD_CPUTIME_ID)
			l.iterate(l.clock.Now())
			w.cpu += cpuTime(unix.CLOCK_THREAD_CPUTIME_ID) - t1 - (t1 - t0) // less the cost of reading the clock
			runtime.UnlockOSThread()
			w.turns, w.inputs = w.turns+1, w.inputs+float64(n)
		}
		w.process = cpuTime(unix.CLOCK_PROCESS_CPUTIME_ID) - began
	})
	<-done
	return w
}

// BenchmarkLoopCosts measures the CPU costs that the simulator charges (internal/sim/machine_cpu.go), on the event loop
// of the core's leader among five nodes with real links and disks. Use -benchtime 1x.
func BenchmarkLoopCosts(b *testing.B) {
	c := newClusterOf(b, 1, 1, 1, 1, 1)
	ks, p := c.firstPartition()
	c.put(p, ks.FullKey([]byte("key")), "value")
	top := c.admin(&kv.AdminRequest{Topology: &kv.TopologyQuery{Keyspace: "default"}}).Topology
	oracle := c.hosts[slices.IndexFunc(c.hosts, func(h *Host) bool { return h.Info().ID == top.CoreLeader })]
	ls := oracle.running.Load().loops
	const rounds = 10_000
	repeat := func(post func()) loopWork {
		left := rounds
		return driveLoop(ls[0], func() bool { post(); left--; return left >= 0 })
	}
	batches := func(peers kv.NodeID) loopWork {
		return repeat(func() {
			for i := range peers {
				ls.receive((top.CoreLeader+i)%5+1, []node.Message{{TimestampRequest: &core.TimestampRequest{Count: 1}}}, 0)
			}
		})
	}
	answers := make(waiter, 1024)
	clients := func(n int) loopWork {
		var receiver sync.WaitGroup // stands for the sender of a client's stream
		defer receiver.Wait()
		receiver.Go(func() {
			for range n * (rounds + 1) {
				if a := <-answers; a.err != nil {
					b.Error(a.err)
				}
			}
		})
		return repeat(func() {
			for range n {
				oracle.Submit([]*kv.Submission{{Request: kv.TimestampRequest(), Caller: answers}})
			}
		})
	}
	for b.Loop() {
		one, four := batches(1), batches(4)
		control := (four.cpu - one.cpu) / (3 * rounds)
		turn := one.cpu/rounds - control
		b.ReportMetric(turn, "turn-ns")
		b.ReportMetric(control, "control-ns")
		b.ReportMetric(four.process/(4*rounds), "process-ns/batch")
		b.ReportMetric((clients(4).cpu-clients(1).cpu)/(3*rounds), "client-ns")
		w := transactionWork(b, c, ks, p)
		b.ReportMetric((w.cpu-turn*w.turns)/w.inputs, "input-ns")
	}
}

// transactionWork measures a partition's leader while clients read keys and overwrite them.
func transactionWork(b *testing.B, c *cluster, ks kv.Keyspace, p kv.PartitionID) loopWork {
	const workers, each = 8, 200
	leader := c.hosts[slices.IndexFunc(c.hosts, func(h *Host) bool {
		_, err := submit(h, get(p, ks.FullKey([]byte("key"))))
		return err == nil
	})]
	var done atomic.Int32
	for worker := range workers {
		go func() {
			defer done.Add(1)
			for i := range each {
				key := ks.FullKey(fmt.Append(nil, worker, i))
				r, err := submit(leader, get(p, key))
				if err == nil {
					_, err = submit(leader, put(p, key, "value", r.Term, r.Observed))
				}
				if err != nil {
					b.Error(err)
					return
				}
			}
		}()
	}
	return driveLoop(leader.running.Load().loops[0], func() bool { return done.Load() < workers })
}
