package client

import (
	"context"

	"github.com/kvd-db/kvd/kv"
)

// A revisioned keyspace that was never written to can import the history of another store, such as
// etcd, with its revision numbers. Watchers of the old store can then resume in the new one.

// History returns the state of the client's keyspace, which must be revisioned. The State field
// shows whether an import is in progress.
func (a *Admin) History(ctx context.Context) (*kv.RevisedAnswer, error) {
	answer, err := a.revisioned(ctx,
		func(kv.Keyspace) *kv.RevisionedRequest { return &kv.RevisionedRequest{State: &kv.StateQuery{}} })
	return answer, typed(err)
}

// ImportHistory writes one page of another store's history into the client's keyspace. The keys in
// page are user keys, without a keyspace prefix, and page is not modified. Every page except the
// last can safely be resent. All pages must carry the same import ID, preferably a random one.
// Pages of a different import are rejected.
func (a *Admin) ImportHistory(ctx context.Context, page *kv.Import) error {
	if page == nil {
		return typed(kv.Errorf(kv.Invalid, "ImportHistory was given no page"))
	}
	_, err := a.revisioned(ctx, func(ks kv.Keyspace) *kv.RevisionedRequest {
		own := *page
		own.Changes = make([]kv.Change, len(page.Changes))
		for i := range own.Changes {
			own.Changes[i] = page.Changes[i]
			own.Changes[i].Key = ks.FullKey(page.Changes[i].Key)
		}
		own.Leases = make([]kv.LeaseState, len(page.Leases))
		for i := range own.Leases {
			own.Leases[i] = page.Leases[i]
			own.Leases[i].Keys = make([]kv.Key, len(page.Leases[i].Keys))
			for j, k := range page.Leases[i].Keys {
				own.Leases[i].Keys[j] = ks.FullKey(k)
			}
		}
		return &kv.RevisionedRequest{Import: &own}
	})
	return typed(err)
}

// revisioned sends a request to the client's keyspace. After NotFound it retries once, because the
// keyspace may have been dropped and recreated since it was cached.
func (a *Admin) revisioned(ctx context.Context,
	question func(kv.Keyspace) *kv.RevisionedRequest,
) (*kv.RevisedAnswer, *kv.Error) {
	s := a.client.shared
	for again := false; ; again = true {
		ks, err := s.router.Keyspace(ctx, a.client.keyspace)
		if err == nil {
			err = a.client.pin.check(ks)
		}
		if err != nil {
			return nil, err
		}
		answer, err := s.reviseOnce(ctx, 0, ks, question(ks))
		if err == nil || err.Kind != kv.NotFound || again {
			return answer, err
		}
		if err := s.router.Refresh(ctx, a.client.keyspace); err != nil {
			return nil, err
		}
	}
}
