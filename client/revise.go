package client

import (
	"context"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// Leases, groups and locks are stored in a dedicated revisioned keyspace, kv.KeyspaceLeases,
// regardless of the client's keyspace.

// createMax is how long a call without a deadline waits for the lease keyspace to be created. A new
// cluster cannot create it during its first few seconds.
const createMax = 30 * time.Second

// leaseKeyspace returns the lease keyspace, creating it if needed.
func (s *shared) leaseKeyspace(ctx context.Context) (kv.Keyspace, *kv.Error) {
	for failures := 0; ; failures++ {
		ks, err := s.router.Keyspace(ctx, kv.KeyspaceLeases)
		if err == nil || err.Kind != kv.NotFound {
			return ks, err
		}
		bad := s.createLeaseKeyspace(ctx)
		if bad == nil {
			continue
		}
		if bad.Kind != kv.Exists {
			return ks, bad
		}
		if !s.router.Wait(ctx, s.router.Jitter(failures)) {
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
	_, err := s.router.Admin(ctx, "", &kv.AdminRequest{CreateKeyspace: &kv.CreateKeyspace{
		Name:       kv.KeyspaceLeases,
		Scheme:     kv.SchemeRevisioned,
		Partitions: 1,
	}})
	return err
}

// revise sends a request to the lease keyspace, and retries until it gets a response or ctx ends.
// question builds the request for each attempt, and the request must be safe to execute twice.
// attempt is the timeout per attempt, or 0 for the default.
func (s *shared) revise(
	ctx context.Context, attempt time.Duration, question func(kv.Keyspace) *kv.RevisionedRequest,
) (*kv.RevisedAnswer, *kv.Error) {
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
		case kv.NotFound: // the keyspace was dropped, with all its leases
			refreshErr := s.router.Refresh(ctx, kv.KeyspaceLeases)
			if refreshErr != nil && ctx.Err() != nil {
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

func (s *shared) reviseOnce(
	ctx context.Context, attempt time.Duration, ks kv.Keyspace, q *kv.RevisionedRequest,
) (*kv.RevisedAnswer, *kv.Error) {
	if attempt > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, attempt+leaseRoundTrips*s.router.Distance())
		defer cancel()
	}
	a, err := s.router.Revisioned(ctx, ks, q)
	if err != nil {
		return nil, err
	}
	if a.Revisioned == nil {
		return nil, kv.Errorf(kv.Internal, "the response from a revisioned keyspace has no revision")
	}
	return a.Revisioned, nil
}

// withDeadline applies the default request timeout to a context that has no deadline.
func withDeadline(ctx context.Context) (context.Context, context.CancelFunc) {
	if _, ok := ctx.Deadline(); ok {
		return ctx, func() {}
	}
	return context.WithTimeout(ctx, kv.RequestTimeoutDefault)
}

// ifCreatedAt returns a transaction that runs then if key has the given create revision (0 means
// that it is absent), and otherwise if not.
func ifCreatedAt(key kv.Key, created kv.Revision, then, otherwise []kv.Operation) *kv.RevisionedRequest {
	is := kv.Compare{
		Keys:   kv.Keys{Key: key},
		Target: kv.CompareCreateRevision,
		Result: kv.CompareEqual,
		Number: int64(created),
	}
	return &kv.RevisionedRequest{Transaction: &kv.Transaction{Compares: []kv.Compare{is}, Then: then, Else: otherwise}}
}

// create creates a key bound to a lease if it is absent, and returns its create revision. An
// existing key with the same lease counts as created by an earlier attempt. Any other existing key
// is returned as found.
func (s *shared) create(
	ctx context.Context, key string, value []byte, lease LeaseID,
) (created kv.Revision, found *kv.KeyValue, err *kv.Error) {
	a, err := s.revise(ctx, 0, func(ks kv.Keyspace) *kv.RevisionedRequest {
		k := ks.FullKey([]byte(key))
		return ifCreatedAt(k, 0, []kv.Operation{{Put: &kv.RevisionPut{Key: k, Value: value, Lease: lease}}},
			[]kv.Operation{{Range: &kv.Range{Keys: kv.Keys{Key: k}}}})
	})
	switch {
	case err != nil:
		return 0, nil, err
	case a.Succeeded:
		s.compact(a.Revision)
		return a.Revision, nil, nil
	case len(a.Results) != 1 || len(a.Results[0].Rows) != 1:
		return 0, nil, kv.Errorf(kv.Internal, "key %q exists but is missing from the response", key)
	}
	row := &a.Results[0].Rows[0]
	if row.Lease == lease {
		return row.CreateRevision, nil, nil
	}
	return 0, row, nil
}

// remove deletes a key if it still has the given create revision.
func (s *shared) remove(ctx context.Context, key string, created kv.Revision) *kv.Error {
	_, err := s.revise(ctx, 0, func(ks kv.Keyspace) *kv.RevisionedRequest {
		k := ks.FullKey([]byte(key))
		return ifCreatedAt(k, created, []kv.Operation{{Delete: &kv.RevisionDelete{Keys: kv.Keys{Key: k}}}}, nil)
	})
	return err
}

// Compaction of the lease keyspace retains the last revisionsKept revisions for watchers. A watcher
// whose revision has been compacted rereads the current state.
const (
	revisionsKept = 10_000
	// compactEvery is the compaction interval in revisions. Only a put triggers a compaction, so
	// the number is prime: whatever cycle of operations clients repeat, some multiple of it is the
	// revision of a put.
	compactEvery = 997
)

// compact periodically compacts the lease keyspace in the background. The client that puts a key at
// a multiple of compactEvery does it on behalf of all clients.
func (s *shared) compact(made kv.Revision) {
	if made%compactEvery != 0 || made <= revisionsKept {
		return
	}
	s.leases.start(func() {
		ctx, cancel := context.WithTimeout(context.Background(), kv.RequestTimeoutDefault)
		defer cancel()
		ks, err := s.leaseKeyspace(ctx)
		if err != nil {
			return // errors are ignored; the next compaction catches up
		}
		a, err := s.reviseOnce(ctx, 0, ks, &kv.RevisionedRequest{State: &kv.StateQuery{Gaps: true}})
		if err != nil || a.State == nil {
			return
		}
		// Count back in actual changes, ignoring the revision numbers that a restore skipped.
		if oldest := a.State.Gaps.Back(made, revisionsKept); oldest > a.Compacted {
			_, _ = s.reviseOnce(ctx, 0, ks, &kv.RevisionedRequest{Compact: &kv.Compact{Revision: oldest}})
		}
	})
}
