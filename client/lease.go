package client

import (
	"context"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// LeaseID names a lease.
type LeaseID = kv.LeaseID

// Lease is something that lasts only while this process is alive and reaches the cluster: the client renews it, one request for all
// leases that are due. What is bound to it (a Membership, a Leadership, a Lock) ends with it.
type Lease struct {
	id     LeaseID
	shared *shared
	ctx    context.Context
	end    context.CancelCauseFunc
	term   *leaseTerm
	// marked: the nodes will hear of its end. marking, of one, is held by who looks at that.
	marked  bool
	marking chan struct{}
}

// leaseTerm is how long a lease lasts. It is guarded by the mu of leases.
type leaseTerm struct {
	id      LeaseID
	ttl     time.Duration
	until   time.Time     // the Contexts end
	due     time.Time     // to be renewed
	timer   *time.Timer   // fires at until
	sooner  time.Duration // by which RenewEvery shortens the time between renewals
	holders []*Lease      // the handles that keep it renewed; KeepAlive adds one
}

// GrantLease makes a lease that ends about ttl after the client has last reached the cluster; the shortest ttl is 2 seconds. It is renewed
// until it is revoked or the client is closed.
func (c *Client) GrantLease(ctx context.Context, ttl time.Duration) (*Lease, error) {
	ctx, cancel := withDeadline(ctx)
	defer cancel()
	l, err := c.grant(ctx, ttl)
	return l, typed(err)
}

// attemptMin is the least time for one attempt to grant or to renew a lease.
const leaseAttemptTimeoutMin = 500 * time.Millisecond

// attemptFor is how long one attempt may take. What counts is when it began, so a new one is worth more than a late answer.
func leaseAttemptTimeout(ttl time.Duration) time.Duration { return max(ttl/5, leaseAttemptTimeoutMin) }

func (s *shared) grant(ctx context.Context, ttl time.Duration) (*Lease, *kv.Error) {
	if ttl <= 0 {
		return nil, kv.Errorf(kv.Invalid, "a lease of %v: it must last for a while", ttl)
	}
	var sent time.Time
	a, err := s.revise(ctx, leaseAttemptTimeout(ttl), func(kv.Keyspace) *kv.Revised {
		sent = time.Now()
		return &kv.Revised{Lease: &kv.LeaseRequest{Grant: &kv.LeaseGrant{TTL: ttl}}}
	})
	if err != nil {
		return nil, err
	}
	return s.keep(a, sent)
}

// keep begins to renew the lease of an answer.
func (s *shared) keep(a *kv.RevisedAnswer, sent time.Time) (*Lease, *kv.Error) {
	if len(a.Leases) != 1 {
		return nil, kv.Errorf(kv.Internal, "%d leases in the answer about one", len(a.Leases))
	}
	state := a.Leases[0]
	if state.TTL == 0 {
		return nil, noLease(state.ID)
	}
	l := &Lease{id: state.ID, shared: s, marking: make(chan struct{}, 1)}
	ctx, end := context.WithCancelCause(context.Background())
	l.ctx, l.end = leaseContext{ctx, l}, end
	s.leases.add(s, l, state.TTL, sent)
	return l, nil
}

// leaseContext ends with a lease. Its Err looks at the clock, too: a process that was stopped may go on before its timers do.
type leaseContext struct {
	context.Context
	lease *Lease
}

func (c leaseContext) Err() error {
	c.lease.shared.leases.expire(c.lease.term)
	return c.Context.Err()
}

// part is a context that ends with the lease, or before.
func (l *Lease) part() (context.Context, context.CancelFunc) {
	ctx, end := context.WithCancel(l.ctx)
	return leaseContext{ctx, l}, end
}

func noLease(id LeaseID) *kv.Error {
	return kv.Errorf(kv.NoLease, "lease %d has ended, or never was", id)
}

// KeepAlive renews a lease that somebody has granted, from now on. If this client holds it already, it is renewed until the last holder has
// detached it.
func (c *Client) KeepAlive(ctx context.Context, id LeaseID) (*Lease, error) {
	ctx, cancel := withDeadline(ctx)
	defer cancel()
	var sent time.Time
	a, err := c.revise(ctx, 0, func(kv.Keyspace) *kv.Revised {
		sent = time.Now()
		return &kv.Revised{Lease: &kv.LeaseRequest{Renew: []LeaseID{id}}}
	})
	if err != nil {
		return nil, typed(err)
	}
	l, err := c.keep(a, sent)
	return l, typed(err)
}

// ID names the lease, for other processes and for kvcli lease.
func (l *Lease) ID() LeaseID { return l.id }

// TTL is how long the lease lasts without being renewed, which may be more than was asked for.
func (l *Lease) TTL() time.Duration {
	l.shared.leases.mu.Lock()
	defer l.shared.leases.mu.Unlock()
	return l.term.ttl
}

// Context ends when the lease may end: at the latest when its time has passed since the sending of the last renewal that was answered,
// which is before the cluster ends it, unless somebody revokes it. Then its cause (context.Cause) is ErrLeaseLost. A process that was
// stopped for a while finds out only when it runs again; what it must not do then is guarded by a token, see Tx.Fence.
func (l *Lease) Context() context.Context { return l.ctx }

// Detach stops renewing the lease, and ends its Context. The lease itself ends after its time, unless somebody else keeps it alive: see
// Client.KeepAlive.
func (l *Lease) Detach() { l.shared.leases.detach(l) }

// Revoke ends the lease at once, and all that is bound to it. If that fails, as when ctx has ended, the client goes on trying, and the
// lease ends by itself after its time.
func (l *Lease) Revoke(ctx context.Context) error {
	l.shared.leases.revoked(l.term)
	ctx, cancel := withDeadline(ctx)
	defer cancel()
	err := l.shared.revoke(ctx, l.id)
	if err != nil {
		l.release()
	}
	return typed(err)
}

// revoke ends a lease. It is no error if it has ended before.
func (s *shared) revoke(ctx context.Context, id LeaseID) *kv.Error {
	_, err := s.revise(ctx, 0, func(kv.Keyspace) *kv.Revised { return &kv.Revised{Lease: &kv.LeaseRequest{Revoke: id}} })
	if err != nil && err.Kind == kv.NoLease {
		return nil
	}
	return err
}

// release is Revoke for a caller that does not wait for it. What fails here ends by itself.
func (l *Lease) release() {
	s, ttl := l.shared, l.TTL()
	s.leases.revoked(l.term)
	s.leases.releaseAsync(ttl, func(ctx context.Context) { _ = s.revoke(ctx, l.id) })
}

// RevokeLease ends any lease at once, and all that is bound to it. The process that keeps it alive finds out when it renews it next, after a
// third of its TTL at most if nothing fails: until then it may believe that it has a lock that is another's.
func (c *Client) RevokeLease(ctx context.Context, id LeaseID) error {
	ctx, cancel := withDeadline(ctx)
	defer cancel()
	if id == 0 {
		return typed(noLease(id))
	}
	return typed(c.revoke(ctx, id))
}

// LeaseInfo is what the cluster says of a lease.
type LeaseInfo struct {
	ID   LeaseID
	TTL  time.Duration
	Left time.Duration // unless it is renewed
}

// Leases are all leases that there are, whoever has granted them.
func (c *Client) Leases(ctx context.Context) ([]LeaseInfo, error) {
	ctx, cancel := withDeadline(ctx)
	defer cancel()
	a, err := c.revise(ctx, 0, func(kv.Keyspace) *kv.Revised { return &kv.Revised{Lease: &kv.LeaseRequest{List: true}} })
	if err != nil {
		return nil, typed(err)
	}
	all := make([]LeaseInfo, 0, len(a.Leases))
	for _, l := range a.Leases {
		all = append(all, LeaseInfo{ID: l.ID, TTL: l.TTL, Left: l.Left})
	}
	return all, nil
}
