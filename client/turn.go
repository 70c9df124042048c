package client

import (
	"context"
	"fmt"

	"github.com/kvd-db/kvd/kv"
)

// turn is a key under a lease, below the prefix of something that only one can have: whose key was created first has it. The others
// wait for the key before theirs, so that the end of one wakes one.
type turn struct {
	shared *shared
	prefix string
	key    string
	lease  *Lease
	// created is the revision of the key: the fencing token, since whoever comes later has a larger one.
	created kv.Revision
	held    context.Context // that of the Lock or Leadership
}

// takeTurn waits for the turn of a new key below a prefix, until ctx or the lease ends. name is the key's last part, and not used again.
func takeTurn(ctx context.Context, l *Lease, prefix, name string, value []byte) (*turn, error) {
	if !l.shared.leases.addWaiter() {
		return nil, ErrClosed
	}
	defer l.shared.leases.removeWaiter()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(l.ctx, cancel)()
	t := &turn{shared: l.shared, prefix: prefix, key: prefix + name, lease: l}
	created, found, err := t.shared.create(ctx, t.key, value, l.id)
	if err == nil && found != nil {
		err = kv.Errorf(kv.Internal, "key %q is there under lease %d", t.key, found.Lease)
	}
	if err == nil {
		t.created = created
		err = t.wait(ctx)
	}
	if err == nil {
		return t, nil
	}
	t.release() // the lease may go on, also if the client is closed
	if l.ctx.Err() != nil {
		return nil, lost(l)
	}
	return nil, typed(err)
}

// lost is the error of what needs a lease that has ended.
func lost(l *Lease) error {
	if cause := context.Cause(l.ctx); cause != context.Canceled {
		return cause
	}
	return typed(noLease(l.id)) // it was revoked here
}

// wait is done once no older key is left.
func (t *turn) wait(ctx context.Context) *kv.Error {
	for {
		space, a, err := t.predecessor(ctx)
		if err != nil || len(a.Results[0].Rows) == 0 {
			return err
		}
		if err := t.waitFor(ctx, space, a.Results[0].Rows[0].Key, a.Revision); err != nil {
			return err
		}
	}
}

// predecessor reads the next older key, if there is one, into the answer's only result.
func (t *turn) predecessor(ctx context.Context) (space kv.Keyspace, a *kv.RevisedAnswer, err *kv.Error) {
	a, err = t.shared.revise(ctx, 0, func(ks kv.Keyspace) *kv.Revised {
		space = ks
		before := &kv.Range{
			Keys: withPrefix(ks, t.prefix), CreateMax: t.created - 1, Sort: kv.SortCreateRevision, Descending: true, Limit: 1, KeysOnly: true, Uncounted: true,
		}
		return ifCreatedAt(ks.FullKey([]byte(t.key)), t.created, []kv.Operation{{Range: before}}, nil)
	})
	switch {
	case err != nil:
	case !a.Succeeded:
		err = kv.Errorf(kv.NoLease, "the key %q has gone: somebody has deleted it, or ended its lease", t.key)
	case len(a.Results) != 1:
		err = kv.Errorf(kv.Internal, "%d results for one range", len(a.Results))
	}
	return space, a, err
}

// waitFor returns once a key was deleted after a revision.
func (t *turn) waitFor(ctx context.Context, space kv.Keyspace, key kv.Key, after kv.Revision) *kv.Error {
	for {
		a, ok, err := t.shared.changes(ctx, space, kv.Keys{Key: key}, after)
		if err != nil || !ok {
			return err
		}
		for i := range a.Changes {
			if a.Changes[i].Deleted {
				return nil
			}
		}
		after = a.Revision
	}
}

// release lets the next one have it, without waiting for that. Until it is done, or the lease ends, others wait.
func (t *turn) release() {
	t.shared.leases.releaseAsync(t.lease.TTL(), func(ctx context.Context) { _ = t.giveUp(ctx) }) // what fails here ends with the lease
}

// giveUp deletes the key, whether it was made or not: nobody else has one of that name.
func (t *turn) giveUp(ctx context.Context) *kv.Error {
	_, err := t.shared.revise(ctx, 0, func(ks kv.Keyspace) *kv.Revised {
		gone := &kv.RevisionDelete{Keys: kv.Keys{Key: ks.FullKey([]byte(t.key))}}
		return &kv.Revised{Transaction: &kv.Transaction{Then: []kv.Operation{{Delete: gone}}}}
	})
	return err
}

// leaseName is a lease as part of a key.
func leaseName(id LeaseID) string { return fmt.Sprintf("%016x", uint64(id)) }
