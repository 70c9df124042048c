package client

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// leases are those that a client renews. While there are any, one goroutine does it. The end of the client waits for that and
// for all others in running.
type leases struct {
	mu             sync.Mutex
	held           map[LeaseID]*leaseTerm
	renewing       bool
	closed         bool
	waiters        int           // calls that wait for a turn: what they give back may follow the client's end
	wake           chan struct{} // of one: there is a new lease, or none is wanted any more
	running        sync.WaitGroup
	releasing      sync.WaitGroup  // those that give back what others wait for, and those in line
	releaseCtx     context.Context // they go on until it ends
	cancelReleases context.CancelFunc
}

// leaveMax is how long the end of a client waits for what it gives back.
const releaseWaitMax = time.Second

func newLeases() *leases {
	s := &leases{held: map[LeaseID]*leaseTerm{}, wake: make(chan struct{}, 1)}
	s.releaseCtx, s.cancelReleases = context.WithCancel(context.Background())
	return s
}

// start runs something in a goroutine of its own, unless the client is closed.
func (s *leases) start(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.closed {
		s.running.Go(f)
	}
}

// lineUp says that a call waits for its turn. The end of the client waits until it has called stepOut. It is false if the client is closed.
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

// stepOut says that a call waits no longer, and has begun to give back what it must.
func (s *leases) removeWaiter() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.waiters--
	s.releasing.Done()
}

// leave is start for what gives something back, in a time.
func (s *leases) releaseAsync(within time.Duration, f func(context.Context)) {
	s.mu.Lock()
	defer s.mu.Unlock()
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

// end ends all leases here, and waits for what is given back. The router must still be open.
func (s *leases) end() {
	s.mu.Lock()
	s.closed = true
	for _, t := range s.held {
		s.remove(t, ErrClosed)
	}
	s.mu.Unlock()
	s.poke()
	late := time.AfterFunc(releaseWaitMax, s.cancelReleases)
	s.releasing.Wait()
	late.Stop()
	s.cancelReleases()
}

func (s *leases) poke() {
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

// add takes over a lease that was granted or renewed by a request that was sent at a time.
func (s *leases) add(of *shared, l *Lease, ttl time.Duration, sent time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	l.term = &leaseTerm{id: l.id, ttl: ttl}
	if s.closed {
		l.end(ErrClosed)
		return
	}
	if t := s.held[l.id]; t != nil { // KeepAlive of an own lease
		l.term = t
	} else {
		t = l.term
		t.timer = time.AfterFunc(ttl, func() { s.expire(t) })
		s.held[l.id] = t
	}
	l.term.holders = append(l.term.holders, l)
	l.term.renewed(ttl, sent)
	if !s.renewing {
		s.renewing = true
		s.running.Go(of.renewLeases)
	}
	s.poke()
}

// renewed lets the lease last for its time from the sending of a request on, less 1 %: this clock may run a little slower than
// that of the node that counts. The answers to a renewal and to KeepAlive may come in another order than they were asked. It runs under mu.
func (t *leaseTerm) renewed(ttl time.Duration, sent time.Time) {
	until := sent.Add(ttl - ttl/100)
	if until.Before(t.until) {
		return
	}
	t.ttl, t.until, t.due = ttl, until, sent.Add(ttl/3-t.sooner)
	t.timer.Reset(time.Until(until))
}

// expire ends a lease whose time is up.
func (s *leases) expire(t *leaseTerm) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.held[t.id] == t && !time.Now().Before(t.until) {
		s.remove(t, ErrLeaseLost)
	}
}

// detach ends one holder's Context. The lease is renewed as long as there is another one.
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

// revoked ends a lease that this client gives up.
func (s *leases) revoked(t *leaseTerm) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.held[t.id] == t {
		s.remove(t, nil)
	}
}

// remove stops renewing a lease. The Contexts of its holders end with a cause; nil = nobody is to blame. It runs under mu.
func (s *leases) remove(t *leaseTerm, cause error) {
	delete(s.held, t.id)
	t.timer.Stop()
	for _, l := range t.holders {
		l.end(cause)
	}
}

// renewal is the next request that renews leases.
type renewal struct {
	ids     []LeaseID
	attempt time.Duration // it may take so long
	wait    time.Duration // nothing is due for so long; then the rest is empty
}

// next is what to do next; false if no lease is left, which ends the renewing.
func (s *leases) next(now time.Time) (r renewal, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.held) == 0 {
		s.renewing = false
		return r, false
	}
	r.wait = time.Hour
	for _, t := range s.held {
		r.wait = min(r.wait, t.due.Sub(now))
	}
	if r.wait > 0 {
		return r, true
	}
	r.attempt = time.Hour
	for _, t := range s.held {
		if t.due.Sub(now) < t.ttl/6 { // those that are due soon go along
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
		r, ok := s.leases.next(time.Now())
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

// sleep lets a time pass, or less if something happens.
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
	ctx, cancel := context.WithTimeout(context.Background(), r.attempt)
	defer cancel()
	ks, err := s.leaseKeyspace(ctx)
	if err != nil {
		return err
	}
	sent := time.Now()
	a, err := s.reviseOnce(ctx, 0, ks, &kv.Revised{Lease: &kv.LeaseRequest{Renew: r.ids}})
	if err != nil {
		if err.Kind == kv.NotFound { // the keyspace was dropped
			_ = s.router.Refresh(ctx, kv.KeyspaceLeases) // the next attempt finds out
		}
		return err
	}
	s.leases.answered(a.Leases, sent)
	return nil
}

// answered takes in what became of leases by a request that was sent at a time.
func (s *leases) answered(all []kv.LeaseState, sent time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, state := range all {
		switch t := s.held[state.ID]; {
		case t == nil: // it was revoked meanwhile
		case state.TTL == 0:
			s.remove(t, ErrLeaseLost)
		default:
			t.renewed(state.TTL, sent)
		}
	}
}
