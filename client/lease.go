package client

import (
	"context"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// LeaseID identifies a lease.
type LeaseID = kv.LeaseID

// Lease is a liveness token that lasts as long as this process is running and can reach the
// cluster. The client renews it in the background, using one request for all leases that are due. A
// Membership, Leadership or Lock ends with the lease that it is bound to.
type Lease struct {
	id     LeaseID
	shared *shared
	ctx    context.Context
	end    context.CancelCauseFunc
	term   *leaseTerm
	// marked records that the lease's expiry marker exists (see mark). It is guarded by marking, a
	// semaphore of capacity 1.
	marked  bool
	marking chan struct{}
}

// leaseTerm is the renewal state of a lease. It is guarded by leases.mu.
type leaseTerm struct {
	id      LeaseID
	ttl     time.Duration
	until   time.Time     // when the holders' contexts are canceled
	due     time.Time     // time of the next renewal
	timer   *time.Timer   // ends the lease locally at the time until
	sooner  time.Duration // how much RenewEvery has shortened the renewal interval
	refusal *kv.Error     // the denial of a renewal since the last successful one, or nil
	holders []*Lease      // the open handles; the lease is renewed while there is one
}

// GrantLease creates a lease that expires about ttl after the client last reached the cluster. The
// minimum TTL is 2 seconds. The client renews the lease until it is revoked or the client is
// closed.
func (c *Client) GrantLease(ctx context.Context, ttl time.Duration) (*Lease, error) {
	ctx, cancel := withDeadline(ctx)
	defer cancel()
	l, err := c.grant(ctx, ttl)
	return l, typed(err)
}

const (
	// leaseAttemptTimeoutMin is the minimum timeout of one attempt to grant or renew a lease.
	leaseAttemptTimeoutMin = 500 * time.Millisecond
	// leaseRoundTrips is added to that timeout: the request, its timestamp and its commit.
	leaseRoundTrips = 3
)

// leaseAttemptTimeout returns the timeout of one attempt. A lease is valid from the time its
// request was sent, so a new attempt is worth more than a late response.
func leaseAttemptTimeout(ttl time.Duration) time.Duration { return max(ttl/5, leaseAttemptTimeoutMin) }

func (s *shared) grant(ctx context.Context, ttl time.Duration) (*Lease, *kv.Error) {
	if ttl <= 0 {
		return nil, kv.Errorf(kv.Invalid, "lease TTL must be positive, got %v", ttl)
	}
	// The lease is counted from before the request of the last attempt. The leader starts its own
	// count later, so this process gives the lease up first, however long the response takes.
	var sent time.Time
	a, err := s.revise(ctx, leaseAttemptTimeout(ttl), func(kv.Keyspace) *kv.RevisionedRequest {
		sent = s.leases.now()
		return &kv.RevisionedRequest{Lease: &kv.LeaseRequest{Grant: &kv.LeaseGrant{TTL: ttl}}}
	})
	if err != nil {
		return nil, err
	}
	return s.keep(a, sent)
}

// keep starts renewing the lease in a grant or renewal response.
func (s *shared) keep(a *kv.RevisedAnswer, sent time.Time) (*Lease, *kv.Error) {
	if len(a.Leases) != 1 {
		return nil, kv.Errorf(kv.Internal, "expected one lease in the response, got %d", len(a.Leases))
	}
	state := a.Leases[0]
	if state.TTL == 0 {
		return nil, noLease(state.ID)
	}
	l := &Lease{id: state.ID, shared: s, marking: make(chan struct{}, 1)}
	ctx, end := context.WithCancelCause(context.Background())
	l.ctx = leaseContext{ctx, l}
	l.end = end
	s.leases.add(s, l, state.TTL, sent)
	return l, nil
}

// leaseContext is a context that ends with a lease. Its Err method also checks the clock, because a
// paused process may resume before its timers fire.
type leaseContext struct {
	context.Context
	lease *Lease
}

func (c leaseContext) Err() error {
	c.lease.shared.leases.expire(c.lease.term)
	return c.Context.Err()
}

// part returns a cancelable child of the lease's context.
func (l *Lease) part() (context.Context, context.CancelCauseFunc) {
	ctx, end := context.WithCancelCause(l.ctx)
	return leaseContext{ctx, l}, end
}

func noLease(id LeaseID) *kv.Error {
	return kv.Errorf(kv.NoLease, "lease %s has expired, was revoked, or never existed", kv.DescribeLease(id))
}

// KeepAlive starts renewing an existing lease, which any client may have granted. If this client
// already holds the lease, it is renewed until the last handle is detached.
func (c *Client) KeepAlive(ctx context.Context, id LeaseID) (*Lease, error) {
	ctx, cancel := withDeadline(ctx)
	defer cancel()
	if c.node != nil {
		if err := c.node.Adopt(id); err != nil {
			return nil, typed(kv.AsError(err))
		}
	}
	var sent time.Time
	a, err := c.revise(ctx, 0, func(kv.Keyspace) *kv.RevisionedRequest {
		sent = c.leases.now()
		return &kv.RevisionedRequest{Lease: &kv.LeaseRequest{Renew: []LeaseID{id}}}
	})
	if err != nil {
		return nil, typed(err)
	}
	l, err := c.keep(a, sent)
	return l, typed(err)
}

// ID returns the lease's ID, for use by other processes and by kvcli lease.
func (l *Lease) ID() LeaseID { return l.id }

// TTL returns how long the lease lasts without renewal, which may be longer than requested.
func (l *Lease) TTL() time.Duration {
	l.shared.leases.mu.Lock()
	defer l.shared.leases.mu.Unlock()
	return l.term.ttl
}

// Context returns a context that is canceled when the lease may have expired, with the cause
// (context.Cause) ErrLeaseLost. That happens at the latest one TTL after the last successful
// renewal was sent, which is before the cluster expires the lease, unless the lease is revoked.
// If the renewals were denied, the cause wraps both ErrLeaseLost and that denial.
//
// A paused process notices the loss only when it resumes, so protect its writes with a fencing
// token (see Tx.Fence).
func (l *Lease) Context() context.Context { return l.ctx }

// Detach stops renewing the lease and cancels its Context. The lease itself expires after its TTL,
// unless another holder keeps it alive (see Client.KeepAlive).
func (l *Lease) Detach() { l.shared.leases.detach(l) }

// Revoke immediately ends the lease and everything bound to it. If that fails, for example because
// ctx has ended, the client keeps trying in the background, and the lease expires after its TTL at
// the latest.
func (l *Lease) Revoke(ctx context.Context) error {
	l.lose(nil)
	ctx, cancel := withDeadline(ctx)
	defer cancel()
	err := l.shared.revoke(ctx, l.id)
	if err != nil {
		l.release()
	}
	return typed(err)
}

// revoke ends a lease. It succeeds if the lease has already ended.
func (s *shared) revoke(ctx context.Context, id LeaseID) *kv.Error {
	_, err := s.revise(ctx, 0, func(kv.Keyspace) *kv.RevisionedRequest {
		return &kv.RevisionedRequest{Lease: &kv.LeaseRequest{Revoke: id}}
	})
	if err != nil && err.Kind == kv.NoLease {
		return nil
	}
	return err
}

// release revokes the lease in the background. If that fails, the lease expires on its own.
func (l *Lease) release() {
	s, ttl := l.shared, l.TTL()
	l.lose(nil)
	s.leases.releaseAsync(ttl, func(ctx context.Context) { _ = s.revoke(ctx, l.id) })
}

// RevokeLease immediately ends any lease and everything bound to it. The process that holds the
// lease notices at its next renewal, normally within a third of the TTL. Until then, it may believe
// that it holds a lock that another process has acquired.
func (c *Client) RevokeLease(ctx context.Context, id LeaseID) error {
	ctx, cancel := withDeadline(ctx)
	defer cancel()
	if id == 0 {
		return typed(noLease(id))
	}
	return typed(c.revoke(ctx, id))
}

// LeaseInfo describes a lease as the cluster sees it.
type LeaseInfo struct {
	ID   LeaseID
	TTL  time.Duration
	Left time.Duration // time until it expires, unless renewed
}

// Leases returns the leases of all clients.
func (c *Client) Leases(ctx context.Context) ([]LeaseInfo, error) {
	ctx, cancel := withDeadline(ctx)
	defer cancel()
	a, err := c.revise(ctx, 0, func(kv.Keyspace) *kv.RevisionedRequest {
		return &kv.RevisionedRequest{Lease: &kv.LeaseRequest{List: true}}
	})
	if err != nil {
		return nil, typed(err)
	}
	all := make([]LeaseInfo, 0, len(a.Leases))
	for _, l := range a.Leases {
		all = append(all, LeaseInfo{ID: l.ID, TTL: l.TTL, Left: l.Left})
	}
	return all, nil
}
