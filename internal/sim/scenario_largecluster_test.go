package sim

import (
	"flag"
	"fmt"
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
)

var largeSeed = flag.Uint64("large", 0, "the first seed of the tests of large clusters; 0 skips them")

// runLarge runs a script on a large cluster, and then all checks. No transaction may fail.
func runLarge(t *testing.T, c *Scenario, seed uint64, script func(*traffic)) {
	if *largeSeed == 0 {
		t.Skip("takes minutes: pass -large SEED, as .ci/large does")
	}
	c.Script.Act = func(w *World) {
		began := time.Now()
		var progress func()
		progress = func() {
			t.Logf("at %.1f s: %d events, after %v", float64(w.now)/1e9, w.ran, time.Since(began).Round(time.Second))
			w.after(2*s, progress)
		}
		progress()
		x := newTraffic(w)
		script(x)
		if x.failed > 0 {
			t.Errorf("%d transactions failed", x.failed)
		}
		w.phase.endOf = w.now
	}
	r := mustPass(t, Config{Seed: seed, Scenario: c})
	t.Logf("%d operations and %d events in %v", r.Ops, r.Events, r.Simulated)
}

func oracleOf(t *testing.T, w *World) *process {
	p, _ := w.leader(kv.SystemPartition)
	if p == nil {
		t.Fatalf("the core has no leader (violation: %v)", w.phase.broken)
	}
	return p
}

// measureOracle offers 1,000 transactions per node and second, and logs the work of the core's leader
// during the time d that follows the warmup.
func measureOracle(t *testing.T, x *traffic, warmup, d ns) {
	const rate, requestsMax = 1000, 30_000 // per second; the pacer aims at 20,000
	x.offer(rate, warmup)
	oracle := oracleOf(t, x.w).loops[0]
	others := func() (used ns) {
		for _, m := range x.w.machines {
			used += m.process.loops[0].cpu.used
		}
		return (used - oracle.cpu.used) / ns(len(x.w.machines)-1)
	}
	before, othersBefore := oracle.cpu, others()
	x.offer(rate, d)
	percent := func(used ns) float64 { return 100 * float64(used) / float64(d) }
	requests := ns(oracle.cpu.timestampRequests-before.timestampRequests) * s / d
	t.Logf("utilization %.1f%% (other nodes: %.1f%%), %d timestamp requests per second", percent(oracle.cpu.used-before.used), percent(others()-othersBefore), requests)
	if requests > requestsMax && !x.w.cfg.direct {
		t.Errorf("the oracle received more than %d requests per second", requestsMax)
	}
	logLatencies(t, x, fmt.Sprintf("%.0f%% writes", 100*x.writes))
}

// logLatencies waits for the running transactions, and returns the longest latency.
func logLatencies(t *testing.T, x *traffic, phase string) ns {
	all := x.await()
	if len(all) == 0 {
		t.Fatalf("%s: no transaction succeeded (violation: %v)", phase, x.w.phase.broken)
	}
	at := func(percent int) float64 { return float64(all[(len(all)-1)*percent/100]) / float64(ms) }
	t.Logf("%s: %d transactions; median %.1f ms, p99 %.1f ms, longest %.0f ms", phase, len(all), at(50), at(99), at(100))
	return all[len(all)-1]
}

// TestLargeLoad has 100 nodes run 1,000 transactions per second each.
func TestLargeLoad(t *testing.T) {
	for _, routing := range []string{"batched", "direct"} {
		for seed := *largeSeed; seed < *largeSeed+3; seed++ {
			t.Run(fmt.Sprintf("%s/seed=%d", routing, seed), func(t *testing.T) {
				c := large("load", "", 100)
				c.direct = routing == "direct"
				runLarge(t, c, seed, func(x *traffic) { measureOracle(t, x, 0, 2*s) })
			})
		}
	}
}

// TestLargeFailures crashes the core's leader, and then the whole zone of its successor.
func TestLargeFailures(t *testing.T) {
	const rate, stallMax = 10, 3 * s
	for _, nodes := range []int{25, 100, 250} {
		t.Run(fmt.Sprint("nodes=", nodes), func(t *testing.T) {
			runLarge(t, large("failures", "", nodes), *largeSeed, func(x *traffic) {
				w := x.w
				survive := func(phase string) {
					x.offer(rate, s)
					if stall := logLatencies(t, x, phase); stall > stallMax {
						t.Errorf("%s: a transaction took %v", phase, time.Duration(stall))
					}
				}
				measureOracle(t, x, 200*ms, 100*ms)
				if x.writes = 1; nodes <= 100 {
					measureOracle(t, x, 100*ms, 100*ms)
				}
				first := oracleOf(t, w).m
				x.offer(rate, 100*ms)
				first.crash(ns(time.Hour))
				survive("loss of the core's leader")
				first.start()
				x.offer(rate, s) // it may vote again after this time
				zone := oracleOf(t, w).m.info().Locality
				for _, m := range w.machines {
					if m.info().Locality == zone {
						m.crash(ns(time.Hour))
					}
				}
				survive("loss of a zone")
			})
		})
	}
}

func TestBatchedScenario(t *testing.T) {
	skipIfShort(t)
	r := mustPass(t, Config{Seed: 1, Scenario: batched(), Duration: time.Second})
	for _, count := range []string{"batched timestamp", "batched timestamp failed", "paced batch"} {
		if r.Counts[count] == 0 {
			t.Errorf("the run has no %q", count)
		}
	}
}

// A loop that is offered more work than it has time for falls behind.
func TestChargedLoopSaturates(t *testing.T) {
	const requests = 1000
	c := staged(func(w *World) {
		p, began, left := oracleOf(t, w), w.now, requests
		for range requests {
			w.send(p.m.id, &kv.Request{Partition: 999, Read: &kv.Read{}}, nil, func(answer) { left-- })
		}
		stepUntil(t, w, "the responses", func() bool { return left == 0 })
		if took := w.now - began; took < requests*inputCost {
			t.Errorf("%d requests took only %v", requests, time.Duration(took))
		}
	})
	c.Scenario.charged = true
	mustPass(t, c)
}
