package core

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// oracleSink records grants and keeps proposals.
type oracleSink struct {
	grants []TimestampGrant
	queue  [][]byte
}

func (s *oracleSink) Propose(cmd []byte)                            { s.queue = append(s.queue, cmd) }
func (s *oracleSink) Order(kv.NodeID, Order)                        {}
func (s *oracleSink) Grant(_ kv.NodeID, g TimestampGrant)           { s.grants = append(s.grants, g) }
func (s *oracleSink) Retain(kv.NodeID, Retain)                      {}
func (s *oracleSink) Advance(kv.NodeID, Advance)                    {}
func (s *oracleSink) QueryClock(kv.NodeID, ClockQuery)              {}
func (s *oracleSink) ReplyClock(kv.NodeID, ClockReply)              {}
func (s *oracleSink) Reply(RequestID, *kv.AdminResponse, *kv.Error) {}
func (s *oracleSink) take() (cmds [][]byte)                         { cmds, s.queue = s.queue, nil; return cmds }

func founders(n int) (all []kv.NodeInfo) {
	for i := 1; i <= n; i++ {
		all = append(all, kv.NodeInfo{ID: kv.NodeID(i), Address: fmt.Sprintf("n%d", i), Nonce: uint64(i), Core: true})
	}
	return all
}

// Timestamps always increase and stay below the bound in the log. That holds across leader changes,
// with clocks that are wrong by days, stop, jump or go back, and with extensions that are lost or
// late.
func TestOracleNeverGoesBack(t *testing.T) {
	for seed := range uint64(200) {
		rng := rand.New(rand.NewPCG(seed, 3))
		w := newOracleWorld(t, rng)
		for range 400 {
			w.event()
		}
		if w.granted == 0 {
			t.Fatalf("seed %d: nothing was granted", seed)
		}
	}
}

type oracleWorld struct {
	t        *testing.T
	rng      *rand.Rand
	sinks    []*oracleSink
	machines []*Machine
	skew     []int64 // ms, of the wall clocks
	log      []fakeEntry
	applied  []int // entries, of each machine
	leader   int
	term     kv.Term
	now      kv.Instant
	highest  kv.Timestamp // highest granted timestamp
	granted  uint64       // number of grants
}

func newOracleWorld(t *testing.T, rng *rand.Rand) *oracleWorld {
	w := &oracleWorld{t: t, rng: rng, applied: make([]int, 3), skew: make([]int64, 3)}
	for range 3 {
		s := &oracleSink{}
		w.sinks = append(w.sinks, s)
		w.machines = append(w.machines, New(Options{ownClockOnly: true}, s))
	}
	w.elect()
	if err := w.machines[w.leader].InitCluster(1, founders(3), 3, kv.VersionFloor); err != nil {
		t.Fatal(err)
	}
	w.commit(true)
	return w
}

func (w *oracleWorld) event() {
	m, s := w.machines[w.leader], w.sinks[w.leader]
	switch w.rng.IntN(12) {
	case 0:
		w.elect()
	case 1: // the leader's clock jumps
		w.skew[w.leader] += w.rng.Int64N(200_000_000) - 100_000_000
	case 2, 3, 4:
		w.commit(true)
	case 5: // late, or not before the next election
		w.commit(false)
	case 6, 7, 8:
		w.now += kv.Instant(w.rng.Int64N(int64(700 * time.Millisecond)))
		m.Tick(w.now, 1_700_000_000_000+int64(w.now)/1_000_000+w.skew[w.leader])
	default:
		count := uint32(1 + w.rng.IntN(5))
		if w.rng.IntN(10) == 0 {
			count = 1 << 20 // more than one grant can hold
		}
		m.AllocateTimestamps(0, kv.NodeID(1+w.rng.IntN(3)), TimestampRequest{Seq: w.granted, Count: count})
	}
	w.check(s)
}

// commit appends the leader's proposals to the log. If applied is set, the leader also applies
// them.
func (w *oracleWorld) commit(applied bool) {
	if cmds := w.sinks[w.leader].take(); len(cmds) > 0 {
		w.log = append(w.log, fakeEntry{index: kv.LogIndex(len(w.log) + 1), term: w.term, data: PackCommands(cmds)})
	}
	if applied {
		w.catchUp(w.leader)
	}
}

func (w *oracleWorld) catchUp(i int) {
	for ; w.applied[i] < len(w.log); w.applied[i]++ {
		e := w.log[w.applied[i]]
		if _, err := w.machines[i].Apply(e.index, e.term, e.data); err != nil {
			w.t.Fatal(err)
		}
	}
}

// elect makes another machine the leader, after it has applied the whole log.
func (w *oracleWorld) elect() {
	w.machines[w.leader].EndLeadership()
	w.sinks[w.leader].take()
	w.leader = w.rng.IntN(3)
	w.catchUp(w.leader)
	w.term++
	w.machines[w.leader].Lead(w.term)
}

func (w *oracleWorld) check(s *oracleSink) {
	for _, g := range s.grants {
		if g.First <= w.highest {
			w.t.Fatalf("granted %v after %v", g.First, w.highest)
		}
		if g.Count == 0 || g.Count > TimestampsPerGrantMax {
			w.t.Fatalf("a grant of %d timestamps", g.Count)
		}
		w.highest = g.First + kv.Timestamp(g.Count) - 1
		w.granted++
	}
	s.grants = nil
	if b := w.machines[w.leader].Bound(); w.highest >= b && w.granted > 0 {
		w.t.Fatalf("granted %v, but the bound is %v", w.highest, b)
	}
}

// The queue of timestamp requests is bounded, and drops the oldest request.
func TestDrawsWaitingMax(t *testing.T) {
	s := &oracleSink{}
	m := New(Options{ownClockOnly: true}, s)
	m.Lead(1)
	for i := range TimestampWaitersMax + 10 {
		m.AllocateTimestamps(0, 1, TimestampRequest{Seq: uint64(i), Count: 1})
	}
	if err := m.InitCluster(1, founders(1), 1, kv.VersionFloor); err != nil {
		t.Fatal(err)
	}
	for i := range 3 {
		if cmds := s.take(); len(cmds) > 0 {
			if _, err := m.Apply(kv.LogIndex(i+1), 1, PackCommands(cmds)); err != nil {
				t.Fatal(err)
			}
		}
		m.Tick(kv.Instant(i+1), 1_700_000_000_000)
	}
	if len(s.grants) != TimestampWaitersMax || s.grants[0].Seq != 10 {
		t.Fatalf("%d grants, the first for %d", len(s.grants), s.grants[0].Seq)
	}
	for i, g := range s.grants[1:] {
		if g.First != s.grants[i].First+1 {
			t.Fatalf("grant %d begins at %v, the one before at %v", i+1, g.First, s.grants[i].First)
		}
	}
}

func BenchmarkDraw(b *testing.B) {
	s := &countSink{}
	m := New(Options{ownClockOnly: true}, s)
	m.Lead(1)
	m.InitCluster(1, founders(3), 3, kv.VersionFloor) //nolint:errcheck // three founders are fine
	index := kv.LogIndex(0)
	commit := func() {
		for len(s.queue) > 0 {
			cmds := s.queue
			s.queue = nil
			index++
			if _, err := m.Apply(index, 1, PackCommands(cmds)); err != nil {
				b.Fatal(err)
			}
		}
	}
	commit()
	wall := int64(1_700_000_000_000)
	m.Tick(0, wall)
	commit()
	b.ReportAllocs()
	i := 0
	for b.Loop() {
		if i++; i%100_000 == 0 {
			wall += 50
			m.Tick(kv.Instant(i), wall)
			commit()
		}
		m.AllocateTimestamps(0, kv.NodeID(1+i%3), TimestampRequest{Seq: uint64(i), Count: 100})
	}
	if s.grants != i {
		b.Fatalf("%d of %d draws were granted", s.grants, i)
	}
}

type countSink struct {
	oracleSink
	grants int
}

func (s *countSink) Grant(kv.NodeID, TimestampGrant) { s.grants++ }
