package view

import (
	"bytes"
	"slices"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
)

// scanPage builds one page of a scan by merging the engine's versions with the values of committed
// locks.
type scanPage struct {
	args   mvcc.ScanArgs
	rows   []kv.Row
	resume kv.Key
	count  int64
	keys   int // number of keys that the page can still take
	bytes  int
}

// committedLock is a committed transaction's lock that counts as the newest version of its key.
type committedLock struct {
	key     kv.Key
	version mvcc.Version
}

// read fills the page by scanning the ranges between the keys that have committed locks.
func (p *scanPage) read(r *mvcc.Reader, t *Task) error {
	p.args.After = t.Scan.After
	if p.args.After != 0 {
		// Older tombstones may have been garbage-collected.
		if err := t.checkRetained(r, p.args.After); err != nil {
			return err
		}
	}
	locks, err := t.committedLocks(r)
	if err != nil {
		return err
	}
	p.keys = limit(p.args.Keys, kv.ScanPageKeysMax)
	p.bytes = limit(p.args.Bytes, kv.ScanPageBytesMax)
	left := p.args.Span
	for i := range locks {
		k := &locks[i]
		piece := kv.Span{Start: left.Start, End: k.key}
		if p.args.Reverse {
			piece = kv.Span{Start: k.key.Next(), End: left.End}
		}
		if done, err := p.piece(r, piece); done || err != nil {
			return err
		}
		if p.full() {
			// Resume at the first key that is not in the page or, in a reverse scan, just above it.
			p.resume = k.key
			if p.args.Reverse {
				p.resume = k.key.Next()
			}
			return nil
		}
		p.add(k)
		if p.args.Reverse {
			left.End = k.key
		} else {
			left.Start = k.key.Next()
		}
	}
	_, err = p.piece(r, left)
	return err
}

func limit(requested, most int) int {
	if requested <= 0 || requested > most {
		return most
	}
	return requested
}

func (p *scanPage) full() bool { return p.keys <= 0 || p.bytes <= 0 }

// piece adds the engine's rows in a span to the page. It reports whether the page ends inside the
// span.
func (p *scanPage) piece(r *mvcc.Reader, s kv.Span) (done bool, err error) {
	if s.IsEmpty() {
		return false, nil
	}
	if p.full() { // the engine would take an exhausted limit for no limit
		p.resume = s.Start
		if p.args.Reverse {
			p.resume = s.End
		}
		return true, nil
	}
	args := p.args
	args.Span = s
	args.Keys = p.keys
	args.Bytes = p.bytes
	rows, resume, count, err := r.Scan(args)
	if err != nil {
		return false, err
	}
	for i := range rows {
		p.bytes -= len(rows[i].Key) + len(rows[i].Value)
	}
	p.keys -= max(len(rows), int(count))
	p.count += count
	p.resume = resume
	if p.rows == nil {
		p.rows = rows
	} else {
		p.rows = append(p.rows, rows...)
	}
	return resume != nil, nil
}

func (p *scanPage) add(k *committedLock) {
	*p.args.Newest = max(*p.args.Newest, k.version.Timestamp)
	if k.version.Timestamp <= p.args.After || k.version.Tombstone && p.args.After == 0 {
		return
	}
	p.keys--
	p.count++
	if p.args.Size != nil {
		*p.args.Size += int64(len(k.key) + len(k.version.Value))
	}
	if p.args.CountOnly {
		return
	}
	row := k.version.Row(k.key, p.args.Lifetimes)
	if k.version.Tombstone {
		row.Version = 0
	}
	if k.version.Tombstone || p.args.KeysOnly {
		row.Value = nil
	}
	p.bytes -= len(row.Key) + len(row.Value)
	p.rows = append(p.rows, row)
}

// committedLocks returns the locks of committed transactions (t.Candidates) whose values supersede
// the engine's versions, in scan order.
func (t *Task) committedLocks(r *mvcc.Reader) (locks []committedLock, err error) {
	for i := range t.Candidates {
		key := t.Candidates[i].Key
		if i > 0 && bytes.Equal(key, t.Candidates[i-1].Key) {
			continue
		}
		found, ok, err := r.Get(key, t.At)
		if err != nil {
			return nil, err
		}
		v, err := t.candidate(r, key, found, ok)
		if err != nil {
			return nil, err
		}
		if v != nil {
			locks = append(locks, committedLock{key, *v})
		}
	}
	slices.SortFunc(locks, func(a, b committedLock) int {
		if t.Scan.Reverse {
			a, b = b, a
		}
		return bytes.Compare(a.key, b.key)
	})
	return locks, nil
}
