package client

import (
	"context"
	"errors"
	"time"

	"github.com/kvd-db/kvd/internal/router"
	"github.com/kvd-db/kvd/kv"
)

// KeepTTL makes a Put keep the time at which the key expires, and its lease, as an Add does by default.
// Together with WithTTL, the TTL of a Put or an Add applies only if the key has none. A key whose time is
// up counts as missing. A rate limiter with a fixed window is therefore:
//
//	n, _, err := c.Add(ctx, key, 1, client.KeepTTL(), client.WithTTL(time.Minute))
func KeepTTL() WriteOption { return func(s *writeSettings) { s.keep = true } }

// NoTTL makes the key of an Add permanent, as a Put does by default.
func NoTTL() WriteOption { return func(s *writeSettings) { s.permanent = true } }

// WithExpiry makes a Get or GetMany of a Client, or any Scan or List, set Pair.Expires. A pair that its own
// transaction has written has no such time yet.
func WithExpiry() ReadOption { return withExpiry{} }

type withExpiry struct{}

func (withExpiry) isReadOption()        {}
func (withExpiry) scan(s *scanSettings) { s.expiry = true }

// expiryOptions returns the options of a read that may want lifetimes.
func expiryOptions(ctx context.Context, r *router.Router, wanted bool) (kv.ExpiryOptions, *kv.Error) {
	if !wanted {
		return kv.ExpiryOptions{}, nil
	}
	return kv.ExpiryOptions{Lifetimes: true}, r.RequireUpgrade(ctx, "reading expiry times with the keys")
}

// expiresOf returns the value of Pair.Expires for a row.
func expiresOf(row *kv.Row) time.Time {
	if row.Life == nil || row.Life.Ends == 0 {
		return time.Time{}
	}
	return time.UnixMilli(row.Life.Ends.UnixMillis())
}

// ExpiresAt returns the time at which a key expires, in cluster time, or false if it has no TTL. The
// time can be up to a second in the past. A lease does not count as a TTL. ExpiresAt returns ErrNotFound if
// the key does not exist.
func (c *Client) ExpiresAt(ctx context.Context, key []byte) (_ time.Time, _ bool, failure error) {
	ctx, call := c.hooks.begin(ctx, CallInfo{Method: "expires_at", Keyspace: c.keyspace}, key)
	defer call.end(&failure)
	if c.indexed(ctx) {
		return c.indexedExpiresAt(ctx, key)
	}
	p, err := c.getPair(ctx, key, []ReadOption{WithExpiry()})
	return p.Expires, !p.Expires.IsZero(), err
}

// Renew makes a key expire ttl from now, whether or not it had a TTL. The key keeps its value and
// its lease, but gets a new version, which watches report. Renew returns ErrNotFound if the key does
// not exist or its time is up.
func (c *Client) Renew(ctx context.Context, key []byte, ttl time.Duration) (Commit, error) {
	done, _, err := c.write(ctx, "renew", key, kv.Write{Kind: kv.WritePut}, renewOptions(ttl))
	if errors.Is(err, ErrCAS) {
		err = ErrNotFound
	}
	return done, err
}

// renewOptions returns the options that turn a put without a value into a renewal.
func renewOptions(ttl time.Duration) []WriteOption {
	return []WriteOption{WithTTL(ttl), func(s *writeSettings) {
		s.renew = true
		s.expect.expect.Kind = kv.ExpectPresent
	}}
}

// checkTTL validates a TTL and rounds it up to whole milliseconds, the resolution of timestamps.
func checkTTL(d time.Duration) (time.Duration, *kv.Error) {
	switch {
	case d <= 0:
		return 0, kv.Errorf(kv.Invalid, "TTL must be positive, got %v; omit the TTL for a key that does not expire", d)
	case d > kv.TTLMax:
		return 0, kv.Errorf(kv.Invalid, "TTL %v exceeds the maximum of %v; omit the TTL for a key that does not expire",
			d, kv.TTLMax)
	}
	return (d + time.Millisecond - 1).Truncate(time.Millisecond), nil
}

// life returns the effect of a write of the given kind on its key's lifetime, or the error of its options.
func (s *writeSettings) life(kind kv.WriteKind) (c kv.LifeChange, _ *kv.Error) {
	c.TTL = s.ttl
	if s.lease != nil {
		c.Lease = s.lease.id
	}
	expires := s.keep || !c.IsZero()
	switch {
	case s.bad != nil:
		return c, s.bad
	case expires && kind == kv.WriteDelete:
		return c, kv.Errorf(kv.Invalid, "a Delete cannot have a TTL or a lease: to delete a key later, use Renew")
	case expires && s.permanent:
		return c, kv.Errorf(kv.Invalid, "NoTTL cannot be combined with WithTTL, WithLease or KeepTTL")
	case s.renew:
		c.Mode = kv.LifeRenew
	case s.keep:
		c.Mode = kv.LifeKeep
	case expires, s.permanent && kind == kv.WriteAdd:
		c.Mode = kv.LifeSet
	}
	return c, nil
}

// lifeAfter returns the combined effect on a lifetime of a buffered write and the put or addition that
// follows it in the same transaction. earlier is nil for a key in a deleted range.
func lifeAfter(earlier *buffered, kind kv.WriteKind, next kv.LifeChange) kv.LifeChange {
	if next.Mode == kv.LifeSet || next.Mode == kv.LifeDefault && kind != kv.WriteAdd {
		return next
	}
	both := kv.LifeChange{Mode: kv.LifeSet, Lifetime: next.Lifetime}
	if earlier != nil {
		both.Lifetime = next.After(earlier.life.Lifetime)
		switch {
		case earlier.kind == kv.WriteAdd && earlier.life.Mode == kv.LifeDefault:
			return next
		case earlier.life.Mode == kv.LifeKeep:
			both.Mode = kv.LifeKeep
		}
	}
	isPut := kind == kv.WritePut || earlier == nil || earlier.kind != kv.WriteAdd
	if isPut && both == (kv.LifeChange{Mode: kv.LifeSet}) {
		return kv.LifeChange{} // a put makes its key permanent anyway
	}
	return both
}

// mark creates a marker key bound to the lease. The marker is deleted when the lease ends, which
// signals the nodes to delete the lease's keys in other keyspaces.
func (l *Lease) mark(ctx context.Context) *kv.Error {
	select {
	case l.marking <- struct{}{}:
		defer func() { <-l.marking }()
	case <-ctx.Done():
		return ended(ctx)
	}
	if l.marked && l.ctx.Err() == nil {
		return nil
	}
	// The lease's context also ends on Detach, while the lease may still exist. So send the request
	// anyway; the cluster rejects it if the lease has ended.
	_, _, err := l.shared.create(ctx, string(kv.ExpiryMark(l.id)), nil, l.id)
	l.marked = err == nil
	return unsent(err)
}

// unsent returns the error of a commit that was not sent, because a request before it has failed with err.
func unsent(err *kv.Error) *kv.Error {
	if err == nil || err.Kind != kv.Ambiguous {
		return err
	}
	return (&kv.Error{Kind: kv.Unavailable, Late: err.Late}).
		WithMessage("cannot prepare the expiry of the keys: %s", err.Quote()).WithRemedy("; nothing was committed")
}

// markLeases marks the leases to which the attempt binds keys.
func (a *attempt) markLeases(ctx context.Context) *kv.Error {
	for _, s := range a.sorted() {
		for _, b := range s.writes.in(Range{}) {
			if l := a.leases[b.life.Lease]; l != nil {
				if err := l.mark(ctx); err != nil {
					return err
				}
			}
		}
	}
	return nil
}
