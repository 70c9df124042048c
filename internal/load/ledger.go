package load

import (
	"bytes"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
)

// violationExamplesMax is how many distinct violations a run keeps. The rest are only counted.
const violationExamplesMax = 10

// Violation kinds.
const (
	violationWrongValue = "wrong value"   // a value that was never written to that key
	violationMissing    = "missing"       // an acknowledged record is gone
	violationStale      = "stale"         // a worker does not see its own acknowledged write
	violationNeverSent  = "never sent"    // a value that its writer has not yet started to write
	violationOrder      = "scan order"    // keys out of order or out of bounds
	violationTooLong    = "scan too long" // more records than the limit
	violationBank       = "bank"          // money was created or lost
)

// violations collects the correctness violations that make a run invalid.
type violations struct {
	count atomic.Int64

	mu       sync.Mutex
	examples []string
}

func (v *violations) add(kind, format string, args ...any) {
	v.count.Add(1)
	v.mu.Lock()
	defer v.mu.Unlock()
	if len(v.examples) == violationExamplesMax {
		return
	}
	if x := kind + ": " + fmt.Sprintf(format, args...); !slices.Contains(v.examples, x) {
		v.examples = append(v.examples, x)
	}
}

// ledger tracks one worker's writes in order to detect stale reads. It is a direct-mapped table,
// which keeps it small and cheap. An evicted record is not checked.
type ledger struct {
	run    uint64
	writer uint32
	begun  *atomic.Uint64 // sequence number of the worker's latest started write
	acked  []ledgerEntry
	// tainted holds the records that have a write of unknown outcome. That write may still take
	// effect, so reading a value older than the last acknowledged write is legal.
	tainted map[uint64]struct{}
}

type ledgerEntry struct {
	recordPlus1 uint64 // 0: empty
	sequence    uint64 // of the latest acknowledged write
}

const (
	ledgerEntries    = 4096
	ledgerTaintedMax = 100_000 // at this size, read-your-writes checks stop
)

func newLedger(run uint64, writer uint32, begun *atomic.Uint64) *ledger {
	return &ledger{
		run: run, writer: writer, begun: begun,
		acked: make([]ledgerEntry, ledgerEntries), tainted: map[uint64]struct{}{},
	}
}

// begin returns the stamp for the next write. The counter advances before the write is sent, so a
// reader on another worker never finds a value above it.
func (l *ledger) begin() Stamp {
	return Stamp{Run: l.run, Writer: l.writer, Sequence: l.begun.Add(1)}
}

// ack records a write that the store has acknowledged.
func (l *ledger) ack(record uint64, s Stamp) {
	l.acked[record%ledgerEntries] = ledgerEntry{recordPlus1: record + 1, sequence: s.Sequence}
}

// taint records a write of unknown outcome, which may take effect at any later time.
func (l *ledger) taint(record uint64) {
	if len(l.tainted) < ledgerTaintedMax {
		l.tainted[record] = struct{}{}
	}
}

// ackedOf returns the sequence number of the latest acknowledged write to a record, or 0 if the
// record is untracked or tainted.
func (l *ledger) ackedOf(record uint64) uint64 {
	e := l.acked[record%ledgerEntries]
	if e.recordPlus1 != record+1 || len(l.tainted) >= ledgerTaintedMax {
		return 0
	}
	if _, ok := l.tainted[record]; ok {
		return 0
	}
	return e.sequence
}

// inspector validates the results of a worker's reads.
type inspector struct {
	run        uint64
	begun      []atomic.Uint64 // by worker
	stale      bool            // the target may serve old values
	violations *violations
	values     Values // of the current operation, or of its latest attempt
}

// value checks that a value is intact and that its write has started. It returns the value's stamp
// and whether the checks passed.
func (in *inspector) value(key, value []byte) (Stamp, bool) {
	in.values.Read.add(len(value))
	s, err := CheckValue(key, value)
	if err != nil {
		in.violations.add(violationWrongValue, "%q: %v", key, err)
		return s, false
	}
	if s.Run == in.run && int(s.Writer) < len(in.begun) && s.Sequence > in.begun[s.Writer].Load() {
		in.violations.add(violationNeverSent, "%q: found write %d of worker %d, which has started only %d writes", key, s.Sequence, s.Writer, in.begun[s.Writer].Load())
		return s, false
	}
	return s, true
}

// own checks that a worker reads its own writes. s is the stamp that it read, and before is the
// result of ackedOf when the read began. Only an older write of the same worker proves a stale
// read, because the order of different workers' writes is unknown.
func (in *inspector) own(l *ledger, key []byte, s Stamp, before uint64) {
	if in.stale || before == 0 || s.Run != l.run || s.Writer != l.writer || s.Sequence >= before {
		return
	}
	in.violations.add(violationStale, "%q: worker %d read its write %d after its write %d was acknowledged", key, l.writer, s.Sequence, before)
}

// scan checks the length, order, bounds and values of a scan result.
func (in *inspector) scan(start, end []byte, limit int, found []Record) {
	if len(found) > limit {
		in.violations.add(violationTooLong, "a scan returned %d records starting at %q, but its limit was %d", len(found), start, limit)
	}
	previous := start
	for i, r := range found {
		c := bytes.Compare(r.Key, previous)
		if c < 0 || c == 0 && i > 0 || end != nil && bytes.Compare(r.Key, end) >= 0 {
			in.violations.add(violationOrder, "%q after %q in a scan of [%q, %q)", r.Key, previous, start, end)
		}
		previous = r.Key
		in.value(r.Key, r.Value)
	}
}
