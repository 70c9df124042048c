package client

import (
	"context"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// Leases, groups and locks live in a revisioned keyspace of their own, kv.KeyspaceLeases, whatever keyspace a client looks at.

// createMax is how long a call without a deadline waits for the keyspace to be made: a new cluster has none in its first seconds.
const createMax = 30 * time.Second

// leaseKeyspace is that keyspace. It is made if there is none yet.
func (s *shared) leaseKeyspace(ctx context.Context) (kv.Keyspace, *kv.Error) {
	for failures := 0; ; failures++ {
		ks, err := s.router.Keyspace(ctx, kv.KeyspaceLeases)
		if err == nil || err.Kind != kv.NotFound {
			return ks, err
		}
		bad := s.createLeaseKeyspace(ctx)
		if bad != nil && (bad.Kind != kv.Exists || !s.router.Wait(ctx, s.router.Jitter(failures))) {
			return ks, bad
		}
	}
}

func (s *shared) createLeaseKeyspace(ctx context.Context) *kv.Error {
	if _, ok := ctx.Deadline(); !ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, createMax)
		defer cancel()
	}
	return s.createKeyspace(ctx, &kv.CreateKeyspace{Name: kv.KeyspaceLeases, Scheme: kv.SchemeRevisioned, Partitions: 1})
}

// revise asks the keyspace of leases until there is an answer, or ctx ends. What is asked is made anew each time, and must do no harm
// if it is done twice. No attempt takes longer than the time given; 0 = as long as other requests.
func (s *shared) revise(ctx context.Context, attempt time.Duration, question func(kv.Keyspace) *kv.Revised) (*kv.RevisedAnswer, *kv.Error) {
	for failures := 0; ; failures++ {
		ks, err := s.leaseKeyspace(ctx)
		if err != nil {
			return nil, err
		}
		a, err := s.reviseOnce(ctx, attempt, ks, question(ks))
		if err == nil {
			return a, nil
		}
		switch err.Kind {
		case kv.Unavailable, kv.Timeout, kv.Ambiguous:
		case kv.NotFound: // it was dropped, and with it all leases
			if s.router.Refresh(ctx, kv.KeyspaceLeases) != nil && ctx.Err() != nil {
				return nil, err
			}
		default:
			return nil, err
		}
		if !s.router.Wait(ctx, s.router.Jitter(failures)) {
			return nil, err
		}
	}
}

func (s *shared) reviseOnce(ctx context.Context, attempt time.Duration, ks kv.Keyspace, q *kv.Revised) (*kv.RevisedAnswer, *kv.Error) {
	if attempt > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, attempt)
		defer cancel()
	}
	a, err := s.router.Revised(ctx, ks, q)
	if err != nil {
		return nil, err
	}
	if a.Revised == nil {
		return nil, kv.Errorf(kv.Internal, "a revisioned keyspace gave an answer without a revision")
	}
	return a.Revised, nil
}

// withDeadline gives a context the deadline of all calls if it has none.
func withDeadline(ctx context.Context) (context.Context, context.CancelFunc) {
	if _, ok := ctx.Deadline(); ok {
		return ctx, func() {}
	}
	return context.WithTimeout(ctx, kv.RequestTimeoutDefault)
}

// whether is a transaction that does one thing if a key was created at a revision, 0 = is absent, and else another.
func ifCreatedAt(key kv.Key, created kv.Revision, then, otherwise []kv.Operation) *kv.Revised {
	is := kv.Compare{Keys: kv.Keys{Key: key}, Target: kv.CompareCreateRevision, Result: kv.CompareEqual, Number: int64(created)}
	return &kv.Revised{Transaction: &kv.Transaction{Compares: []kv.Compare{is}, Then: then, Else: otherwise}}
}

// create puts a key under a lease if it is absent. Else it gives what is there, which may come from an earlier copy of the same request.
func (s *shared) create(ctx context.Context, key string, value []byte, lease LeaseID) (created kv.Revision, found *kv.KeyValue, err *kv.Error) {
	a, err := s.revise(ctx, 0, func(ks kv.Keyspace) *kv.Revised {
		k := ks.FullKey([]byte(key))
		return ifCreatedAt(k, 0, []kv.Operation{{Put: &kv.RevisionPut{Key: k, Value: value, Lease: lease}}}, []kv.Operation{{Range: &kv.Range{Keys: kv.Keys{Key: k}}}})
	})
	switch {
	case err != nil:
		return 0, nil, err
	case a.Succeeded:
		s.compact(a.Revision)
		return a.Revision, nil, nil
	case len(a.Results) != 1 || len(a.Results[0].Rows) != 1:
		return 0, nil, kv.Errorf(kv.Internal, "the key %q exists, but the answer does not have it", key)
	}
	row := &a.Results[0].Rows[0]
	if row.Lease == lease {
		return row.CreateRevision, nil, nil
	}
	return 0, row, nil
}

// remove deletes a key if it is still the one that was created at a revision.
func (s *shared) remove(ctx context.Context, key string, created kv.Revision) *kv.Error {
	_, err := s.revise(ctx, 0, func(ks kv.Keyspace) *kv.Revised {
		k := ks.FullKey([]byte(key))
		return ifCreatedAt(k, created, []kv.Operation{{Delete: &kv.RevisionDelete{Keys: kv.Keys{Key: k}}}}, nil)
	})
	return err
}

// The newest revisions are kept for those who follow changes. Who finds them gone reads anew.
const (
	revisionsKept = 10_000
	// compactEvery is a prime: whatever clients do in turns, some revision that it divides is that of a new key.
	compactEvery = 997
)

// compact lets old revisions go, now and then: whoever has made one that is a multiple of compactEvery does it for all.
func (s *shared) compact(made kv.Revision) {
	if made%compactEvery != 0 || made <= revisionsKept {
		return
	}
	s.leases.start(func() {
		ctx, cancel := context.WithTimeout(context.Background(), kv.RequestTimeoutDefault)
		defer cancel()
		ks, err := s.leaseKeyspace(ctx)
		if err != nil {
			return // after this error or a later one, the next compaction does more
		}
		a, err := kv.StateWithGaps(func(q *kv.Revised) (*kv.RevisedAnswer, *kv.Error) { return s.reviseOnce(ctx, 0, ks, q) })
		if err != nil || a.State == nil {
			return
		}
		if oldest := a.State.Gaps.Back(made, revisionsKept); oldest > a.Compacted { // skipped revisions do not count
			_, _ = s.reviseOnce(ctx, 0, ks, &kv.Revised{Compact: &kv.Compact{Revision: oldest}})
		}
	})
}
