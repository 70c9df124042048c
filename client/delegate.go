package client

import (
	"context"
	"time"

	"github.com/kvd-db/kvd/internal/router"
	"github.com/kvd-db/kvd/kv"
)

// delegate has the calls that a node adds to a Client to serve its gRPC and HTTP APIs.
//
// The callers of those APIs keep their own state, so that they can move to another node. These are
// therefore stateless forms of the calls for which a Client remembers something: they renew no
// lease and release nothing in the background.
type delegate struct{ *Client }

// Delegate returns a client, with the calls of a delegate, that sends its requests through a node's
// router. Closing the client closes the router.
func (internal) Delegate(r *router.Router) delegate {
	return delegate{&Client{keyspace: KeyspaceDefault, shared: &shared{router: r, leases: newLeases()}}}
}

// Resume makes a new transaction continue one whose reads were made elsewhere, at a timestamp.
// Unless age is zero, the transaction has that age, and has already lost that many conflicts.
func (delegate) Resume(tx *Tx, at Timestamp, age kv.Age, lost int) {
	tx.view.found(at)
	if !age.IsZero() && tx.number == 1 {
		tx.run.age = age
		tx.view.claims.age = age
		tx.run.losses.count = lost
		tx.view.claims.protected = at != 0 && lost >= 2 // by ClaimReads
	}
}

// Losses returns the arguments of Resume for the attempt after tx, which has ended.
func (delegate) Losses(tx *Tx) (age kv.Age, lost int) { return tx.run.age, tx.run.losses.count }

// ClaimReads claims the reads of an attempt that has lost a conflict, for a next attempt that reads
// elsewhere. It reports whether the losses call for claims and all of them were made.
func (d delegate) ClaimReads(ctx context.Context, tx *Tx, readAt Timestamp) bool {
	if keys, all := tx.run.losses.next(&d.hot, 0); keys == nil && all == nil {
		return false
	}
	// The caller has worked since readAt. Either clock may lag behind the oracle, and a claim that is
	// too short costs an attempt.
	now := max(d.router.Present().UnixMillis(), time.Now().UnixMilli())
	worked := time.Duration(now-readAt.UnixMillis()) * time.Millisecond
	p := tx.run.losses.reads
	p.For = max(p.For, min(2*worked, kv.ClaimTimeoutMax))
	at, err := d.router.Protect(ctx, &p, tx.run.age, tx.run.meter)
	return at != 0 && err == nil
}

// TxKeyspace returns the keyspace for which a name stands throughout a transaction.
func (delegate) TxKeyspace(ctx context.Context, tx *Tx, name string) (kv.Keyspace, error) {
	ks, err := tx.view.keyspace(ctx, name)
	return ks, typed(err)
}

// SnapshotKeyspaces returns the keyspaces that a snapshot has read, and always its own.
func (delegate) SnapshotKeyspaces(ctx context.Context, s *Snapshot) ([]kv.Keyspace, error) {
	_, err := s.view.keyspace(ctx, s.keyspace)
	return s.view.known(), typed(err)
}

// CheckKey rejects a key that no node would accept.
func (delegate) CheckKey(key []byte) error { return typed(checkKey(key)) }

// CheckOptions rejects options with which any write would fail.
func (delegate) CheckOptions(opts ...WriteOption) error {
	return typed(writeSettingsOf(opts).bad)
}

// NoteKey adds a key to the reads that a resumed transaction validates.
func (delegate) NoteKey(tx *Tx, key []byte) error {
	tx.mu.Lock()
	defer tx.mu.Unlock()
	tx.space.reads.note(key, seen{dropped: true})
	return typed(checkKey(key))
}

// NoteRange adds a range to the reads that a resumed transaction validates.
func (delegate) NoteRange(tx *Tx, r Range) {
	tx.mu.Lock()
	defer tx.mu.Unlock()
	tx.space.reads.noteSpan(r)
}

// ValidateReads ends an attempt, and fails with a conflict if anything that it has read has changed.
func (delegate) ValidateReads(ctx context.Context, tx *Tx) error {
	tx.close()
	return tx.commitError(tx.validateReads(ctx))
}

// RenewIn is like Client.Renew, as the only write of a key in a transaction. The commit fails with an
// *ExpectationError if the key does not exist.
func (delegate) RenewIn(tx *Tx, key []byte, ttl time.Duration) {
	tx.Put(key, nil, renewOptions(ttl)...)
}

// IsCommitToken reports whether s has the form of a commit token.
func (delegate) IsCommitToken(s string) bool {
	_, err := parseToken(s)
	return err == nil
}

// CommitOf is like OutcomeOf, but returns the commit timestamp, or 0 if the commit was aborted.
func (d delegate) CommitOf(ctx context.Context, token string) (Timestamp, error) {
	ref, err := parseToken(token)
	if err != nil {
		return 0, typed(err)
	}
	outcome, at, err := d.askAnyCluster(ctx, ref)
	if outcome != Committed {
		return 0, typed(err)
	}
	return at, nil
}

// Lease returns a handle for WithLease to a lease that another process renews. None of its methods
// may be called.
func (d delegate) Lease(id LeaseID) *Lease {
	return &Lease{id: id, shared: d.shared, ctx: context.Background(), marking: make(chan struct{}, 1)}
}

// NewLease creates a lease.
func (d delegate) NewLease(ctx context.Context, ttl time.Duration) (LeaseInfo, error) {
	if ttl <= 0 {
		return LeaseInfo{}, typed(kv.Errorf(kv.Invalid, "lease TTL must be positive, got %v", ttl))
	}
	return d.askLease(ctx, leaseAttemptTimeout(ttl), kv.LeaseRequest{Grant: &kv.LeaseGrant{TTL: ttl}})
}

// RenewLease renews a lease once.
func (d delegate) RenewLease(ctx context.Context, id LeaseID) (LeaseInfo, error) {
	return d.askLease(ctx, 0, kv.LeaseRequest{Renew: []LeaseID{id}})
}

// LookUpLease describes a lease. It fails with ErrLeaseLost if the lease has ended.
func (d delegate) LookUpLease(ctx context.Context, id LeaseID) (LeaseInfo, error) {
	return d.askLease(ctx, 0, kv.LeaseRequest{Look: &kv.LeaseLook{ID: id}})
}

func (d delegate) askLease(ctx context.Context, attempt time.Duration, q kv.LeaseRequest) (LeaseInfo, error) {
	a, err := d.revise(ctx, attempt,
		func(kv.Keyspace) *kv.RevisionedRequest { return &kv.RevisionedRequest{Lease: &q} })
	switch {
	case err != nil:
		return LeaseInfo{}, typed(err)
	case len(a.Leases) != 1:
		return LeaseInfo{}, typed(kv.Errorf(kv.Denied, "the lease belongs to another user"))
	case a.Leases[0].TTL == 0:
		return LeaseInfo{}, typed(noLease(a.Leases[0].ID))
	}
	l := a.Leases[0]
	if q.Look == nil {
		l.Left = l.TTL
	}
	return LeaseInfo{ID: l.ID, TTL: l.TTL, Left: l.Left}, nil
}
