package client

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// leases tracks the leases that a client renews. One goroutine renews them as long as there are
// any. Closing the client waits for all goroutines in running.
type leases struct {
	asleep func() time.Duration // timeAsleep, except in tests

	mu       sync.Mutex
	held     map[LeaseID]*leaseTerm
	slept    time.Duration // the time asleep for which the timers have been corrected
	renewing bool
	closed   bool
	// waiters counts the calls that wait for a lock or leadership. They may still start releases
	// after closed is set.
	waiters        int
	wake           chan struct{} // capacity 1; wakes the renewal goroutine
	running        sync.WaitGroup
	releasing      sync.WaitGroup  // counts background releases and calls waiting for a lock
	releaseCtx     context.Context // context of the goroutines that release leases and keys
	cancelReleases context.CancelFunc
}

// releaseWaitMax is how long closing the client waits for background releases.
const releaseWaitMax = time.Second

// sleepCheckEvery limits how long the timers stay late after the machine wakes up.
const sleepCheckEvery = time.Second

func newLeases() *leases {
	s := &leases{asleep: timeAsleep, held: map[LeaseID]*leaseTerm{}, wake: make(chan struct{}, 1)}
	s.releaseCtx, s.cancelReleases = context.WithCancel(context.Background())
	return s
}

// now reads the clock on which all times of a leaseTerm are measured. It counts the time asleep.
func (s *leases) now() time.Time { return time.Now().Add(s.asleep()) }

// correctTimers advances the timers if the machine has slept. s.mu must be held.
func (s *leases) correctTimers() {
	slept := s.asleep()
	if slept == s.slept {
		return
	}
	s.slept = slept
	now := s.now()
	for _, t := range s.held {
		t.timer.Reset(t.until.Sub(now))
	}
}

// start runs f on a new goroutine, unless the client is closed.
func (s *leases) start(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.closed {
		s.running.Go(f)
	}
}

// addWaiter registers a call that waits for a lock or leadership. Closing the client blocks until
// the call has invoked removeWaiter. addWaiter returns false if the client is closed.
func (s *leases) addWaiter() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return false
	}
	s.waiters++
	s.releasing.Add(1)
	return true
}

// removeWaiter unregisters a waiting call. The call must already have started any release it needs.
func (s *leases) removeWaiter() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.waiters--
	s.releasing.Done()
}

// releaseAsync runs f, which releases a lease or key, on a new goroutine with a timeout.
func (s *leases) releaseAsync(within time.Duration, f func(context.Context)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	// Closing the client interrupts the waiters, which must still remove their keys from the
	// queues. Each holds a count of s.releasing, so end cannot have stopped waiting yet.
	if s.closed && s.waiters == 0 {
		return
	}
	s.releasing.Add(1)
	s.running.Go(func() {
		defer s.releasing.Done()
		ctx, cancel := context.WithTimeout(s.releaseCtx, within)
		defer cancel()
		f(ctx)
	})
}

// end stops renewing all leases and waits for the background releases. The router must still be
// open.
func (s *leases) end() {
	s.loseAll(ErrClosed)
	late := time.AfterFunc(releaseWaitMax, s.cancelReleases)
	s.releasing.Wait()
	late.Stop()
	s.cancelReleases()
}

// loseAll ends all leases locally, and accepts no new ones.
func (s *leases) loseAll(cause error) {
	s.mu.Lock()
	s.closed = true
	for _, t := range s.held {
		s.remove(t, cause)
	}
	s.mu.Unlock()
	s.poke()
}

func (s *leases) poke() {
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

// add starts tracking a lease. sent is when the request that granted or renewed it was sent.
func (s *leases) add(of *shared, l *Lease, ttl time.Duration, sent time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	l.term = &leaseTerm{id: l.id, ttl: ttl}
	if s.closed {
		l.end(ErrClosed)
		return
	}
	if t := s.held[l.id]; t != nil { // KeepAlive of a lease that this client already holds
		l.term = t
	} else {
		t = l.term
		t.timer = time.AfterFunc(ttl, func() { s.expire(t) })
		s.held[l.id] = t
	}
	l.term.holders = append(l.term.holders, l)
	l.term.renewed(ttl, sent, s.now())
	if !s.renewing {
		s.renewing = true
		s.running.Go(of.renewLeases)
	}
	s.poke()
}

// renewed extends the lease to ttl after sent, less 1% because the local clock may run slower than
// the leader's. It never shortens the lease, since the responses to a renewal and to KeepAlive may
// arrive out of order. leases.mu must be held.
func (t *leaseTerm) renewed(ttl time.Duration, sent, now time.Time) {
	until := sent.Add(ttl - ttl/100)
	if until.Before(t.until) {
		return
	}
	t.ttl = ttl
	t.until = until
	t.due = sent.Add(ttl/3 - t.sooner)
	t.refusal = nil
	t.timer.Reset(until.Sub(now))
}

// expire ends the lease if its deadline has passed.
func (s *leases) expire(t *leaseTerm) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.held[t.id] != t || s.now().Before(t.until):
	case t.refusal != nil:
		s.remove(t, lostTo(t.refusal))
	default:
		s.remove(t, ErrLeaseLost)
	}
}

// detach cancels one holder's Context. The lease is renewed as long as it has another holder.
func (s *leases) detach(l *Lease) {
	s.mu.Lock()
	defer s.mu.Unlock()
	l.end(nil)
	t := l.term
	t.holders = slices.DeleteFunc(t.holders, func(x *Lease) bool { return x == l })
	if s.held[t.id] == t && len(t.holders) == 0 {
		s.remove(t, nil)
	}
}

// lose stops renewing the lease for all its holders. cause is nil if this client is revoking it.
func (l *Lease) lose(cause error) {
	s, t := l.shared.leases, l.term
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.held[t.id] == t {
		s.remove(t, cause)
	}
}

// remove stops renewing a lease and cancels its holders' contexts with cause, which is nil for a
// voluntary release. s.mu must be held.
func (s *leases) remove(t *leaseTerm, cause error) {
	delete(s.held, t.id)
	t.timer.Stop()
	for _, l := range t.holders {
		l.end(cause)
	}
}

// renewal describes the next renewal request.
type renewal struct {
	ids     []LeaseID
	attempt time.Duration // timeout of the request
	wait    time.Duration // if positive, nothing is due for this long and ids is empty
}

// next returns the next renewal. It returns false if no lease is left, which stops the renewal
// goroutine.
func (s *leases) next(now time.Time) (r renewal, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.held) == 0 {
		s.renewing = false
		return r, false
	}
	s.correctTimers()
	r.wait = sleepCheckEvery
	for _, t := range s.held {
		r.wait = min(r.wait, t.due.Sub(now))
	}
	if r.wait > 0 {
		return r, true
	}
	r.attempt = time.Hour
	for _, t := range s.held {
		if t.due.Sub(now) < t.ttl/6 { // also renew the leases that are due soon
			r.ids = append(r.ids, t.id)
			r.attempt = min(r.attempt, leaseAttemptTimeout(t.ttl))
		}
	}
	return r, true
}

// renewLeases renews leases when they are due, until none is left.
func (s *shared) renewLeases() {
	failures := 0
	for {
		r, ok := s.leases.next(s.leases.now())
		switch {
		case !ok:
			return
		case len(r.ids) == 0:
			s.leases.sleep(r.wait)
		default:
			err := s.renew(r)
			if err == nil {
				failures = 0
				continue
			}
			s.router.ReportRetry("renewing leases", err)
			s.leases.sleep(s.router.Jitter(failures))
			failures++
		}
	}
}

// sleep waits for d, or until the renewal goroutine is woken.
func (s *leases) sleep(d time.Duration) {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
	case <-s.wake:
	}
}

// renew sends one renewal.
func (s *shared) renew(r renewal) *kv.Error {
	ctx, cancel := context.WithTimeout(context.Background(), r.attempt+leaseRoundTrips*s.router.Distance())
	defer cancel()
	ks, err := s.leaseKeyspace(ctx)
	if err != nil {
		return err
	}
	sent := s.leases.now()
	a, err := s.reviseOnce(ctx, 0, ks, &kv.RevisionedRequest{Lease: &kv.LeaseRequest{Renew: r.ids}})
	if err != nil {
		if err.Kind == kv.NotFound { // the keyspace was dropped
			_ = s.router.Refresh(ctx, kv.KeyspaceLeases) // on failure, the next attempt refreshes again
		}
		if err.Kind == kv.Denied {
			s.denied(r, err)
		}
		return err
	}
	s.leases.answered(a.Leases, sent)
	return nil
}

// denied records the denial of a renewal. A node denies the whole request for one lease that the user
// may not renew, so denied repeats a request for several leases in halves.
func (s *shared) denied(r renewal, refusal *kv.Error) {
	if len(r.ids) > 1 {
		for half := range slices.Chunk(r.ids, (len(r.ids)+1)/2) {
			_ = s.renew(renewal{ids: half, attempt: r.attempt}) // leases that were not renewed stay due
		}
		return
	}
	s.leases.mu.Lock()
	defer s.leases.mu.Unlock()
	if t := s.leases.held[r.ids[0]]; t != nil {
		t.refusal = refusal
	}
}

// answered applies a renewal response. sent is when the request was sent.
func (s *leases) answered(all []kv.LeaseState, sent time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := s.now()
	for _, state := range all {
		switch t := s.held[state.ID]; {
		case t == nil: // revoked in the meantime
		case state.TTL == 0:
			s.remove(t, ErrLeaseLost)
		default:
			t.renewed(state.TTL, sent, now)
		}
	}
}
