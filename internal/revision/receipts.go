package revision

import (
	"encoding/binary"
	"maps"
	"slices"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/partition/command"
)

// receipts makes writes exactly-once (rules R21 to R23 and R27). It determines which write IDs may
// still be executed, and keeps a receipt for the newest executed write of each sender slot. Its
// state includes entries that are proposed but not yet committed.
//
// Invariant: the sequence numbers of a slot's receipts increase. A receipt with a lower sequence
// number than an ID therefore proves that the ID was not executed.
type receipts struct {
	leader  *leader
	writers map[kv.NodeID]*writer // nil until the term's initial state is loaded
	swept   kv.Instant
}

// writer is the state of one node that sends write IDs.
type writer struct {
	slots     map[uint16]*slot
	discarded uint64     // the receipts up to this sequence number were deleted
	closed    uint64     // no slot may execute sequence numbers up to this one
	used      kv.Instant // time of the node's latest write or query
}

type slot struct {
	receipt receipt
	closed  uint64  // sequence numbers up to this one can no longer be executed
	room    [8]byte // holds most outlines
}

// receipt holds the parts of a response that cannot be derived from the request and the stored
// versions.
type receipt struct {
	seq      uint64 // 0 if there is no receipt
	revision kv.Revision
	lease    kv.LeaseID // the granted lease, if any
	// outline is a transaction's whole response, if that is short and contains no keys. Otherwise
	// oldest is set instead.
	outline []byte
	oldest  kv.Revision // the oldest revision needed to rebuild the response
}

// begin installs the receipts loaded from the engine. When the state is reloaded after an import,
// the in-memory receipts are kept instead, because they also record the IDs that this term has
// promised never to execute.
func (s *receipts) begin(stored map[kv.NodeID]*writer) {
	if s.writers != nil {
		return
	}
	p, h := s.leader.partition, &s.leader.history
	s.writers = stored
	s.swept = p.sink.Now()
	for _, w := range stored { // the order does not matter
		w.used = s.swept
		// Pin what a stored receipt needs to rebuild its response, unless it has an outline
		// instead, an earlier term on this node has pinned it already, or the versions may be
		// collected.
		for _, x := range w.slots {
			if r := &x.receipt; r.oldest != 0 && r.revision > p.pins.covered && kv.Timestamp(r.oldest) >= h.threshold {
				p.pin(r.oldest)
			}
		}
	}
	p.pins.covered = h.committed
}

func writerOf(all map[kv.NodeID]*writer, n kv.NodeID) *writer {
	w := all[n]
	if w == nil {
		w = &writer{slots: map[uint16]*slot{}}
		all[n] = w
	}
	return w
}

func (w *writer) slot(i uint16) *slot {
	x := w.slots[i]
	if x == nil {
		x = &slot{}
		w.slots[i] = x
	}
	return x
}

func (s *receipts) use(id kv.WriteID) (*writer, *slot) {
	w := writerOf(s.writers, id.Node)
	w.used = s.leader.partition.sink.Now()
	return w, w.slot(id.Slot)
}

// validate returns an error if the write must not be executed. It must be called when the write is
// evaluated, not on arrival, because an outcome query can forbid the ID while the write waits for
// the engine.
func (s *receipts) validate(id kv.WriteID) *kv.Error {
	if id.Seq == 0 {
		return nil
	}
	// closeID records its promise only in memory, where the next leader does not find it. The
	// promise holds anyway, because no later term executes the ID (rules R22 and R23).
	if id.Term != s.leader.term {
		return s.leader.otherTerm(id)
	}
	w, x := s.use(id)
	if closed := max(w.closed, x.closed); id.Seq <= closed {
		e := notExecuted(id)
		e.Got = int64(closed) // lets a sender whose clock went back choose higher sequence numbers
		return e
	}
	return nil
}

// record adds the receipt of a write to its entry, so that both are committed or neither is.
func (s *receipts) record(e *entry) {
	if e.id.Seq == 0 {
		return
	}
	_, x := s.use(e.id)
	x.closed = e.id.Seq
	x.receipt = receipt{seq: e.id.Seq, revision: s.leader.history.proposed}
	switch a := e.answer; {
	case len(a.Leases) > 0:
		x.receipt.lease = a.Leases[0].ID
	case e.oldest != 0:
		var ok bool
		x.receipt.outline, ok = appendOutline(x.room[:0], a.Succeeded, a.Results)
		if !ok {
			x.receipt.oldest = e.oldest
			s.leader.partition.pin(e.oldest)
		}
	}
	e.rows = append(e.rows, receiptRow(e.room.receipt[:0], s.leader.desc.Keyspace, e.id.Node, e.id.Slot, x.receipt))
}

// closeID prevents any future execution of a write ID, and returns its receipt. If there is no
// receipt, the error says whether the write was not executed or its outcome is unknown.
//
// The ID must be closed even though no receipt exists, because the write may only be delayed. The
// sender retries under a new ID as soon as it learns "not executed", and the original would then
// take effect a second time.
func (s *receipts) closeID(id kv.WriteID) (receipt, *kv.Error) {
	if id.Term > s.leader.term { // a later leader may execute it
		return receipt{}, s.leader.otherTerm(id)
	}
	w, x := s.use(id)
	x.closed = max(x.closed, id.Seq)
	switch {
	case x.receipt.seq == id.Seq:
		return x.receipt, nil
	case x.receipt.seq > id.Seq, w.discarded >= id.Seq:
		return receipt{}, outcomeUnknown("its receipt was deleted")
	}
	return receipt{}, notExecuted(id)
}

// sweep deletes the receipts of nodes that have sent nothing for Options.ReceiptWindow. Otherwise
// the receipts of removed nodes would be kept forever.
func (s *receipts) sweep() {
	p := s.leader.partition
	before := p.sink.Now().Add(-p.opts.ReceiptWindow)
	if s.swept > before {
		return
	}
	s.swept = p.sink.Now()
	for _, n := range slices.Sorted(maps.Keys(s.writers)) {
		if w := s.writers[n]; w.used <= before {
			s.discard(n, w)
		}
	}
}

// discard replaces the receipts of a node with a single row that holds their highest sequence
// number.
//
// Without that row, a missing receipt would prove that a write was not executed, and a late query
// would make its sender repeat it (rule R27).
func (s *receipts) discard(n kv.NodeID, w *writer) {
	keyspace := s.leader.desc.Keyspace
	var rows []command.Row
	for _, i := range slices.Sorted(maps.Keys(w.slots)) {
		x := w.slots[i]
		w.closed = max(w.closed, x.closed)
		w.discarded = max(w.discarded, x.receipt.seq)
		if x.receipt.seq != 0 {
			rows = append(rows, command.Row{Key: appendSlotKey(nil, keyspace, n, i)})
		}
	}
	w.slots = map[uint16]*slot{}
	if len(rows) > 0 {
		rows = append(rows, command.Row{
			Key:   discardedRow(keyspace, n),
			Value: binary.BigEndian.AppendUint64(nil, w.discarded),
		})
		s.leader.sequencer.propose(&entry{leader: s.leader, rows: rows})
	}
}

func (l *leader) otherTerm(id kv.WriteID) *kv.Error {
	e := kv.Errorf(kv.StaleTerm, "the write is for term %d, but this node leads partition %d in term %d",
		id.Term, l.partition.id, l.term)
	e.Partition = l.partition.id
	e.Term = l.term
	return e
}

func notExecuted(id kv.WriteID) *kv.Error {
	return kv.Errorf(kv.Aborted, "write %d of node %d was refused", id.Seq, id.Node).
		WithRemedy("; it was not executed and never will be: retry it with a new ID")
}

func outcomeUnknown(why string) *kv.Error {
	return kv.Errorf(kv.Expired,
		"the outcome of the write is no longer known because %s; read the keys to determine it", why)
}
