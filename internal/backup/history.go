package backup

import (
	"cmp"
	"context"
	"math/rand/v2"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// A revisioned keyspace is saved with its history, which consists of the keys as of its last
// compaction and every later change.

// planHistory returns the plan for a revisioned keyspace, or nil if the keyspace must be skipped.
// exact is its revision at the backup's timestamp, or 0 if that is unknown.
func (t *taker) planHistory(ctx context.Context, k kv.Keyspace, exact kv.Revision) (*history, error) {
	a, err := t.revisioned(ctx, k, &kv.RevisionedRequest{State: &kv.StateQuery{}})
	if err != nil {
		return nil, err
	}
	if a.State.Importing {
		t.notef("skipping keyspace %q: its import has not finished", k.Name)
		return nil, nil
	}
	h := &history{Revision: cmp.Or(exact, a.Revision), Exact: exact != 0}
	if h.Leases, err = t.leaseTTLs(ctx, k); err != nil {
		return nil, err
	}
	if t.At != 0 && !k.Own() {
		h.Until = max(t.At, lateMax+1) - lateMax
	} else if !h.Exact && !k.Own() {
		t.notef("keyspace %q changed too fast to be saved at the backup's timestamp: the backup includes some writes that were made while it began", k.Name)
	}
	return h, nil
}

func (c cluster) leaseTTLs(ctx context.Context, k kv.Keyspace) (map[kv.LeaseID]time.Duration, error) {
	a, err := c.revisioned(ctx, k, &kv.RevisionedRequest{Lease: &kv.LeaseRequest{List: true}})
	if err != nil {
		return nil, err
	}
	ttls := map[kv.LeaseID]time.Duration{}
	for _, l := range a.Leases {
		ttls[l.ID] = l.TTL
	}
	return ttls, nil
}

// copyHistory copies a keyspace's history. It starts over whenever a compaction removes revisions
// that it still needs.
func (t *taker) copyHistory(ctx context.Context, x *task) error {
	h, k := x.History, x.definition()
	// Another attempt can help only if the compaction has moved since the last one.
	for tried := kv.RevisionBelowAll; ; tried = h.Compacted {
		a, err := t.state(ctx, k)
		if err != nil {
			return err
		}
		h.Compacted = a.Compacted
		if h.Compacted > kv.Revision(x.After)+1 {
			x.After = 0 // changes since the base were compacted; save everything
		}
		// kvd compacts its own lease keyspace automatically. Save it at its current revision
		// instead of failing, because newer leases are harmless.
		if k.Own() && h.Compacted > h.Revision {
			h.Revision = a.Revision
			h.Exact = false
		}
		if h.Compacted > h.Revision || h.Compacted == tried {
			return kv.Errorf(kv.TooOld, "keyspace %q is compacted to revision %d, which is later than %v: back up a later timestamp, or select another keyspace with --keyspace",
				x.Name, h.Compacted, x.backup.Timestamp)
		}
		if err := t.writeHistory(ctx, x); kv.KindOf(err) != kv.TooOld {
			h.Gaps = a.State.Gaps.Between(h.Compacted, h.Revision)
			return err
		}
	}
}

func (t *taker) writeHistory(ctx context.Context, x *task) error {
	// Two attempts may copy different histories, so each has its own file names.
	w := &writer{layer: x.layer, limit: t.fileBytes, file: file{Range: rand.Int()}}
	defer func() { x.files = w.done }()
	q := historyQuery{
		keyspace: x.definition(), after: kv.Revision(x.After),
		compacted: x.History.Compacted, upTo: x.History.Revision,
	}
	if !x.History.Exact && !q.keyspace.Own() {
		q.before = cmp.Or(x.History.Until, x.backup.Timestamp)
	}
	reached, err := t.readHistory(ctx, q, func(x *record) error { return w.add(ctx, x) })
	if err != nil {
		return err
	}
	if x.After == 0 && reached < q.compacted {
		return kv.Errorf(kv.TooOld, "revision %d is compacted", reached)
	}
	if x.History.Until != 0 {
		span := q.keyspace.Span()
		a, err := t.changes(ctx, q.keyspace, kv.Changes{
			Keys: kv.Keys{Key: span.Start, End: span.End}, After: reached, Before: x.backup.Timestamp, Bytes: 1,
		})
		if err != nil {
			return err
		} else if a.Revision == reached { // no revision is in doubt
			x.History.Until = 0
		}
	}
	x.History.Revision = reached
	return w.finish(ctx, nil)
}

// historyQuery selects the changes after the revision after, or the whole uncompacted history if
// after is 0.
type historyQuery struct {
	keyspace               kv.Keyspace
	after, compacted, upTo kv.Revision
	before                 kv.Timestamp // passed as kv.Changes.Before
}

// readHistory passes the selected records to take and returns the last revision that it reached.
func (c cluster) readHistory(ctx context.Context, q historyQuery, take func(*record) error) (kv.Revision, error) {
	each := func(x record) error {
		x.Key = stripKeyspace(x.Key)
		c.advance(1, x.size())
		return take(&x)
	}
	all := kv.Keys{Key: q.keyspace.Span().Start, End: q.keyspace.Span().End}
	if q.after == 0 {
		if err := c.readCompacted(ctx, q, all, each); err != nil {
			return 0, err
		}
		// readCompacted has left out the changes of the compaction revision itself, so they are
		// read here with the later ones. Revision 1 is the empty keyspace, and has no changes.
		q.after = max(q.compacted, 2) - 1
	}
	for q.after < q.upTo {
		a, err := c.changes(ctx, q.keyspace, kv.Changes{Keys: all, After: q.after, Before: q.before})
		if err != nil || a.Revision == q.after {
			return q.after, err
		}
		if a.Omitted != nil && a.Revision <= q.upTo {
			if err := c.readOmitted(ctx, q.keyspace, a, each); err != nil {
				return 0, err
			}
		}
		for i := 0; i < len(a.Changes) && a.Changes[i].ModRevision <= q.upTo; i++ {
			if err := each(record{KeyValue: a.Changes[i].KeyValue, deleted: a.Changes[i].Deleted}); err != nil {
				return 0, err
			}
		}
		q.after = min(a.Revision, q.upTo)
	}
	return q.after, nil
}

// readCompacted reads the keys that existed at the compaction revision and were last modified
// before it.
func (c cluster) readCompacted(ctx context.Context, q historyQuery, keys kv.Keys, each func(record) error) error {
	for q.compacted > 1 && keys.Key != nil {
		a, err := c.revisioned(ctx, q.keyspace,
			&kv.RevisionedRequest{Range: &kv.Range{
				Keys: keys, Revision: q.compacted, Uncounted: true,
				Bytes: pageBytes,
			}})
		if err != nil {
			return err
		}
		for _, row := range a.Result.Rows {
			if row.ModRevision == q.compacted {
				continue
			}
			if err := each(record{KeyValue: row}); err != nil {
				return err
			}
		}
		keys.Key = a.Result.Resume
	}
	return nil
}
