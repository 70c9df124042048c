package sim

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"github.com/kvd-db/kvd/internal/node"
	"github.com/kvd-db/kvd/internal/sim/check"
	"github.com/kvd-db/kvd/kv"
)

// This file constructs the regression cases that few seeds reach.

// staged returns a short run without random faults. The script may advance the simulation itself.
func staged(script func(*World)) Config {
	c := base("staged", "")
	c.Load.Clients, c.Clients, c.Network = 1, ClientFaults{}, NetworkFaults{DelayMin: 100 * us, DelayMax: 400 * us}
	c.Process.Split = 1000 * time.Hour // makes the checks expect splits
	c.Script.Act = script
	return Config{Seed: 1, Scenario: c, Duration: time.Second}
}

// stepUntil advances the simulation to the first event after which done returns true.
func stepUntil(t *testing.T, w *World, event string, done func() bool) {
	t.Helper()
	for end := w.now + quiesceMax; !done(); {
		if !w.step(end) {
			t.Fatalf("timed out waiting for %s (violation: %v)", event, w.phase.broken)
		}
	}
}

// duringSplit starts a final check after a leader has applied a split, and before the new partition
// has a leader. That leader must be elected before the check returns.
func duringSplit(check func(*World)) proof {
	return func(t *testing.T, _ Config, _ *Result) {
		mustPass(t, staged(func(w *World) {
			w.awaitLeaders()
			id, before := w.traps.partitions[0], len(w.traps.partitions)
			key := w.key(0, "reg", 1)
			w.splitAt(w.spaces.ranges, w.spaces.ranges.UserKey(key))
			var leader *process
			stepUntil(t, w, "the split", func() bool {
				if leader, _ = w.leader(id); leader == nil {
					return false
				}
				r, ok := leader.applier.engine.Replica(id)
				return ok && !r.Descriptor.Span.Contains(key)
			})
			if len(w.traps.partitions) != before {
				t.Fatal("the new partition has a leader before the check begins")
			}
			// A slow follower delays a comparison, but not the election.
			w.net.slow(leader.m.id%3+1, leader.m.id, s, 300*ms)
			if check(w); len(w.traps.partitions) == before {
				t.Error("the check ended without the new partition")
			}
		}))
	}
}

func faultsEndDuringFreeze(t *testing.T, _ Config, _ *Result) {
	mustPass(t, staged(func(w *World) {
		l := w.machine(1).alive().loops[0]
		stepUntil(t, w, "an idle loop", func() bool { return !l.due })
		l.p.pauses.freeze = 5 * s
		stepUntil(t, w, "the freeze", func() bool { return l.frozen != nil })
		frozenAt := w.now
		w.endFaults()
		stepUntil(t, w, "the next turn", func() bool { return l.turned > frozenAt })
		if l.frozen != nil || w.now >= frozenAt+5*s {
			t.Errorf("the next turn came after %v; effects are still deferred: %t", time.Duration(w.now-frozenAt), l.frozen != nil)
		}
	}))
}

func faultsEndDuringTrap(t *testing.T, _ Config, _ *Result) {
	var trace bytes.Buffer
	c := staged(func(w *World) {
		trapSlowAcks(w, 0, 1, 2, 3) // has time to cut the links
		w.run(w.phase.endOf)
		trapSlowAcks(w, 0, 1, 2, 3)
	})
	c.Trace = &trace
	mustPass(t, c)
	before, after, found := strings.Cut(trace.String(), "faults end")
	if early, late := strings.Count(before, " cut "), strings.Count(after, " cut "); !found || early == 0 || late > 0 {
		t.Errorf("%d links were cut before the faults ended, and %d afterwards", early, late)
	}
}

func unknownIDsFillTheWindow(t *testing.T, _ Config, _ *Result) {
	const window = 32
	c := staged(func(w *World) {
		w.run(w.now + 500*ms) // the window covers only timestamps of the leader's own term
		w.awaitLeaders()
		id, client, rejected := w.traps.partitions[0], newClient(w, 999, 1), false
		p, term := w.leader(id)
		for range 2 * window {
			q := &kv.OutcomeOf{ID: client.s.NewID(), Term: term, AsOf: p.observed(), Anchor: w.key(0, "reg", 1)}
			w.send(p.m.id, &kv.Request{Partition: id, Outcome: q}, nil, func(a answer) {
				rejected = rejected || a.err != nil && strings.Contains(a.err.Message, "recent transaction IDs")
			})
		}
		stepUntil(t, w, "a rejected query", func() bool { return rejected })
	})
	c.Scenario.Node = func(n *node.Config) { n.Partition.SeenIDsMax = window }
	mustPass(t, c)
}

func commitBeforeAnyTimestamp(t *testing.T, _ Config, _ *Result) {
	c := staged(func(w *World) {
		w.run(w.now + 500*ms) // the core learns the leaders, so that no redirect brings a timestamp
		client, done := newClient(w, 999, 1), false
		client.s.Map.Learn("", w.coreSays(&kv.AdminRequest{Topology: &kv.TopologyQuery{}}).Topology)
		put := kv.Write{Kind: kv.WritePut, Key: w.key(0, "reg", 1), Value: w.value()}
		client.commit(change{writes: []kv.Write{put}}, func(op *check.Op) { done = op.Result == check.Done })
		stepUntil(t, w, "a successful commit", func() bool { return done })
	})
	c.Scenario.Load.Clients = 0
	reaches(commitWithoutTime)(t, c, mustPass(t, c))
}

// Unless the timeout of a validation allows for the other leader's confirmation, distant commits fall back
// on locks. The scenario's script counts the validations.
func TestDistantValidationsAwaitConfirmations(t *testing.T) {
	mustPass(t, Config{Seed: 1799403000, Scenario: Find("distant-validations")})
}

// directoryReturnsToLeader puts an intact directory back while its old copy leads a partition. The next leader
// cannot prove that the node has lost the copy's replica, so the node waits for its creation (rule L116).
func directoryReturnsToLeader(t *testing.T, c Config, _ *Result) {
	var returned ns
	c.Scenario, c.Duration = witnessed(), time.Second
	c.Scenario.Script.Act = func(w *World) {
		m, id := w.machine(2), w.traps.partitions[0]
		old, intact := m.service.dir.copy(w), m.service.dir
		w.run(w.now + s)
		m.exchange(old, 20*ms)
		stepUntil(t, w, "the copy's refusal", func() bool { return old.gaveUp })
		w.every(200*time.Millisecond, w.now+quiesceMax, func() {
			if returned == 0 {
				w.transfer(id, m.id)
			}
		})
		stepUntil(t, w, "the copy's leadership", func() bool {
			p, _ := w.leader(id)
			return p != nil && p.m == m
		})
		returned = w.now
		putBack(m, intact)
	}
	if after := mustPass(t, c).Simulated - time.Duration(returned); after < 20*time.Second {
		t.Errorf("the run ended %v after the directory returned, before the node could miss the replica", after)
	}
}
