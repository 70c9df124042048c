package mvcc

import (
	"errors"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kvd-db/kvd/internal/invariant"
	"github.com/kvd-db/kvd/kv"
)

// pendingRows buffers a batch's changes to locks, transaction records or unversioned rows. Puts are
// deferred until Commit, so a lock or record that is put and deleted within one batch is never
// written (rule S12). This requires that a put never overwrites an entry in the store, which holds
// because transaction IDs are unique and a leader knows its locks.
//
// pendingRows also lets TakeLock read the batch's own writes without the cost of an indexed Pebble
// batch. Unversioned rows may overwrite stored ones, so their deletions are always written. Of
// several puts of such a row, only the last is written.
type pendingRows struct {
	at    map[string]*pendingRow // by engine key
	put   []*pendingRow          // in put order, with duplicates, so that all replicas write the same batch
	spans []kv.Span              // spans that the batch has deleted; entries in the map at take precedence
	bytes int                    // size of deferred puts, including puts that were deleted again
}

// pendingRow is the state of one entry after the batch's changes so far.
type pendingRow struct {
	ek        []byte
	stored    []byte // nil if deleted
	unwritten bool   // not yet written to the Pebble batch
}

// row returns the pendingRow for ek, creating it if necessary.
func (p *pendingRows) row(ek []byte) *pendingRow {
	r := p.at[string(ek)]
	if r == nil {
		if p.at == nil {
			p.at = map[string]*pendingRow{}
		}
		r = &pendingRow{ek: ek}
		p.at[string(ek)] = r
	}
	return r
}

// set defers a put until the batch is committed.
func (p *pendingRows) set(ek, stored []byte) {
	r := p.row(ek)
	r.stored = stored
	r.unwritten = true
	p.put = append(p.put, r)
	p.bytes += len(ek) + len(stored)
}

// remove marks an entry as deleted. It reports whether the entry was never written, in which case
// no deletion needs to be written either.
func (p *pendingRows) remove(ek []byte) (never bool) {
	r := p.row(ek)
	never = r.unwritten
	r.stored = nil
	r.unwritten = false
	return never
}

// write calls set once for each deferred put that was not deleted again.
func (p *pendingRows) write(set func(ek, stored []byte) error) error {
	for _, r := range p.put {
		if !r.unwritten {
			continue
		}
		if err := set(r.ek, r.stored); err != nil {
			return err
		}
		r.unwritten = false
	}
	p.put = nil
	p.bytes = 0
	return nil
}

// dropSpan marks all entries in s as deleted. split extracts the full key from an engine key.
func (p *pendingRows) dropSpan(s kv.Span, split func(ek []byte) (kv.Key, error)) {
	for ek, r := range p.at { // iteration order does not matter
		if k, err := split(r.ek); err == nil && s.Contains(k) {
			r.unwritten = false
			delete(p.at, ek)
		}
	}
	p.spans = append(p.spans, s)
}

// get returns the batch's value for the engine key ek, whose full key is k. known is false if the
// batch has not changed the entry.
func (p *pendingRows) get(ek []byte, k kv.Key) (stored []byte, known bool) {
	if r := p.at[string(ek)]; r != nil {
		return r.stored, true
	}
	return nil, p.dropped(k)
}

// dropped reports whether k is in a span that the batch has deleted.
func (p *pendingRows) dropped(k kv.Key) bool {
	return slices.ContainsFunc(p.spans, func(s kv.Span) bool { return s.Contains(k) })
}

// checkNew asserts, in builds with the tag "invariants", that a put does not overwrite an entry in
// the store, unless the batch has deleted that entry. The batch may overwrite its own put: a
// transaction's locks on a key and on a span that starts at that key share one entry.
func (b *Batch) checkNew(p *pendingRows, ek []byte, k kv.Key) error {
	if !invariant.Expensive {
		return nil
	}
	if _, known := p.get(ek, k); known {
		return nil
	}
	_, closer, err := b.e.db.Get(ek)
	if errors.Is(err, pebble.ErrNotFound) {
		return nil
	}
	if err != nil {
		return wrapError("looking up a row", err)
	}
	_ = closer.Close() // Close only releases memory
	invariant.Check(false, "put of row %x would overwrite an existing row", ek)
	return nil
}
