package client

import (
	"bytes"
	"context"
	"iter"
	"math"
	"slices"

	"github.com/kvd-db/kvd/internal/spans"
	"github.com/kvd-db/kvd/kv"
)

// Scan iterates over a range in key order, across all partitions. It sees the writes that the
// transaction has made before the call, and no later ones, so the loop body may write. An error is
// yielded as the last element. Only the part of the range that was actually iterated counts as read:
// with a limit or an early break, that part ends at the last pair returned. The same holds for a scan
// that is still open at the commit, which then yields ErrTxDone in place of its next pair.
func (t *Tx) Scan(ctx context.Context, r Range, opts ...ScanOption) iter.Seq2[Pair, error] {
	r, opts = r.clone(), slices.Clone(opts)
	open := t.merger(r, scanSettingsOf(opts))
	return func(yield func(Pair, error) bool) {
		var failure error
		info := CallInfo{Method: "scan", Keyspace: t.space.name, Within: t.within}
		ctx, call := t.client.hooks.begin(ctx, info, r.Start)
		defer call.end(&failure)
		s := scanSettingsOf(opts)
		s.borrow = true
		m, err := open(ctx, r, &s)
		if err == nil {
			err = m.seek(ctx, r, s.limit)
		}
		if err != nil {
			failure = err
			yield(Pair{}, failure)
			return
		}
		defer m.close()
		var copies arena
		for n := 0; s.limit == 0 || n < s.limit; n++ {
			key, value, version, bad := m.next()
			switch {
			case bad != nil:
				failure = m.failed(key, bad)
				yield(Pair{}, failure)
				return
			case key == nil:
				m.reach(nil)
				return
			}
			if !m.reach(key) {
				failure = ErrTxDone
				yield(Pair{}, failure)
				return
			}
			if !yield(m.pair(&copies, key, value, version), nil) {
				return
			}
		}
	}
}

// merge is an open scan that overlays the transaction's writes on the stored rows.
type merge struct {
	t        *Tx // nil in a snapshot
	view     *view
	whole    Range
	settings *scanSettings
	ks       kv.Keyspace
	store    *rows
	writes   []*buffered // remaining writes, in scan order
	cleared  []kv.Span
	used     bool // the stored row in store.next has been consumed

	// The attempt's mu guards the following fields.
	last     []byte // last key returned, or nil
	finished bool   // the whole range was iterated
}

// opener prepares a scan of a range.
type opener func(context.Context, Range, *scanSettings) (*merge, error)

// merger returns an opener for the parts of a range, whose scans see the writes made so far.
// If planned has a limit, they must keep to it and to its direction.
func (t *Tx) merger(whole Range, planned scanSettings) opener {
	t.mu.Lock()
	defer t.mu.Unlock()
	var writes []*buffered
	var cleared []kv.Span
	if !t.done { // the commit uses the overlay without the mutex
		writes = t.space.writes.reachable(whole, planned.limit, planned.reverse)
		cleared = t.space.writes.clearedIn(whole)
	}
	return func(ctx context.Context, r Range, s *scanSettings) (*merge, error) {
		t.mu.Lock()
		done := t.done
		t.mu.Unlock()
		if done {
			return nil, ErrTxDone
		}
		m := &merge{t: t, view: t.view, whole: r, settings: s, writes: writes, cleared: cleared}
		if s.reverse {
			m.writes = slices.Clone(writes)
			slices.Reverse(m.writes)
		}
		var err *kv.Error
		if m.ks, err = t.view.keyspace(ctx, t.space.name); err != nil {
			return nil, t.failed(err)
		}
		return m, nil
	}
}

// seek starts to read rest, which must follow all pairs returned so far. If limit is not 0, the caller
// may take only that many pairs before it seeks again.
func (m *merge) seek(ctx context.Context, rest Range, limit int) error {
	q, err := queryOf(m.ks, rest, m.settings)
	if err != nil {
		return typed(err)
	}
	m.store.close()
	q.Limit = limit
	m.used = false
	for len(m.writes) > 0 && !rest.span().Contains(m.writes[0].key) {
		m.writes = m.writes[1:]
	}
	// Fetch extra rows, because each buffered write can hide one stored row and a deleted range can
	// hide any number.
	switch {
	case spans.Overlap(m.cleared, rest.span()):
		q.Limit = 0
	case q.Limit > 0:
		q.Limit += min(len(m.writes), math.MaxInt-q.Limit)
	}
	if m.store, err = m.view.scan(ctx, q); err != nil {
		return m.failed(nil, err)
	}
	return nil
}

// failed converts an error of the scan. key is set if an addition failed, which reveals the stored value.
func (m *merge) failed(key []byte, err *kv.Error) error {
	if m.t == nil {
		return typed(err)
	}
	if key != nil {
		m.reach(key)
	}
	return m.t.failed(err)
}

// reach extends the part of the range that counts as read up to key, or to the whole range if key is
// nil. It returns false if the attempt has ended, so that the key can no longer be validated.
func (m *merge) reach(key []byte) bool {
	t := m.t
	if t == nil {
		return true
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.done || t.peeks {
		return !t.done
	}
	if m.last == nil {
		t.scans = append(t.scans, m)
	}
	m.last = append(m.last[:0], key...)
	m.finished = key == nil
	return true
}

// note adds the iterated range to the read set. The attempt's mu must be held.
func (m *merge) note() {
	read := m.whole
	switch {
	case m.finished:
	case m.settings.reverse:
		read.Start = m.last
	default:
		read.End = kv.Key(m.last).Next()
	}
	m.t.space.reads.noteSpan(read)
}

// close ends the scan.
func (m *merge) close() {
	m.store.close()
	t := m.t
	if t == nil {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if i := slices.Index(t.scans, m); i >= 0 {
		t.scans = slices.Delete(t.scans, i, i+1)
		m.note()
	}
}

// next returns the next pair, or a nil key at the end. The key and value alias a message buffer or
// a buffered write.
func (m *merge) next() (key, value []byte, version Timestamp, err *kv.Error) {
	for {
		if m.used {
			m.used = false
			if err = m.store.advance(); err != nil {
				return nil, nil, 0, err
			}
		}
		var row []byte
		if m.store.more {
			row = m.ks.UserKey(m.store.next.Key)
		}
		if row == nil && len(m.writes) == 0 {
			return nil, nil, 0, nil
		}
		order := m.compare(row)
		m.used = order >= 0
		if order > 0 {
			if spans.Contain(m.cleared, row) {
				continue
			}
			return row, m.store.next.Value, m.store.next.Version, nil
		}
		w := m.writes[0]
		m.writes = m.writes[1:]
		value, there, err := m.over(w, order == 0)
		if there || err != nil {
			return w.key, value, Buffered, err
		}
	}
}

// pair copies the last result of next.
func (m *merge) pair(copies *arena, key, value []byte, version Timestamp) Pair {
	p := copies.pair(key, value, version)
	if version != Buffered {
		p.Expires = expiresOf(&m.store.next)
	}
	return p
}

// over returns the value that results from a write. same tells whether the store's next row has the
// same key.
func (m *merge) over(w *buffered, same bool) (value []byte, there bool, err *kv.Error) {
	if w.kind == kv.WritePut && kv.Key(w.key).IsPlaceholder() {
		return nil, false, kv.Errorf(kv.Invalid,
			"the scan has reached the transaction's own append, whose key is unknown until the commit").
			WithRemedy("; scan before the append")
	}
	if m.settings.keysOnly {
		return nil, w.kind != kv.WriteDelete, nil
	}
	var base []byte
	if same {
		base = m.store.next.Value
	}
	return w.over(base, same)
}

// compare returns > 0 if the stored row comes next, < 0 if the next write does, and 0 if both have
// the same key.
func (m *merge) compare(row []byte) int {
	switch {
	case row == nil:
		return -1
	case len(m.writes) == 0:
		return 1
	}
	c := bytes.Compare(m.writes[0].key, row)
	if m.settings.reverse {
		return -c
	}
	return c
}
