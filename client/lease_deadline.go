package client

import "time"

// Deadline returns the time at which Context is canceled unless another renewal succeeds. The
// cluster does not expire the lease before that time, but the lease can still be revoked.
func (l *Lease) Deadline() time.Time {
	l.shared.leases.mu.Lock()
	defer l.shared.leases.mu.Unlock()
	return l.term.until.Add(-l.shared.leases.asleep())
}

// RenewEvery sets the renewal interval, which is clamped between a twentieth of the TTL and the
// default, a third of the TTL. With more frequent renewals, the lease has more time left when an
// outage begins, and a revocation is noticed sooner.
func (l *Lease) RenewEvery(interval time.Duration) {
	s, t := l.shared.leases, l.term
	s.mu.Lock()
	defer s.mu.Unlock()
	sooner := t.ttl/3 - min(max(interval, t.ttl/20), t.ttl/3)
	t.due = t.due.Add(t.sooner - sooner)
	t.sooner = sooner
	s.poke()
}

// Lease returns the lease to which the lock is bound.
func (l *Lock) Lease() *Lease { return l.waiter.lease }
