package partition

import (
	"slices"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/partition/command"
	"github.com/kvd-db/kvd/partition/view"
	"github.com/kvd-db/kvd/txn"
)

const (
	// commutingKeysMax limits the keys and spans of a part that takes add locks, because the event
	// loop checks each addition against all holders of its key.
	commutingKeysMax = 1024
	// holdersMax limits the add locks on one key, because each admission checks them all.
	holdersMax = 4096
)

// commuting returns the indexes of the writes that may take add locks (rule F10).
func (s *services) commuting(x *intent) (writes []int) {
	q := x.req
	if len(q.Reads)+len(q.Spans)+len(q.Writes) > commutingKeysMax {
		return nil
	}
	for i := range q.Writes {
		w := &q.Writes[i]
		commutes := w.Kind == kv.WriteAdd && (w.Expect.Kind == kv.ExpectNothing || w.Expect.Kind == kv.ExpectBetween)
		if commutes && !x.reads(i) {
			writes = append(writes, i)
		}
	}
	return writes
}

// counter is the state of a key on which parts hold add locks, or are evaluated for one. Nothing
// else can write the key while its counter exists.
type counter struct {
	key              kv.Key
	users            int // additions that refer to the counter
	distributedUsers int // users whose transactions span several partitions
	// sum and life are those at the timestamp newest, which is that of the last fold or else the key's
	// newest version. All are set once loaded is true.
	sum     int64
	life    kv.Lifetime
	newest  kv.Timestamp
	loaded  bool
	holders []*addition // admitted, and neither folded nor aborted

	// The following fields are valid during the pass of folds.run with this number.
	pass     uint64
	foldable kv.Timestamp // the highest timestamp that may be folded
	probed   bool
}

// addition is the add lock of one part on one key.
type addition struct {
	command.Addition
	part    *prepared
	counter *counter
	write   int         // index in the Prepare; unknown for a restored lock
	sum     int64       // set by the fold
	life    kv.Lifetime // likewise
}

// adding is the state of a part that has add locks, or is the anchor's own part (rule F15).
type adding struct {
	additions    []*addition
	probe        probe
	foldingSince kv.Instant
	duplicate    bool    // the part was resolved before (rule F13)
	localCommit  *commit // the part's commit, if that has no other part (rule F16)
}

// load sets the sum from the key's newest version, unless it is already known: folds that are not
// applied yet make any later read of the engine out of date.
func (k *counter) load(v *view.FoundVersion) {
	if !k.loaded {
		k.sum, k.loaded = integerOf(v)
		k.life = v.Life
		k.newest = v.Timestamp
	}
}

// consistent reports whether the bounds of every holder, and the 64-bit range, hold whichever of
// the other holders commit before it (rule F11). Any holder may abort or commit first, so each must
// tolerate the extremes: all negative deltas of the others, and all positive ones. For example, a
// counter at 10 admits two withdrawals of 4 that each require a value of at least 4, because each
// sees at least 6. It does not admit a third, which could see 2.
func (k *counter) consistent() bool {
	low, high := k.sum, k.sum
	for _, a := range k.holders {
		lower, higher := low+min(a.Delta, 0), high+max(a.Delta, 0)
		// A sum that moves in the wrong direction has overflowed.
		if lower > low || higher < high {
			return false
		}
		low, high = lower, higher
	}
	for _, a := range k.holders {
		// The bounds apply to the value before the holder's own addition, so leave its delta out.
		if low-min(a.Delta, 0) < a.Min || high-max(a.Delta, 0) > a.Max {
			return false
		}
	}
	return true
}

// attach gives the part an addition to a key, which is not admitted yet.
func (p *prepared) attach(key kv.Key, value command.Addition) *addition {
	k := p.in.counters[string(key)]
	if k == nil {
		k = &counter{key: slices.Clone(key)}
		p.in.counters[string(key)] = k
	}
	k.users++
	if p.localCommit == nil {
		k.distributedUsers++
	}
	a := &addition{Addition: value, part: p, counter: k}
	p.additions = append(p.additions, a)
	return a
}

// withdraw removes the part's additions from the holders of their keys.
func (p *prepared) withdraw() {
	for _, a := range p.additions {
		if i := slices.Index(a.counter.holders, a); i >= 0 {
			a.counter.holders = slices.Delete(a.counter.holders, i, i+1)
			p.in.folds.changed = true
		}
	}
}

// detach ends the part's additions. It must be called when the part's latches or locks are
// released.
func (p *prepared) detach() {
	p.withdraw()
	for _, a := range p.additions {
		k := a.counter
		k.users--
		if p.localCommit == nil {
			k.distributedUsers--
		}
		if k.users == 0 {
			delete(p.in.counters, string(k.key))
		}
	}
	p.additions = nil
}

// unblocked attaches the additions before the engine is read. Their counters then outlive any other
// part that is folded and applied during that read.
func (p *prepared) unblocked() {
	for i := range p.req.Writes {
		if w := &p.req.Writes[i]; p.latchOf(i).Mode == txn.Add {
			p.attach(w.Key, command.AdditionOf(w)).write = i
		}
	}
}

// yields undoes the evaluation. The part's writes must be encoded again after the next one.
func (p *prepared) yields() {
	p.detach()
	p.encoded = nil
}

// admitAdditions makes an evaluated part a holder of its counters, and reports whether it did.
// Otherwise the part waits again: for a stalled fold, or for exclusive locks on the keys whose
// result depends on the order of the holders (rule F11).
func (p *prepared) admitAdditions() bool {
	if h := p.stalledFold(); h != nil {
		p.detach()
		p.in.table.Wait(&p.guard, &h.guard)
		return false
	}
	var rejected []*txn.Latch
	for _, a := range p.additions {
		k := a.counter
		k.load(&p.evaluation.bases[a.write])
		k.holders = append(k.holders, a)
		// The counter is not loaded if the key's value is no integer. Under an exclusive lock, the
		// ordinary evaluation then reports that error.
		if !k.loaded || len(k.holders) > holdersMax || !k.consistent() {
			rejected = append(rejected, p.latchOf(a.write))
		}
	}
	if rejected == nil {
		return true
	}
	p.yields()
	// The table forbids changing a queued latch, so leave the queues first.
	p.in.table.Drop(&p.guard)
	for _, l := range rejected {
		l.Mode = txn.Exclusive
	}
	if !p.in.table.Acquire(&p.guard) {
		p.reject(p.in.hotKey())
	}
	return false
}

// stalledFold returns a holder of one of the part's counters that has long been waiting for its
// fold, or nil. Further holders would commit, and then keep all their locks too.
func (p *prepared) stalledFold() *prepared {
	if len(p.additions) == 0 {
		return nil
	}
	long := p.in.sink.Now().Add(-stalledAfter)
	for _, a := range p.additions {
		for _, h := range a.counter.holders {
			if h.part.phase == folding && h.part.foldingSince <= long {
				return h.part
			}
		}
	}
	return nil
}

// adds reports whether the part's lock on key is an add lock.
func (p *prepared) adds(key kv.Key) bool {
	return len(p.additions) > 0 && p.in.table.LockOn(key) != &p.guard
}
