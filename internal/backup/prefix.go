package backup

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"sync/atomic"

	"github.com/kvd-db/kvd/internal/literal"
	"github.com/kvd-db/kvd/internal/router"
	"github.com/kvd-db/kvd/kv"
)

// A restore of a prefix shares its keyspace with other data and their clients. It therefore changes no
// setting or user, and never advises to drop the keyspace (rule N16).

// partial reports whether a restore is limited to a prefix.
func (r *run) partial() bool { return len(r.Prefix.Start) > 0 }

// prefixID tells the journals and commands of different prefixes apart. It is empty without a prefix.
func (r *run) prefixID() string {
	if !r.partial() {
		return ""
	}
	return fmt.Sprintf("%x-%x", []byte(r.Prefix.Start), []byte(r.Prefix.End))
}

// howToAbandon returns the advice for giving up the incomplete restore that has the named journal.
func (r *run) howToAbandon(journal string) string {
	if r.partial() {
		return "drop only the keyspace " + journal + ", which leaves the prefix partly restored"
	}
	return "drop its keyspaces and " + journal
}

// choosePrefix determines the one target of a partial restore. It writes nothing.
func (r *restorer) choosePrefix(ctx context.Context, c *Chain, topology *kv.Topology, as string) error {
	if c.only == "" || r.Users != UsersKept {
		return kv.Errorf(kv.Invalid, "a restore of a prefix takes the keys of one keyspace, and no users")
	}
	saved := c.sources[0].from.top().definition()
	if saved.Scheme == kv.SchemeRevisioned || saved.Own() {
		return kv.Errorf(kv.Invalid, "keyspace %q is revisioned or internal, and can be restored only as a whole", saved.Name).
			WithRemedy(": leave out --prefix")
	}
	name := cmp.Or(as, saved.Name)
	t := &target{Keyspace: named(topology, name), source: c.sources[0], partial: true}
	t.Name = name
	t.existed = t.ID != 0
	saved.ID = 0 // so that the end of the keyspace is as long as an ID, and becomes an open end below
	selected := router.ScanQuery{Keyspace: saved, Start: r.Prefix.Start, End: r.Prefix.End}
	for _, s := range selected.Spans() {
		t.spans = append(t.spans, kv.Span{Start: stripKeyspace(s.Start), End: stripKeyspace(s.End)})
	}
	// A mistyped prefix or time must not pass for a success, or empty the prefix.
	if found, err := t.hasSavedKeys(ctx); err != nil {
		return err
	} else if !found {
		return kv.Errorf(kv.NotFound, "the backup of keyspace %q at %s has no key under the prefix %s",
			saved.Name, timeOf(c.Summary.Timestamp), literal.FormatKey(r.Prefix.Start)).
			WithRemedy("; nothing was written: check the prefix, --keyspace and --at")
	}
	why, err := r.obstacle(ctx, t)
	if err == nil && why != "" {
		return t.obstructed(why)
	}
	r.targets = []*target{t}
	return err
}

// hasSavedKeys reports whether the backup has any key for t, even one that has expired since.
func (t *target) hasSavedKeys(ctx context.Context) (bool, error) {
	for _, s := range t.spans {
		for x, err := range t.from.merged(ctx, s, takeNewer) {
			if err != nil || !x.deleted {
				return err == nil, err
			}
		}
	}
	return false, nil
}

// prefixObstacle is the part of obstacle that looks for keys, for a partial restore.
func (r *restorer) prefixObstacle(ctx context.Context, t *target) (string, error) {
	if r.Replace {
		return "", nil
	}
	for _, s := range t.spans {
		for _, err := range r.rows(ctx, kv.Scan{Span: fullSpan(t.ID, s), Keys: 1, KeysOnly: true}) {
			prefix := literal.FormatKey(r.Prefix.Start)
			return "has keys under the prefix " + prefix + ", which only --replace discards", err
		}
	}
	return "", nil
}

func (t *target) obstructed(why string) error {
	return kv.Errorf(kv.Exists, "keyspace %q %s", t.Name, why).
		WithRemedy("; no key was written; --as NAME restores the prefix into another keyspace")
}

// clearDifferences deletes the keys that Options.Replace must not keep, so that load finds only keys that are
// missing or right. The others stay, so watchers see only what changes.
func (r *restorer) clearDifferences(ctx context.Context, pieces []piece) error {
	if !r.partial() || !r.Replace {
		return nil
	}
	before, err := r.newTimestampIn(ctx, []kv.Keyspace{r.journal.Keyspace}, r.router.Present())
	if err != nil {
		return err
	}
	r.notef("replacing the keys under %s; within the retention, --at %d still reads their present state",
		literal.FormatKey(r.Prefix.Start), uint64(before))
	var deleted atomic.Int64
	err = parallel(ctx, r.Workers, pieces, func(ctx context.Context, p piece) error {
		var err error
		for try := 0; try < loadTries; try++ {
			err = r.deleteDiffering(ctx, p, func(batch []kv.Write) {
				deleted.Add(int64(len(batch)))
				p.span.Start = stripKeyspace(batch[len(batch)-1].Key)
				try = 0
			})
			if kv.KindOf(err) != kv.Expectation {
				return err
			}
		}
		return p.differs(stripKeyspace(kv.AsError(err).Key), "keeps changing")
	})
	r.notef("keys deleted, or deleted to be written again: %d", deleted.Load())
	return err
}

// deleteDiffering deletes the stored keys of a piece that may differ from the backup, and reports each commit.
// Each deletion names its version, so a late duplicate of a commit cannot delete a restored key.
func (r *restorer) deleteDiffering(ctx context.Context, p piece, committed func([]kv.Write)) (err error) {
	var batch []kv.Write
	size := 0
	flush := func() error {
		if len(batch) == 0 {
			return nil
		}
		if err := r.commit(ctx, batch); err != nil {
			return err
		}
		committed(batch)
		batch, size = nil, 0
		return nil
	}
	lifetimes := !r.indexed.Load() // otherwise any stored key may have a TTL that the backup lacks
	unread := join(p.wanted(ctx), r.stored(ctx, p, lifetimes), func(want, got *record) bool {
		if got == nil || lifetimes && isKept(want, got) {
			return true
		}
		batch = append(batch, kv.Write{
			Kind: kv.WriteDelete, Key: kv.MakeKey(p.ID, got.Key),
			Expect: kv.Expect{Kind: kv.ExpectVersion, Version: got.written},
		})
		size += len(got.Key)
		if len(batch) == batchKeys || size >= pageBytes {
			err = flush()
		}
		return err == nil
	})
	if err = cmp.Or(err, unread); err != nil {
		return err
	}
	return flush()
}

// isKept reports whether a stored key is certain to equal its record in the backup, which may be nil.
func isKept(want, got *record) bool {
	return want != nil && !want.deleted && !want.canExpire() && !got.canExpire() && bytes.Equal(want.Value, got.Value)
}
