package openbao

import (
	"context"
	"crypto/rand"
	"errors"
	"sync/atomic"

	"github.com/openbao/openbao/sdk/v2/physical"

	"github.com/kvd-db/kvd/client"
)

// lock is an election instead of a client.Lock, because standbys must be able to read the holder's value.
type lock struct {
	backend    *backend
	group      *client.Group
	key, value string
	held       atomic.Pointer[tenure] // the latest tenure, which may have ended
}

var _ physical.RemoteLock = (*lock)(nil)

// tenure is one period during which a lock is held.
type tenure struct {
	member *client.Membership
	leader *client.Leadership
	fence  []byte
}

// guard lets tx commit only during the tenure. t is nil while OpenBao is being initialized.
func (t *tenure) guard(ctx context.Context, tx *client.Tx) error {
	if t == nil || physical.IsUnfencedWrite(ctx) {
		return nil
	}
	return tx.FenceOwner(ctx, t.fence, t.leader)
}

// HAEnabled reports that several servers can share the storage.
func (*backend) HAEnabled() bool { return true }

// LockWith returns a lock that is not held yet. Groups are cluster-wide, so its name includes the keyspace.
func (b *backend) LockWith(key, value string) (physical.Lock, error) {
	return &lock{backend: b, group: b.db.Group("openbao:" + b.db.Keyspace() + ":" + key), key: key, value: value}, nil
}

// RegisterActiveNodeLock makes all later writes conditional on holding l.
func (b *backend) RegisterActiveNodeLock(l physical.Lock) error {
	if own, ok := l.(*lock); ok {
		if t := own.held.Load(); t != nil {
			b.active.Store(t)
			return nil
		}
	}
	return errors.New("the lock was never held in kvd: register it after Lock has succeeded")
}

// Lock waits for the lock, and returns a channel that is closed when it is lost. If stop is closed first,
// it returns neither a channel nor an error.
func (l *lock) Lock(stop <-chan struct{}) (<-chan struct{}, error) {
	if t := l.held.Load(); t != nil && t.leader.Context().Err() == nil {
		return nil, errors.New("the lock is already held: unlock it first")
	}
	_ = l.Unlock() // ends a lost tenure; on failure, its lease expires
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	go func() {
		select {
		case <-stop:
			cancel()
		case <-ctx.Done():
		}
	}()
	t, err := l.acquire(ctx)
	switch {
	case err == nil:
		l.held.Store(t)
		return t.leader.Context().Done(), nil
	case ctx.Err() != nil:
		return nil, nil
	}
	return nil, err
}

// acquire joins with a new name and lease each time, so that it also works after a lease was lost.
func (l *lock) acquire(ctx context.Context) (_ *tenure, err error) {
	t := &tenure{fence: []byte(fencePrefix + l.key)}
	if t.member, err = l.group.Join(ctx, client.Member{Name: rand.Text(), Data: []byte(l.value)}, l.backend.lockTTL); err != nil {
		return nil, err
	}
	if t.leader, err = l.group.Elect(ctx, t.member); err == nil {
		// This rejects the previous holder's commits that are still in flight.
		err = l.backend.db.TakeFence(ctx, t.fence, t.leader)
	}
	if err != nil {
		_ = t.member.Leave(ctx) // on failure, the client keeps trying in the background
		return nil, err
	}
	return t, nil
}

// Unlock releases the lock, if it is held.
func (l *lock) Unlock() error {
	t := l.held.Load()
	if t == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), callTimeout)
	defer cancel()
	return t.member.Leave(ctx)
}

// Value reports whether any server holds the lock, and with which value.
func (l *lock) Value() (bool, string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), callTimeout)
	defer cancel()
	m, err := l.group.Leader(ctx)
	if err != nil || m == nil {
		return false, "", err
	}
	return true, string(m.Data), nil
}

// IsActivelyHeld asks the cluster whether this server still holds the lock.
func (l *lock) IsActivelyHeld(ctx context.Context) (bool, error) {
	t := l.held.Load()
	if t == nil {
		return false, nil
	}
	err := t.leader.Check(ctx)
	if errors.Is(err, client.ErrLeaseLost) {
		return false, nil
	}
	return err == nil, err
}
