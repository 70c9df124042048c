package partition

import (
	"cmp"
	"slices"
	"strconv"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
	"github.com/kvd-db/kvd/partition/command"
)

// folds turns committed add locks into versions, in timestamp order (rule F12).
type folds struct {
	committed []*prepared // the parts in phase folding, by commit timestamp
	changed   bool        // one of them may have become foldable
	pass      uint64
	// A fold at or below urgentUpTo queries the holders that it waits for. Other folds wait for
	// their outcomes, which normally arrive within one commit latency and cost no further message.
	urgentUpTo kv.Timestamp
	ticked     kv.Timestamp // the newest commit timestamp at the last tick
}

// add queues a part whose transaction has committed.
func (fs *folds) add(p *prepared) {
	p.phase = folding
	p.foldingSince = p.in.sink.Now()
	i, _ := slices.BinarySearchFunc(fs.committed, p.finalOutcome.commit, func(o *prepared, c kv.Timestamp) int {
		return cmp.Compare(o.finalOutcome.commit, c)
	})
	fs.committed = slices.Insert(fs.committed, i, p)
	fs.changed = true
	if p.urgent() {
		fs.expedite(p.finalOutcome.commit)
	}
}

func (fs *folds) expedite(c kv.Timestamp) {
	fs.urgentUpTo = max(fs.urgentUpTo, c)
	fs.changed = true
}

// tick expedites the folds that have waited for a whole tick.
func (fs *folds) tick(newestCommit kv.Timestamp) {
	fs.expedite(fs.ticked)
	fs.ticked = newestCommit
}

// run folds the parts that no other holder of their keys can precede.
func (fs *folds) run() {
	if fs.changed {
		fs.pass++
		fs.committed = slices.DeleteFunc(fs.committed, fs.try)
		fs.changed = false
	}
}

// try folds a part if no holder of its keys can commit before it. Otherwise it blocks those keys
// for the rest of the pass and, if the fold is urgent, queries the anchors of their holders. The
// version at c must contain exactly the deltas that committed at or below c. For example, if A adds
// 1 at timestamp 10 and B adds 5 at timestamp 20, B's outcome may arrive first. Folding it at once
// would write a version at 20 that lacks A's 1.
func (fs *folds) try(p *prepared) (folded bool) {
	c, ready := p.finalOutcome.commit, true
	for _, a := range p.additions {
		k := a.counter
		if k.pass != fs.pass {
			k.pass = fs.pass
			k.foldable = mvcc.MaxTimestamp
			k.probed = false
			for _, h := range k.holders {
				k.foldable = min(k.foldable, h.part.floor())
			}
		}
		ready = ready && c <= k.foldable
	}
	if ready {
		p.fold()
		return true
	}
	for _, a := range p.additions {
		k := a.counter
		// The parts that follow in this pass have higher timestamps, and must not be folded into
		// the key before this one.
		k.foldable = 0
		if c > fs.urgentUpTo || k.probed {
			continue
		}
		k.probed = true
		for _, h := range k.holders {
			if h.part.floor() < fs.urgentUpTo {
				h.part.raiseFloor()
			}
		}
	}
	return false
}

// floor returns a timestamp that the part cannot commit at or below, if it is undecided. A part
// that is not acknowledged yet will commit above every timestamp that is known now (rule B2).
func (p *prepared) floor() kv.Timestamp {
	switch {
	// The outcome is known. If the part has committed, its place in folds.committed orders it.
	case p.phase > locked:
		return mvcc.MaxTimestamp
	case p.staged.at != 0:
		return p.staged.at - 1
	case p.phase == locking:
		return mvcc.MaxTimestamp
	}
	return max(p.lowerBound.at, p.probe.undecided)
}

// fold computes the sums of a committed part, and resolves it.
func (p *prepared) fold() {
	c := p.finalOutcome.commit
	// Folds happen in timestamp order, so a version at or above c means that this transaction was
	// folded before and its Prepare has arrived again (rule F13). A part is folded into all its
	// keys at once, so one key decides.
	p.duplicate = c <= p.additions[0].counter.newest
	if !p.duplicate {
		for _, a := range p.additions {
			k := a.counter
			k.sum += a.Delta
			k.newest = c
			k.life = a.Life.After(k.life).Of(c)
			a.sum = k.sum
			a.life = k.life
		}
	}
	p.in.queueResolution(p)
}

// foldCommand returns the encoded resolution of a committed part that has add locks or the anchor
// key.
func (p *prepared) foldCommand() []byte {
	c := command.Command{
		Kind:    command.KindFold,
		Attempt: kv.Attempt{ID: p.ID},
		First:   p.neverResolved(),
		Locks:   make([]mvcc.Lock, len(p.guard.Latches)),
	}
	for i := range c.Locks {
		c.Locks[i].Strength, c.Locks[i].Key = lockOf(&p.guard.Latches[i])
	}
	if !p.duplicate {
		c.Timestamp = p.finalOutcome.commit
		for _, a := range p.additions {
			sum := strconv.AppendInt(nil, a.sum, 10)
			c.Versions = append(c.Versions, command.Version{Key: a.counter.key, Value: sum, Life: a.life})
		}
		slices.SortFunc(c.Versions, func(a, b command.Version) int { return slices.Compare(a.Key, b.Key) })
	}
	return command.Append(make([]byte, 0, 128), &c)
}

// probe holds the queries of reads and folds to the anchor of a part with add locks. They share one
// query at a time, because a hot key has hundreds of holders (rule F14).
type probe struct {
	pending   bool
	sent      kv.Timestamp // the newest known timestamp when the pending query was sent
	undecided kv.Timestamp // the same for the last query whose response was "undecided"
	// reads wait for the pending query. Those in next arrived after it was sent (rule D9).
	reads, next []*read
}

// raiseFloor queries the anchor of a holder that a fold waits for.
func (p *prepared) raiseFloor() {
	if p.staged.at != 0 { // only the outcome is missing
		p.in.queryAnchor(p, kv.AskQuery)
	} else {
		prober{p}.start()
	}
}

// prober sends the queries of a part's probe.
type prober struct{ p *prepared }

func (q prober) start() {
	if x := &q.p.probe; !x.pending {
		x.pending = true
		q.retry(0)
	}
}

func (q prober) retry(int) {
	p, x := q.p, &q.p.probe
	x.reads = slices.DeleteFunc(append(x.reads, x.next...), func(r *read) bool { return !p.in.requests.Has(&r.ticket) })
	x.sent = p.in.newestKnown()
	x.next = nil
	p.in.remote.send(p.in.outcomeRequest(p, kv.AskRead, 0), q, 0)
}

func (q prober) handleResponse(_ int, resp *kv.Response, err *kv.Error) {
	p, x := q.p, &q.p.probe
	switch f, final := finalOutcomeOf(resp, err); {
	case p.phase > locked || p.finalOutcome.known:
	case f.commit != 0 && p.staged.at != 0:
		p.staged.durable = true
	case final:
		p.in.recordOutcome(p, f)
	case err != nil:
		p.in.remote.retryLater(q, 0)
		return
	default:
		// The anchor responds "undecided" only while the transaction has no timestamp. It will
		// receive one above all that were known when the query was sent.
		x.undecided = x.sent
	}
	reads := x.reads
	x.pending = false
	x.reads = nil
	p.in.folds.changed = true
	if p.finalOutcome.known {
		reads = append(reads, x.next...)
		x.next = nil
	} else if len(x.next) > 0 {
		q.start()
	}
	for _, r := range reads {
		p.in.lockedReads.waitEnded(r)
	}
}
