package backup

import (
	"bytes"
	"cmp"
	"context"
	"iter"
	"slices"

	"github.com/kvd-db/kvd/internal/literal"
	"github.com/kvd-db/kvd/kv"
)

const (
	batchKeys = 2000 // maximum keys per commit
	// loadTries limits consecutive attempts that write nothing because a key appeared concurrently.
	loadTries = 3
)

// piece is a key range of a keyspace being restored, which one worker loads.
type piece struct {
	*target
	span   kv.Span
	loaded *digest // of the keys and values that load has compared
}

// pieces divides a keyspace being restored into key ranges, at the saved partition bounds and at
// the file bounds of the full backup.
func (t *target) pieces() (all []piece) {
	bounds := slices.Clone(t.from.top().Bounds)
	for _, f := range t.from[0].Files {
		if len(f.Start) > 0 {
			bounds = append(bounds, f.Start)
		}
	}
	slices.SortFunc(bounds, bytes.Compare)
	for _, s := range between(slices.CompactFunc(bounds, bytes.Equal)) {
		for _, selected := range t.spans {
			if part := s.Clamp(selected); !part.IsEmpty() {
				all = append(all, piece{t, part, &digest{}})
			}
		}
	}
	return all
}

// load writes the keys of a piece that are missing in the cluster. A key may appear concurrently,
// from a commit whose response was lost or from a killed run. In that case load compares the rest
// of the piece again.
func (r *restorer) load(ctx context.Context, p piece) (err error) {
	defer func() { p.loaded.scratch = nil }() // the digests of all pieces are kept
	for try := 0; try < loadTries; try++ {
		err = r.compare(ctx, p, func(absent []record) error {
			err := r.write(ctx, p.target, absent)
			if err == nil {
				// Everything up to this key has been compared or written, so a retry starts here.
				p.span.Start = absent[len(absent)-1].Key
				try = 0
			}
			return err
		})
		if kv.KindOf(err) != kv.Expectation {
			return err
		}
	}
	return p.differs(stripKeyspace(kv.AsError(err).Key), "keeps appearing and disappearing")
}

// write commits records with their lifetimes. Each key must be absent, so a commit that is sent twice
// fails the second time, and no other client's write is overwritten.
func (r *restorer) write(ctx context.Context, to *target, records []record) (err error) {
	indexed := r.indexed.Load()
	records = to.rehashed(records)
	writes := make([]kv.Write, len(records))
	var size int64
	var start kv.Timestamp
	for i := range records {
		x, w := &records[i], &writes[i]
		*w = kv.Write{Kind: kv.WritePut, Key: kv.MakeKey(to.ID, x.Key), Value: x.Value}
		w.Expect.Kind = kv.ExpectAbsent
		if to.holdsRequests() {
			w.Value = x.requestValue(indexed)
		}
		if x.expires != 0 && start == 0 {
			if start, err = r.start(); err != nil {
				return err
			}
		}
		if x.canExpire() && !indexed {
			w.Life = kv.LifeChange{Mode: kv.LifeSet, Lifetime: x.lifetime(start)}
		}
		size += x.size()
	}
	if !indexed {
		err = r.commit(ctx, writes)
	} else if err = r.commitIndexed(ctx, to.ID, writes, records); err != nil && !r.indexed.Load() {
		return r.write(ctx, to, records)
	}
	if err == nil {
		r.advance(int64(len(records)), size)
	}
	return err
}

// verify reads a piece back. It needs to read the backup again only if the digests differ, as they
// do if keys have expired or load has started over.
func (r *restorer) verify(ctx context.Context, p piece) error {
	missing := func(absent []record) error { return p.differs(absent[0].Key, "is missing") }
	if p.rehashes() {
		return r.compare(ctx, p, missing)
	}
	var stored digest
	var keys, size int64
	if err := forEach(r.stored(ctx, p, false), func(x *record) error {
		keys, size = keys+1, size+x.size()
		return stored.add(x)
	}); err != nil {
		return err
	}
	if stored.sum == p.loaded.sum {
		r.advance(keys, size)
		return nil
	}
	return r.compare(ctx, p, missing)
}

func (t *target) differs(key kv.Key, how string) error {
	remedy := "the keyspace; stop that client, drop the keyspace, and restore again"
	if t.partial {
		remedy = "the prefix; stop that client, and restore again with --replace"
	}
	return kv.Errorf(kv.Exists, "key %s of keyspace %q %s: another client is writing to %s",
		literal.FormatKey(t.UserKey(kv.MakeKey(t.ID, key))), t.Name, how, remedy)
}

// stored returns the keys, values and versions of a piece in the cluster, and optionally their lifetimes.
func (r *restorer) stored(ctx context.Context, p piece, lifetimes bool) iter.Seq2[record, error] {
	return func(yield func(record, error) bool) {
		q := kv.Scan{Span: fullSpan(p.ID, p.span), Lifetimes: lifetimes}
		for row, err := range r.rows(ctx, q) {
			x := record{KeyValue: kv.KeyValue{Value: row.Value}, written: row.Version}
			if err == nil {
				x.Key = stripKeyspace(row.Key)
			}
			if row.Life != nil {
				x.Lease = row.Life.Lease
				x.expires = row.Life.Ends.UnixMillis()
			}
			if !yield(x, err) {
				return
			}
		}
	}
}

// compare reads a piece from both the backup and the cluster. It passes unexpired keys that are
// missing in the cluster to onMissing, in batches. Any other difference is an error.
func (r *restorer) compare(ctx context.Context, p piece, onMissing func([]record) error) (err error) {
	if p.rehashes() {
		return r.compareRehashed(ctx, p, onMissing)
	}
	b := batch{restorer: r, onMissing: onMissing}
	unread := join(p.wanted(ctx), r.stored(ctx, p, false), func(want, got *record) bool {
		switch {
		case got == nil && want.deleted:
		case got != nil && p.holdsRequests(): // a client of any keyspace may have written it, which is final
			if want != nil && !want.deleted {
				err = b.add(ctx, want, true)
			}
		case want == nil || want.deleted:
			err = p.differs(got.Key, "is not in the backup")
		case got != nil && !bytes.Equal(want.Value, got.Value):
			err = p.differs(got.Key, "has a different value than in the backup")
		default:
			_ = p.loaded.add(&record{KeyValue: kv.KeyValue{Key: want.Key, Value: want.Value}}) // it never fails
			err = b.add(ctx, want, got != nil)
		}
		return err == nil
	})
	if err = cmp.Or(err, unread); err != nil {
		return err
	}
	return b.flush(ctx)
}

// batch accumulates the records compared since the last flush.
type batch struct {
	*restorer
	onMissing                    func([]record) error
	absent                       []record
	bytes, foundKeys, foundBytes int64
}

func (b *batch) add(ctx context.Context, x *record, found bool) error {
	b.stamps.note(x) // also if an earlier run has written the key
	if found {
		b.foundKeys++
		b.foundBytes += x.size()
	} else {
		b.absent = append(b.absent, *x)
	}
	b.bytes += x.size()
	if b.bytes < pageBytes && len(b.absent) < batchKeys {
		return nil
	}
	return b.flush(ctx)
}

func (b *batch) flush(ctx context.Context) error {
	b.advance(b.foundKeys, b.foundBytes)
	absent, err := b.dropExpired(ctx, b.absent)
	*b = batch{restorer: b.restorer, onMissing: b.onMissing, absent: b.absent[:0]}
	if err != nil || len(absent) == 0 {
		return err
	}
	return b.onMissing(absent)
}
