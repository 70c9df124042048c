package client

import (
	"context"

	"github.com/kvd-db/kvd/internal/router/routing"
	"github.com/kvd-db/kvd/kv"
)

// The first read of an attempt in Update may return versions that are not committed yet, if it claims
// their keys. This file keeps them from having any effect unless they commit (rule F18).

// confirm waits until the pending versions that the view has read are committed, and fails with Conflict
// if they are lost. It precedes every further request of the view, and every result of the attempt other
// than a commit (rule F18).
func (v *view) confirm(ctx context.Context) *kv.Error {
	read := v.claims.unconfirmed.Load()
	if read == nil {
		return nil
	}
	if err := v.router.Confirm(ctx, read, v.meter); err != nil {
		return err
	}
	v.claims.unconfirmed.Store(nil)
	return nil
}

// follow makes a commit depend on the pending versions that the attempt has read, by anchoring it in
// their partition. If it writes none of the keys that were read with them, it confirms them instead.
func (a *attempt) follow(ctx context.Context, plan *kv.Commit) (routing.Leadership, *kv.Error) {
	c := &a.view.claims
	read := c.unconfirmed.Load()
	if read == nil {
		return routing.Leadership{}, nil
	}
	for i := range plan.Writes {
		if _, wasRead := c.found[string(plan.Writes[i].Key)]; wasRead {
			a.anchorAt(plan, i)
			return read.Pending, nil
		}
	}
	return routing.Leadership{}, a.view.confirm(ctx)
}

// dependsOnReads reports whether a commit has certainly failed, and may have done so only because of the values
// that its attempt has read.
func dependsOnReads(err *kv.Error) bool {
	if err == nil || err.Late {
		return false
	}
	switch err.Kind {
	case kv.Ambiguous, kv.Conflict, kv.Aborted, kv.Timeout, kv.Canceled, kv.Closed:
		return false
	}
	return true
}
