package revision

import (
	"time"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
	"github.com/kvd-db/kvd/partition/lead"
	"github.com/kvd-db/kvd/partition/view"
	"github.com/kvd-db/kvd/txn"
)

// feed tells what changes. The newest committed revisions are in memory while somebody asks for them; older ones are read from the engine.
// All that is told is committed, so it needs no lease.
//
// Invariant: ring has all revisions in (from, committed], each whole.
type feed struct {
	leader  *leader
	ring    txn.FIFO[revised]
	from    kv.Revision
	bytes   int
	asked   kv.Instant // when somebody last asked; 0: nobody does
	waiting []*poll    // oldest first
	// previous: some of them want what was there before. Then the transactions gather it, so that the engine need not be asked again.
	previous bool
}

// revised is one revision with what it has changed.
type revised struct {
	revision kv.Revision
	changes  []change
	bytes    int
}

// quietAfter is how long the newest changes are kept though nobody asks.
const quietAfter = kv.Instant(30 * time.Second)

// poll is somebody who waits for a change.
type poll struct {
	in     *feed
	ticket lead.Ticket
	q      *kv.Changes
	seen   kv.Revision // nothing up to it concerns them
	until  kv.Instant
	gone   bool
}

func (f *feed) begin() { f.from = f.leader.history.committed }

// add takes a revision that is committed.
func (f *feed) add(r kv.Revision, changes []change) {
	if f.asked == 0 {
		f.from = r
		return
	}
	if len(changes) == 0 { // a jump: the ring is indexed by consecutive revisions, so it restarts
		f.ring, f.from, f.bytes = txn.FIFO[revised]{}, r, 0
		return
	}
	x := revised{revision: r, changes: changes}
	for i := range changes {
		x.bytes += bytesOf(&changes[i])
	}
	f.ring.Push(x)
	f.bytes += x.bytes
	for f.bytes > f.leader.partition.opts.RecentBytesMax && f.ring.Len() > 1 {
		f.drop()
	}
}

func bytesOf(c *change) int {
	n := len(c.Key) + len(c.Value)
	if c.previous.value != nil {
		n += len(c.previous.value.Value)
	}
	return n
}

func (f *feed) drop() {
	x, _ := f.ring.Pop()
	f.from, f.bytes = x.revision, f.bytes-x.bytes
}

func (f *feed) admit(id RequestID, q *kv.Changes) {
	h := &f.leader.history
	f.asked = f.leader.partition.sink.Now()
	f.previous = f.previous || q.Previous
	if q.After+1 < h.compacted && (q.Wait <= 0 || q.After < f.from) { // who waits follows the changes: a compaction must not overtake them
		f.leader.prove(id, nil, compacted(q.After+1, h.compacted))
		return
	}
	if q.After < f.from || q.Before != 0 { // all committed gaps lie before the ring
		if err := checkFollower(h.gaps.Between(0, h.committed), q.After); err != nil {
			f.leader.prove(id, nil, err)
			return
		}
		f.leader.reads.await(id, h.committed, &changesLook{q: q, upTo: h.committed, compacted: h.compacted}) // what is applied may end before After
		return
	}
	if p := f.page(q, q.After); len(p.changes) > 0 {
		f.tell(id, p)
		return
	}
	if q.Wait <= 0 {
		f.say(id, nil, max(h.committed, q.After))
		return
	}
	p := &poll{in: f, q: q, seen: max(h.committed, q.After), until: f.asked.Add(q.Wait)}
	f.leader.requests.Add(&p.ticket, id, p)
	f.waiting = append(f.waiting, p)
}

// say answers with changes that are complete up to a revision.
func (f *feed) say(id RequestID, changes []kv.Change, upTo kv.Revision) {
	a := &kv.RevisedAnswer{Revision: upTo, Compacted: f.leader.history.compacted, Changes: changes}
	f.leader.partition.sink.Reply(id, f.leader.response(a), nil)
}

// page is what somebody is told.
type page struct {
	changes []kv.Change
	upTo    kv.Revision // complete
	unknown bool        // the engine must say what was there before
}

// page is what is in memory behind a revision, if any of it is asked for.
func (f *feed) page(q *kv.Changes, seen kv.Revision) page {
	left := q.Bytes
	if left <= 0 || left > kv.ScanPageBytesMax {
		left = kv.ScanPageBytesMax
	}
	p, span := page{upTo: f.leader.history.committed}, q.Span()
	for i := max(0, int(seen-f.from)); i < f.ring.Len(); i++ {
		r := f.ring.At(i)
		before := len(p.changes)
		for j := range r.changes {
			c := &r.changes[j]
			if !span.Contains(c.Key) {
				continue
			}
			left -= bytesOf(c)
			p.changes = append(p.changes, told(c, q.Previous))
			p.unknown = p.unknown || q.Previous && !c.previous.known && c.previous.value != nil
		}
		if left < 0 && before > 0 {
			p.changes, p.upTo = p.changes[:before], r.revision-1
			break
		}
	}
	return p
}

func (f *feed) tell(id RequestID, p page) {
	if p.unknown {
		f.leader.reads.await(id, p.upTo, &previousLook{changes: p.changes, upTo: p.upTo, compacted: f.leader.history.compacted})
		return
	}
	f.say(id, p.changes, p.upTo)
}

func told(c *change, previous bool) kv.Change {
	x := kv.Change{KeyValue: c.KeyValue, Deleted: c.deleted}
	if previous {
		x.Previous = c.previous.value
	}
	return x
}

// run tells those who wait what has come since.
func (f *feed) run() {
	left := f.waiting[:0]
	for _, p := range f.waiting {
		if f.waits(p) {
			left = append(left, p)
		}
	}
	clear(f.waiting[len(left):])
	f.waiting = left
}

// waits reports whether there is still nothing for somebody.
func (f *feed) waits(p *poll) bool {
	committed := f.leader.history.committed
	switch {
	case p.gone:
		return false
	case p.seen >= committed:
		return true
	case p.seen < f.from: // memory has moved on: what they miss is read from the engine when they ask again
		f.leader.requests.Remove(&p.ticket)
		f.say(p.ticket.ID, nil, p.seen)
		return false
	}
	found := f.page(p.q, p.seen)
	if len(found.changes) == 0 {
		p.seen = committed
		return true
	}
	f.leader.requests.Remove(&p.ticket)
	f.tell(p.ticket.ID, found)
	return false
}

// tick answers those who have waited long enough, and forgets what nobody asks for.
func (f *feed) tick() {
	now := f.leader.partition.sink.Now()
	for _, p := range f.waiting {
		if !p.gone && now >= p.until {
			p.gone = true
			f.leader.requests.Remove(&p.ticket)
			f.say(p.ticket.ID, nil, p.seen)
		}
	}
	if f.asked != 0 && len(f.waiting) == 0 && now-f.asked > quietAfter {
		f.asked, f.previous = 0, false
		for f.ring.Len() > 0 {
			f.drop()
		}
	}
}

// Canceled implements lead.Work.
func (p *poll) Canceled(*lead.Ticket) { p.gone = true }

// Expired implements lead.Work.
func (p *poll) Expired(t *lead.Ticket) {
	p.gone = true
	p.in.say(t.ID, nil, p.seen)
}

// Deposed implements lead.Work.
func (p *poll) Deposed(_ *lead.Ticket, leader kv.NodeID, term kv.Term) *kv.Error {
	return p.in.leader.partition.notLeader(leader, term)
}

// changesLook reads changes from the engine.
type changesLook struct {
	q               *kv.Changes
	upTo, compacted kv.Revision
}

// Length implements view.Look.
func (x *changesLook) Length() view.Length { return view.Scan }

// Execute implements view.Look.
func (x *changesLook) Execute(t *view.Task, r *mvcc.Reader) *view.Result {
	if err := checkShown(r, t.Partition, x.q.After+1); err != nil {
		return view.Failed(err)
	}
	size := x.q.Bytes
	if size <= 0 || size > kv.ScanPageBytesMax {
		size = kv.ScanPageBytesMax
	}
	found, complete, err := r.ChangesAfter(x.q.Span(), kv.Timestamp(x.q.After), kv.Timestamp(x.upTo), size)
	if err != nil {
		return view.Failed(err)
	}
	found, complete = decidedBefore(x.q.Before, found, complete)
	changes := make([]kv.Change, len(found))
	for i := range found {
		if changes[i], err = changeOf(&found[i]); err != nil {
			return view.Failed(err)
		}
	}
	p := previousLook{changes: changes, upTo: kv.Revision(complete), compacted: x.compacted}
	if !x.q.Previous {
		return p.answer(t)
	}
	return p.Execute(t, r)
}

// ExecuteAtHand implements view.Look.
func (x *changesLook) ExecuteAtHand(*view.Task, mvcc.Newest) (*view.Result, bool) { return nil, false }

func changeOf(c *mvcc.Changed) (kv.Change, error) {
	if c.Tombstone {
		return kv.Change{KeyValue: kv.KeyValue{Key: c.Key, ModRevision: kv.Revision(c.Timestamp)}, Deleted: true}, nil
	}
	x, err := keyValue(c.Key, c.Timestamp, c.Value)
	return kv.Change{KeyValue: x}, err
}

// previousLook adds to changes what was there before them.
type previousLook struct {
	changes         []kv.Change
	upTo, compacted kv.Revision
}

// Length implements view.Look.
func (x *previousLook) Length() view.Length { return view.Long }

// Execute implements view.Look.
func (x *previousLook) Execute(t *view.Task, r *mvcc.Reader) *view.Result {
	gc, _ := r.GCThreshold(t.Partition)
	for i := range x.changes {
		c := &x.changes[i]
		before := kv.Timestamp(c.ModRevision - 1)
		if c.Previous = nil; before < gc {
			continue // compacted
		}
		v, ok, err := r.Get(c.Key, before)
		if err == nil && ok {
			c.Previous, err = ofVersion(c.Key, &v)
		}
		if err != nil {
			return view.Failed(err)
		}
	}
	return x.answer(t)
}

func (x *previousLook) answer(t *view.Task) *view.Result {
	a := &kv.RevisedAnswer{Revision: x.upTo, Compacted: x.compacted, Changes: x.changes}
	return &view.Result{Response: &kv.Response{Term: t.Term, Revised: a}}
}

// ExecuteAtHand implements view.Look.
func (x *previousLook) ExecuteAtHand(*view.Task, mvcc.Newest) (*view.Result, bool) { return nil, false }
