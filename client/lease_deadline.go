package client

import "time"

// Deadline returns the time at which Context ends unless another renewal succeeds. The cluster
// does not let the lease expire before that time, but somebody may revoke it.
func (l *Lease) Deadline() time.Time {
	l.shared.leases.mu.Lock()
	defer l.shared.leases.mu.Unlock()
	return l.term.until
}

// RenewEvery renews the lease more often than three times per TTL, though at most twenty times. It
// then has more time left when an outage begins, and a revocation is noticed sooner.
func (l *Lease) RenewEvery(interval time.Duration) {
	s, t := l.shared.leases, l.term
	s.mu.Lock()
	defer s.mu.Unlock()
	sooner := t.ttl/3 - min(max(interval, t.ttl/20), t.ttl/3)
	t.due, t.sooner = t.due.Add(t.sooner-sooner), sooner
	s.poke()
}

// Lease returns the lease to which the lock is bound.
func (l *Lock) Lease() *Lease { return l.turn.lease }
