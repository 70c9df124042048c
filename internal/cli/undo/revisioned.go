package undo

import (
	"context"

	"github.com/kvd-db/kvd/internal/router"
	"github.com/kvd-db/kvd/kv"
)

// revisioned is an etcd keyspace.
type revisioned struct{ cluster }

// send sends an idempotent request.
func (r *revisioned) send(ctx context.Context, q *kv.RevisionedRequest) (answer *kv.RevisedAnswer, err *kv.Error) {
	err = r.retry(ctx, func(ctx context.Context) *kv.Error {
		a, err := r.router.Revisioned(ctx, r.Keyspace, q)
		switch c := q.Changes; {
		case err != nil && err.Kind == kv.TooOld, err == nil && c != nil && a.Revisioned.Compacted > c.After:
			return kv.Errorf(kv.TooOld, "revision %d of keyspace %q was compacted, or skipped by a restore: start the interval later, or restore a backup", r.After, r.Keyspace.Name)
		case err != nil:
			return err
		case c != nil && a.Revisioned.Revision <= c.After: // a deposed leader also serves changes
			return kv.Errorf(kv.Unavailable, "the node has not reached revision %d yet", c.After+1)
		}
		answer = a.Revisioned
		return nil
	})
	return answer, err
}

func (r *revisioned) now(ctx context.Context) (Point, *kv.Error) {
	key := r.Keyspace.FullKey(r.Prefix) // any key that the user may read
	if len(r.Prefix) == 0 {
		key = key.Next()
	}
	a, err := r.send(ctx, &kv.RevisionedRequest{Range: &kv.Range{Keys: kv.Keys{Key: key}, KeysOnly: true}})
	if err != nil {
		return 0, err
	}
	return Point(a.Revision), nil
}

// hold has an effect only for an admin. Any other user is refused once.
func (r *revisioned) hold(ctx context.Context) func() {
	denied := false
	return router.HoldCompaction(ctx, func(ctx context.Context, q *kv.RevisionedRequest) {
		if !denied {
			_, err := r.router.Revisioned(ctx, r.Keyspace, q)
			denied = err != nil && err.Kind == kv.Denied
		}
	})
}

func (r *revisioned) narrow(_ context.Context, s kv.Span, _ int) (kv.Key, *kv.Error) {
	return s.End, nil
}

func versionOf(row *kv.KeyValue, exists bool) version {
	return version{
		key: row.Key, at: Point(row.ModRevision), exists: exists, value: row.Value,
		life: kv.Lifetime{Lease: row.Lease},
	}
}

func (r *revisioned) before(ctx context.Context, s kv.Span, n int) (found []version, end kv.Key, _ *kv.Error) {
	q := &kv.Range{
		Keys: kv.Keys{Key: s.Start, End: s.End}, Revision: kv.Revision(r.After),
		Limit: int64(n), Bytes: pageBytes, Uncounted: true,
	}
	a, err := r.send(ctx, &kv.RevisionedRequest{Range: q})
	if err != nil {
		return nil, nil, err
	}
	for i := range a.Result.Rows {
		found = append(found, versionOf(&a.Result.Rows[i], true))
	}
	switch {
	case len(found) == n:
		return found, found[n-1].key.Next(), nil
	case a.Result.Resume != nil:
		return found, a.Result.Resume, nil
	}
	return found, s.End, nil
}

func (r *revisioned) changes(ctx context.Context, s *kv.Span, after, upTo Point, visit func(version)) *kv.Error {
	read := func(start kv.Key, piece bool) (*kv.RevisedAnswer, *kv.Error) {
		q := &kv.Changes{
			Keys: kv.Keys{Key: start, End: s.End}, After: kv.Revision(after),
			Bytes: pageBytes, Bounded: !piece, Piece: piece,
		}
		a, err := r.send(ctx, &kv.RevisionedRequest{Changes: q})
		for i := 0; err == nil && i < len(a.Changes) && Point(a.Changes[i].ModRevision) <= upTo; i++ {
			visit(versionOf(&a.Changes[i].KeyValue, !a.Changes[i].Deleted))
		}
		return a, err
	}
	for after < upTo {
		a, err := read(s.Start, false)
		if err != nil {
			return err
		}
		if a.Omitted != nil && Point(a.Revision) <= upTo { // the revision exceeds a page (rule R35)
			after = Point(a.Revision) - 1
			for start := s.Start; start != nil && s.Contains(start); start = a.Result.Resume {
				if a, err = read(start, true); err != nil {
					return err
				}
			}
		}
		after = Point(a.Revision)
	}
	return nil
}

func (r *revisioned) findLifetimes(ctx context.Context, items []*item) *kv.Error {
	ended := map[kv.LeaseID]bool{0: false}
	for _, x := range items {
		id := x.old.life.Lease
		if _, ok := ended[id]; !ok {
			a, err := r.send(ctx, &kv.RevisionedRequest{Lease: &kv.LeaseRequest{Look: &kv.LeaseLook{ID: id}}})
			if err != nil {
				return err
			}
			ended[id] = len(a.Leases) == 1 && a.Leases[0].TTL == 0
		}
		x.life.Over = ended[id]
	}
	return nil
}

// unswept finds nothing, because the revision that ends a lease also deletes its keys.
func (r *revisioned) unswept(context.Context) (map[string]bool, *kv.Error) { return nil, nil }

// modifiedAt returns the condition that a key was last written at a revision, or is absent for 0.
func modifiedAt(key kv.Key, at Point) kv.Compare {
	return kv.Compare{
		Keys: kv.Keys{Key: key}, Target: kv.CompareModRevision, Result: kv.CompareEqual, Number: int64(at),
	}
}

func deletion(key kv.Key) kv.Operation {
	return kv.Operation{Delete: &kv.RevisionDelete{Keys: kv.Keys{Key: key}}}
}

// write reverts the items in one transaction, if each key is still as the interval left it. That
// proves an existing key unchanged, but not an absent one, for which retract makes up.
func (r *revisioned) write(ctx context.Context, items []*item, checked Point) *kv.Error {
	t := &kv.Transaction{}
	for _, x := range items {
		guard, op := modifiedAt(x.key, 0), deletion(x.key)
		if x.last.exists {
			guard = modifiedAt(x.key, x.last.at)
		}
		if x.restores() {
			op = kv.Operation{Put: &kv.RevisionPut{Key: x.key, Value: x.old.value, Lease: x.old.life.Lease}}
		}
		t.Compares = append(t.Compares, guard)
		t.Then = append(t.Then, op)
	}
	ctx = context.WithoutCancel(ctx) // an interrupt must not separate the transaction from retract
	attempt, cancel := context.WithTimeout(ctx, r.Timeout)
	defer cancel()
	a, err := r.router.Revisioned(attempt, r.Keyspace, &kv.RevisionedRequest{Transaction: t})
	switch {
	case err != nil && err.Kind != kv.NoLease:
		return err
	case err != nil || !a.Revisioned.Succeeded:
		return kv.Errorf(kv.Conflict, "a key was written, or its lease ended, during the undo")
	}
	return r.retract(ctx, items, checked, Point(a.Revisioned.Revision))
}

// retract deletes the restored keys that another client created and deleted between the revisions
// checked and written. No comparison can tell such a key from one that has stayed absent.
func (r *revisioned) retract(ctx context.Context, items []*item, checked, written Point) *kv.Error {
	if err := countLater(ctx, r, items, checked, written-1); err != nil {
		return err
	}
	t := &kv.Transaction{}
	for _, x := range items {
		if x.later > 0 {
			one := &kv.Transaction{
				Compares: []kv.Compare{modifiedAt(x.key, written)}, Then: []kv.Operation{deletion(x.key)},
			}
			t.Then = append(t.Then, kv.Operation{Transaction: one})
		}
	}
	if len(t.Then) == 0 {
		return nil
	}
	_, err := r.send(ctx, &kv.RevisionedRequest{Transaction: t})
	return err
}
