package cli

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/cli/interrupt"
	"github.com/kvd-db/kvd/kv"
)

// held is a lease, lock or leadership that this process holds as long as it keeps renewing the
// lease.
type held struct {
	Token   uint64          // fencing token, or 0 if there is none
	Lost    <-chan struct{} // closed when it is no longer held
	Release func(ctx context.Context) error
	// Deadline returns the earliest time at which a lock can expire. It is nil except for locks.
	Deadline func() time.Time
	TTL      time.Duration // TTL that the cluster granted for a lock
	// Refusal, which may be nil, returns the error with which the cluster denied a renewal, if any.
	Refusal func() error
}

// newHeld returns a holding that is lost when life ends.
func newHeld(token uint64, life context.Context, release func(context.Context) error) held {
	refusal := func() error {
		if why := context.Cause(life); errors.Is(why, client.ErrDenied) {
			return why
		}
		return nil
	}
	return held{Token: token, Lost: life.Done(), Refusal: refusal, Release: release}
}

// keepAlive renews a lease until the result is released. Releasing does not revoke the lease.
func keepAlive(ctx context.Context, db *client.Client, id client.LeaseID) (held, error) {
	l, err := db.KeepAlive(ctx, id)
	if err != nil {
		return held{}, err
	}
	detach := func(context.Context) error {
		l.Detach()
		return nil
	}
	return newHeld(0, l.Context(), detach), nil
}

// acquireLock blocks until it has the named lock. With try, it fails with kv.Exists instead of waiting.
func acquireLock(ctx context.Context, db *client.Client, name string, ttl time.Duration, try bool) (held, error) {
	acquire := db.Group(name).Lock
	if try {
		acquire = db.Group(name).TryLock
	}
	l, err := acquire(ctx, ttl)
	if errors.Is(err, client.ErrLocked) {
		holder := cmp.Or(describeHolder(ctx, db, name), "kvcli holders shows the current holder")
		return held{}, kv.Errorf(kv.Exists, "the lock %q is held by another process: %s", name, holder)
	}
	if err != nil {
		return held{}, err
	}
	h := newHeld(l.Token, l.Context(), l.Unlock)
	h.Deadline = l.Lease().Deadline
	h.TTL = l.Lease().TTL()
	// kvcli terminates a program run under the lock well before the lease's deadline. Frequent
	// renewals leave enough of the TTL for the program to survive a leader election anyway.
	l.Lease().RenewEvery(h.TTL / 10)
	return h, nil
}

// elect joins a group under a unique name and blocks until this process is its leader.
func elect(ctx context.Context, db *client.Client, group string, data []byte, ttl time.Duration) (held, error) {
	g := db.Group(group)
	m, err := g.Join(ctx, client.Member{Name: memberName(), Data: data}, ttl)
	if err != nil {
		return held{}, err
	}
	l, err := g.Elect(ctx, m)
	if err != nil {
		soon, cancel := interrupt.Linger(ctx)
		defer cancel()
		soon, stop := context.WithTimeout(soon, ttl)
		defer stop()
		_ = m.Leave(soon) // on failure, the membership expires
		return held{}, err
	}
	return newHeld(l.Token, l.Context(), func(ctx context.Context) error {
		return cmp.Or(l.Resign(ctx), m.Leave(ctx)) // only Resign reports a lost leadership
	}), nil
}

// memberName returns a unique name, because joining with an existing name replaces that member. The
// host name and process ID alone may be the same in two containers.
func memberName() string {
	host, _ := os.Hostname() // the name is unique without it
	return fmt.Sprintf("%s-%d-%s", host, os.Getpid(), strings.ToLower(rand.Text()[:8]))
}
