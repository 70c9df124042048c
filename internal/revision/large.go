package revision

import (
	"slices"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
	"github.com/kvd-db/kvd/partition/command"
	"github.com/kvd-db/kvd/partition/view"
)

// largeWrite is a transaction that needs more rows than may be read ahead (rule R5a). It is
// evaluated and encoded off the event loop, after all earlier revisions have been applied. Other
// writes wait in the meantime. Its changes never enter the leader's in-memory history.
//
// While Execute runs, it owns all fields declared after moved.
type largeWrite struct {
	of    *transaction
	phase largePhase
	moved kv.Instant // when moveKeys last ran

	leasedKeys *kv.Span // covers all keys that have a lease; nil if there are none

	readable readable // the transaction is evaluated at readable.newest
	result   kv.TransactionResult
	err      *kv.Error
	oldest   kv.Revision // the oldest revision that was read
	encoded  *command.ReviseBuilder
	written  []kv.Span         // spans that cover all changes
	leased   []*kv.RevisionPut // puts whose leases must be validated on the event loop
	moves    []leaseMove       // changes of keys' leases that the leader's memory does not reflect yet
}

type largePhase uint8

const (
	largeWaiting   largePhase = iota // waiting for earlier revisions to be applied
	largeRunning                     // being evaluated off the event loop
	largeEvaluated                   // evaluated, and waiting to be proposed or rejected
	largeProposed
	largeApplied
)

// leaseMove records that a key is detached from a lease, attached to a lease, or both.
type leaseMove struct {
	key      kv.Key
	from, to kv.LeaseID
}

// writtenSpansMax bounds the number of spans in largeWrite.written, which every request is checked
// against. Beyond the limit, the whole keyspace counts as written.
const writtenSpansMax = 128

// Length classifies the evaluation as long-running, with other requests waiting for it.
func (w *largeWrite) Length() view.Length { return view.Long }

// ExecuteCached returns false, because a large write never runs on the event loop.
func (w *largeWrite) ExecuteCached(*view.Task, mvcc.Newest) (*view.Result, bool) { return nil, false }

// Execute evaluates the transaction against the engine, and stores its result and encoded changes
// in w.
func (w *largeWrite) Execute(t *view.Task, r *mvcc.Reader) *view.Result {
	if _, ok := r.GCThreshold(t.Partition); !ok {
		return view.Failed(replicaRemoved(t.Partition))
	}
	w.encoded = &command.ReviseBuilder{}
	w.leased = nil
	w.moves = nil
	w.written = nil
	at := w.readable.newest
	e := evaluation{direct: &direct{reader: r, at: at, out: w}, readable: w.readable, oldest: at, revision: at + 1}
	w.result, w.err = e.transaction(w.of.t)
	w.oldest = e.oldest
	for i := range e.changes {
		w.written = append(w.written, kv.Keys{Key: e.changes[i].Key}.Span())
	}
	if len(w.written) > writtenSpansMax {
		w.written = []kv.Span{kv.Keyspace{ID: w.written[0].Start.Keyspace()}.Span()}
	}
	if w.err != nil && w.err.Kind == kv.Corruption { // corruption must be reported to the node
		return view.Failed(w.err)
	}
	return &view.Result{}
}

// add encodes a change, and returns the length of the entry so far.
func (w *largeWrite) add(c *change) int {
	w.encoded.AddVersion(version(nil, c))
	m := leaseMove{key: c.Key, to: c.Lease}
	if c.previous.value != nil {
		m.from = c.previous.value.Lease
	}
	if m.from != m.to {
		w.moves = append(w.moves, m)
		if m.from != 0 {
			w.encoded.AddRow(command.Row{Key: leaseKeyRow(m.from, c.Key)})
		}
		if m.to != 0 {
			w.encoded.AddRow(command.Row{Key: leaseKeyRow(m.to, c.Key), Value: []byte{}})
		}
	}
	return w.encoded.Len(nil)
}

// read handles the result of Execute on the event loop.
func (w *largeWrite) read(r *view.Result) {
	w.phase = largeEvaluated
	if r.Err != nil {
		w.of.err = r.Err
	}
}

// hides reports whether w may change any of the keys. Such changes are not in the history, and may
// not have reached the engine or the leases yet. w may be nil.
func (w *largeWrite) hides(k kv.Keys) bool {
	return w != nil && w.phase >= largeProposed && slices.ContainsFunc(w.written, k.Span().Overlaps)
}

// holdsBack reports whether a request must wait until the large write has finished, because the
// request would consume a revision or list the keys of a lease. w may be nil.
func (w *largeWrite) holdsBack(q *kv.RevisionedRequest) bool {
	return w != nil && q.Lease != nil && (q.Lease.Revoke != 0 || q.Lease.Look != nil && q.Lease.Look.Keys)
}

// advanceLarge moves the current large write, if any, to its next phase. It reports whether the
// transactions queued behind it may be decided.
//
// Later transactions wait until the entry is proposed, because the evaluation assumes that it gets
// the next revision. After that, only those that refer to its keys wait (see hides). Jumps and
// compactions do not wait at all, so the result is checked against them before it is proposed.
func (s *sequencer) advanceLarge() bool {
	w, l, h := s.large, s.leader, &s.leader.history
	if w == nil {
		return true
	}
	// Evaluate again if the revision has advanced, or a revision that was read has been compacted.
	if w.phase == largeEvaluated && w.of.err == nil && (w.readable.newest != h.proposed || w.oldest < h.compacting) {
		w.phase = largeWaiting
	}
	switch {
	// A running evaluation owns part of w, so even a canceled write must wait for it to end.
	case w.phase == largeRunning, w.phase == largeEvaluated && s.paused():
	case w.of.state == forgotten:
		s.large = nil
	case w.phase == largeWaiting && h.applied < h.proposed:
		l.partition.sink.ApplyNow(l.partition)
	case w.phase == largeWaiting:
		w.phase = largeRunning
		w.readable = s.readable()
		w.leasedKeys = l.leases.span()
		l.partition.sink.Read(&view.Task{
			Request:   w.of.ticket.ID,
			Partition: l.partition.id,
			Term:      l.term,
			Look:      w,
			Owner:     w,
		})
	case w.phase == largeEvaluated:
		s.decideLarge(w)
	}
	if w.phase >= largeProposed {
		s.moveKeys(w)
	}
	// Expire leases and admit waiting requests now, so that consecutive large writes cannot starve
	// them.
	if s.large == nil {
		l.leases.tick()
		l.unpark()
	}
	return s.large == nil || w.phase >= largeProposed
}

func (s *sequencer) decideLarge(w *largeWrite) {
	l, x := s.leader, w.of
	s.large = nil
	refused := s.refuse(x)
	if refused {
		return
	}
	err := w.err
	for _, q := range slices.Backward(w.leased) { // iterate backward, so that the first put's error wins
		if refused := l.leases.validatePut(x.scope, q); refused != nil {
			err = refused
		}
	}
	x.entry.oldest = w.oldest
	x.entry.large = w
	x.entry.unlisted = boundingSpan(w.written)
	proposed := s.conclude(x, w.result, err, w.encoded.Versions() > 0)
	if proposed {
		s.large = w
		w.phase = largeProposed
		w.result = kv.TransactionResult{}
	}
}

// moveKeys updates the leader's in-memory leases for the keys that a large write attached or
// detached, a bounded number per event-loop iteration. It finishes the large write once none remain
// and its entry is applied. Progress is guaranteed, because the partition receives ticks as long as
// it has leases.
func (s *sequencer) moveKeys(w *largeWrite) {
	n := min(len(w.moves), 4*s.leader.partition.opts.RangeKeysMax)
	now := s.leader.partition.sink.Now()
	// The time is constant within an event, so this skips the further calls for the same one.
	if w.moved == now {
		n = 0
	}
	w.moved = now
	for _, m := range w.moves[:n] {
		c := change{
			KeyValue: kv.KeyValue{Key: m.key, Lease: m.to},
			previous: previous{value: &kv.KeyValue{Lease: m.from}},
		}
		s.leader.leases.changed(nil, &c) // the entry already contains the lease rows
	}
	w.moves = w.moves[n:]
	if len(w.moves) == 0 && w.phase == largeApplied {
		s.large = nil
	}
}

// span returns a span that covers all keys with a lease, or nil if there are none.
func (s *leases) span() *kv.Span {
	var all lease
	s.byID.Ascend(func(x *lease) bool {
		if len(x.keys) > 0 {
			all.widen(x.first)
			all.widen(x.last)
		}
		return true
	})
	if all.last == "" {
		return nil
	}
	return &kv.Span{Start: kv.Key(all.first), End: kv.Key(all.last).Next()}
}
