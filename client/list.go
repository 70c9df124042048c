package client

import (
	"bytes"
	"context"
	"iter"
	"math/bits"
	"slices"

	"github.com/kvd-db/kvd/internal/codec/keytext"
	"github.com/kvd-db/kvd/kv"
)

// Entry is one element of a listing: a key, or a prefix that stands for all the keys below it.
type Entry struct {
	Pair
	// IsPrefix is set if Key is a prefix, which ends with the delimiter. Value and Version are then
	// zero.
	IsPrefix bool
}

// StartAfter makes List continue after the entry with the given Key, which is the last one of the
// previous page. Other calls reject it, because they take a Range.
func StartAfter(key []byte) ScanOption {
	key = slices.Clone(key)
	return scanOption(func(s *scanSettings) { s.after = key })
}

// List iterates over one level of a key hierarchy, in key order and at a single timestamp. Keys
// that contain delimiter after prefix are combined into one Entry for each distinct part up to and
// including the delimiter, like the directories of a file system. List skips the keys below such an
// entry, so it costs at most about one request for each, however many keys it stands for.
//
// The options Limit, Reverse, KeysOnly, StartAfter and WithBound apply. An error is yielded as the
// last element.
func (c *Client) List(ctx context.Context, prefix, delimiter []byte, opts ...ScanOption) iter.Seq2[Entry, error] {
	prefix = slices.Clone(prefix)
	delimiter = slices.Clone(delimiter)
	opts = slices.Clone(opts)
	return following(ctx, c, opts, func(yield func(Entry, error) bool) {
		settings := scanSettingsOf(opts)
		s, err := c.snapshotFor(ctx, &settings)
		if err != nil {
			yield(Entry{}, typed(err))
			return
		}
		defer s.end()
		s.list(ctx, &listing{prefix: prefix, delimiter: delimiter, settings: settings, yield: yield})
	})
}

// List is like Client.List, at the snapshot's timestamp.
func (s *Snapshot) List(ctx context.Context, prefix, delimiter []byte, opts ...ScanOption) iter.Seq2[Entry, error] {
	prefix = slices.Clone(prefix)
	delimiter = slices.Clone(delimiter)
	opts = slices.Clone(opts)
	return func(yield func(Entry, error) bool) {
		s.list(ctx, &listing{prefix: prefix, delimiter: delimiter, settings: scanSettingsOf(opts), yield: yield})
	}
}

func (s *Snapshot) list(ctx context.Context, l *listing) {
	var failure error
	ctx, call := s.hooks.begin(ctx, CallInfo{Method: "list", Keyspace: s.keyspace}, l.prefix)
	defer call.end(&failure)
	failure = ErrTxDone
	if !s.closed.Load() {
		failure = l.run(ctx, s.merge)
	}
	if failure != nil {
		l.yield(Entry{}, failure)
	}
}

// merge prepares a scan that has no writes to overlay.
func (s *Snapshot) merge(ctx context.Context, r Range, settings *scanSettings) (*merge, error) {
	ks, err := s.view.keyspace(ctx, s.keyspace)
	return &merge{view: s.view, whole: r, settings: settings, ks: ks}, typed(err)
}

// List is like Client.List, and sees the writes that the transaction has made before the call. As
// with Scan, the part of the range that was iterated counts as read. That includes the keys that were
// skipped below a prefix, so a change to one of them is a conflict.
func (t *Tx) List(ctx context.Context, prefix, delimiter []byte, opts ...ScanOption) iter.Seq2[Entry, error] {
	prefix = slices.Clone(prefix)
	delimiter = slices.Clone(delimiter)
	opts = slices.Clone(opts)
	open := t.merger(Prefix(prefix), scanSettings{})
	return func(yield func(Entry, error) bool) {
		var failure error
		info := CallInfo{Method: "list", Keyspace: t.space.name, Within: t.within}
		ctx, call := t.client.hooks.begin(ctx, info, prefix)
		defer call.end(&failure)
		l := listing{prefix: prefix, delimiter: delimiter, settings: scanSettingsOf(opts), yield: yield}
		failure = l.run(ctx, open)
		if failure != nil {
			yield(Entry{}, failure)
		}
	}
}

// A listing reads pages of rows, and starts each page after the last entry. The rows of a page that
// lie below a prefix are wasted, so the next page has only a few rows for each entry that was found.
// Small directories then share a request, and large ones are skipped.
const (
	listRowsPerEntry = 8
	// listRowsPerDirectory is the size up to which reading through a directory is cheaper than a request.
	listRowsPerDirectory = 64
	listRowsMax          = 4096
	listWasteMax         = 64 << 10 // bytes below one prefix after which a page is abandoned
)

// listing is one call of List.
type listing struct {
	prefix, delimiter []byte
	settings          scanSettings
	yield             func(Entry, error) bool

	rest    Range // the keys that no entry has covered yet
	yielded int
	done    bool // no key remains
	stopped bool // by the caller or the limit
}

func (l *listing) run(ctx context.Context, open opener) error {
	after := l.settings.after
	l.rest = Prefix(l.prefix)
	l.settings.after = nil
	switch {
	case len(l.delimiter) == 0:
		return typed(kv.Errorf(kv.Invalid, "the delimiter must not be empty: use Scan to list all keys with a prefix"))
	case len(after) == 0:
	case !bytes.HasPrefix(after, l.prefix):
		return typed(kv.Errorf(kv.Invalid, "a listing of %s cannot start after %s: pass the key of one of its entries",
			keytext.Key(l.prefix), keytext.Key(after)))
	default:
		l.pass(l.entryOf(after))
	}
	if l.done || l.rest.empty() {
		return nil
	}
	m, err := open(ctx, l.rest, &l.settings)
	if err != nil {
		return err
	}
	defer m.close()
	for found, perEntry, lone := 1, listRowsPerEntry, 0; !l.done && !l.rest.empty(); {
		if l.settings.limit > 0 {
			found = min(found, l.settings.limit-l.yielded)
		}
		before, rows := l.yielded, min(found*perEntry, listRowsMax)
		if err := l.page(ctx, m, rows); err != nil || l.stopped {
			return err
		}
		found = l.yielded - before
		if found > 1 { // twice the rows that an entry took, so that the pages grow
			perEntry, lone = max(min(2*rows/found, listRowsPerDirectory), listRowsPerEntry), 0
			continue
		}
		// The page lay in one directory, whose size is unknown. A larger page is tried at doubling intervals.
		lone++
		perEntry = listRowsPerEntry
		if bits.OnesCount(uint(lone)) == 1 {
			perEntry = listRowsPerDirectory
		}
	}
	m.reach(nil)
	return nil
}

// page yields the entries of the next limit rows.
func (l *listing) page(ctx context.Context, m *merge, limit int) error {
	if err := m.seek(ctx, l.rest, limit); err != nil {
		return err
	}
	var copies arena
	for waste := 0; limit > 0 && waste <= listWasteMax && !l.done && !l.stopped; limit-- {
		switch key, value, version, err := m.next(); {
		case err != nil:
			return m.failed(key, err)
		case key == nil:
			l.done = true
		case !l.rest.span().Contains(key):
			waste += len(key) + len(value)
		default:
			open := m.reach(key)
			if !open {
				return ErrTxDone
			}
			name, isPrefix := l.entryOf(key)
			e := Entry{Pair: copies.pair(name, nil, 0), IsPrefix: true}
			waste = len(value)
			if !isPrefix {
				e, waste = Entry{Pair: m.pair(&copies, key, value, version)}, 0
			}
			l.pass(name, isPrefix)
			l.yielded++
			l.stopped = !l.yield(e, nil) || l.yielded == l.settings.limit
		}
	}
	return nil
}

// entryOf returns the Key of the entry that covers key.
func (l *listing) entryOf(key []byte) (name []byte, isPrefix bool) {
	i := bytes.Index(key[len(l.prefix):], l.delimiter)
	if i < 0 {
		return key, false
	}
	return key[:len(l.prefix)+i+len(l.delimiter)], true
}

// pass removes an entry's keys, and all that precede them in the listing, from l.rest.
func (l *listing) pass(name []byte, isPrefix bool) {
	switch {
	case l.settings.reverse:
		l.rest.End = slices.Clone(name)
	case isPrefix:
		l.rest.Start = kv.PrefixEnd(name)
		l.done = l.rest.Start == nil // the prefix consists of 0xff bytes, so no key follows
	default:
		l.rest.Start = kv.Key(name).Next()
	}
}
