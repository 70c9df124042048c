package revision

import (
	"slices"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
	"github.com/kvd-db/kvd/partition/command"
	"github.com/kvd-db/kvd/partition/view"
)

// largeWrite is a transaction that needs more rows than a gather holds (rule R5a). It is evaluated
// and encoded off the event loop, on an engine that shows all earlier revisions, while no other
// revision is given away. Its changes never enter the history.
//
// The fields below moved belong to Execute until the result is back.
type largeWrite struct {
	of    *transaction
	phase largePhase
	moved kv.Instant // when moveKeys last ran

	leasedKeys *kv.Span // contains all keys that have a lease; nil: none has

	readable readable // its newest revision is the state that is evaluated
	result   kv.TransactionResult
	err      *kv.Error
	oldest   kv.Revision // the oldest revision that was read
	encoded  *command.ReviseBuilder
	written  []kv.Span         // cover all changes
	leased   []*kv.RevisionPut // their leases are checked on the event loop
	moves    []leaseMove       // not yet made in the leader's leases
}

type largePhase uint8

const (
	largeWaiting   largePhase = iota // for earlier revisions to be applied
	largeRunning                     // off the event loop
	largeEvaluated                   // to be decided
	largeProposed
	largeApplied
)

// leaseMove is a key that leaves a lease, joins one, or both.
type leaseMove struct {
	key      kv.Key
	from, to kv.LeaseID
}

// writtenSpansMax bounds the spans that each request is compared with.
const writtenSpansMax = 128

// Length implements view.Look.
func (w *largeWrite) Length() view.Length { return view.Long }

// ExecuteAtHand implements view.Look.
func (w *largeWrite) ExecuteAtHand(*view.Task, mvcc.Newest) (*view.Result, bool) { return nil, false }

// Execute implements view.Look.
func (w *largeWrite) Execute(t *view.Task, r *mvcc.Reader) *view.Result {
	if _, ok := r.GCThreshold(t.Partition); !ok {
		return view.Failed(replicaRemoved(t.Partition))
	}
	w.encoded, w.leased, w.moves = &command.ReviseBuilder{}, nil, nil
	at := w.readable.newest
	e := evaluation{direct: &direct{reader: r, at: at, out: w}, readable: w.readable, oldest: at, revision: at + 1}
	w.result, w.err = e.transaction(w.of.t)
	w.oldest, w.written = e.oldest, e.direct.erased
	for i := range e.changes {
		w.written = append(w.written, kv.Keys{Key: e.changes[i].Key}.Span())
	}
	if len(w.written) > writtenSpansMax {
		w.written = []kv.Span{kv.Keyspace{ID: w.written[0].Start.Keyspace()}.Span()}
	}
	if w.err != nil && w.err.Kind == kv.Corruption { // the node must see it
		return view.Failed(w.err)
	}
	return &view.Result{}
}

// add encodes a change, and returns the length of the entry so far.
func (w *largeWrite) add(c *change) int {
	w.encoded.AddVersion(version(c))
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

// read takes the end of Execute.
func (w *largeWrite) read(r *view.Result) {
	if w.phase = largeEvaluated; r.Err != nil {
		w.of.err = r.Err
	}
}

// hides reports whether keys may have changes that are not in the history, and that the engine or
// the leases do not show yet. w may be nil.
func (w *largeWrite) hides(k kv.Keys) bool {
	return w != nil && w.phase >= largeProposed && slices.ContainsFunc(w.written, k.Span().Overlaps)
}

// holdsBack reports whether a request must wait until the large write has ended, because it would
// take a revision or see the keys of a lease. w may be nil.
func (w *largeWrite) holdsBack(q *kv.Revised) bool {
	return w != nil && q.Lease != nil && (q.Lease.Revoke != 0 || q.Lease.Look != nil && q.Lease.Look.Keys)
}

// advanceLarge takes the next step of the large write, if there is one. It reports whether the
// transactions behind it may be decided.
func (s *sequencer) advanceLarge() bool {
	w, l, h := s.large, s.leader, &s.leader.history
	if w == nil {
		return true
	}
	// A jump or a compaction has overtaken the evaluation.
	if w.phase == largeEvaluated && w.of.err == nil && (w.readable.newest != h.proposed || w.oldest < h.compacting) {
		w.phase = largeWaiting
	}
	switch {
	case w.phase == largeRunning, w.phase == largeEvaluated && s.paused():
	case w.of.state == forgotten:
		s.large = nil
	case w.phase == largeWaiting && h.applied < h.proposed:
		l.partition.sink.Hasten(l.partition)
	case w.phase == largeWaiting:
		w.phase, w.readable, w.leasedKeys = largeRunning, s.readable(), l.leases.span()
		l.partition.sink.Read(&view.Task{Request: w.of.ticket.ID, Partition: l.partition.id, Term: l.term, Look: w, Owner: w})
	case w.phase == largeEvaluated:
		s.decideLarge(w)
	}
	if w.phase >= largeProposed {
		s.moveKeys(w)
	}
	if s.large == nil { // before the next one begins, so that a series of them starves nothing
		l.leases.tick()
		l.unpark()
	}
	return s.large == nil || w.phase >= largeProposed
}

func (s *sequencer) decideLarge(w *largeWrite) {
	l, x := s.leader, w.of
	s.large = nil
	if s.refuse(x) {
		return
	}
	err := w.err
	for _, q := range slices.Backward(w.leased) { // the earliest error counts
		if refused := l.leases.validatePut(x.scope, q); refused != nil {
			err = refused
		}
	}
	e := &entry{oldest: w.oldest, large: w, unlisted: boundingSpan(w.written)}
	if s.conclude(x, e, w.result, err, w.encoded.Versions() > 0) {
		s.large, w.phase, w.result = w, largeProposed, kv.TransactionResult{}
	}
}

// moveKeys brings the leases up to date in steps, and ends the large write once it is also applied.
// Each turn of the event loop takes one step, and there are ticks as long as there are leases.
func (s *sequencer) moveKeys(w *largeWrite) {
	n := min(len(w.moves), 4*s.leader.partition.opts.RangeKeysMax)
	now := s.leader.partition.sink.Now()
	if w.moved == now {
		n = 0
	}
	w.moved = now
	for _, m := range w.moves[:n] {
		c := change{KeyValue: kv.KeyValue{Key: m.key, Lease: m.to}, previous: previous{value: &kv.KeyValue{Lease: m.from}}}
		s.leader.leases.changed(nil, &c) // the entry has the rows already
	}
	if w.moves = w.moves[n:]; len(w.moves) == 0 && w.phase == largeApplied {
		s.large = nil
	}
}

// span contains all keys that have a lease; nil: none has.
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
