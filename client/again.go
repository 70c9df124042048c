package client

import (
	"context"

	"github.com/kvd-db/kvd/kv"
)

// Again starts the next attempt of a transaction from Client.Begin, for callers that repeat their
// reads and writes after a *ConflictError. It rolls back the current attempt if that is still open.
// It returns ErrTxDone if an attempt has committed or may have.
//
// The transaction keeps its age (rule A7), so it eventually wins against newer transactions.
// Functions registered with OnCommit are not carried over.
func (t *Tx) Again(ctx context.Context) (*Tx, error) {
	if t.run.managed {
		return nil, typed(kv.Errorf(kv.Invalid,
			"Again cannot be used inside Update, which retries by itself: return the error from the function"))
	}
	switch {
	case ctx.Err() != nil:
		return nil, typed(ended(ctx))
	case t.run.over:
		return nil, ErrTxDone
	}
	wasOpen := t.close()
	if wasOpen {
		t.view.close()
		_, _ = t.run.end(ctx, t.attempt, Commit{ID: t.ID()}, errRolledBack) // only to notify the hooks
	}
	r, id := t.run, t.client.router.NewID()
	r.hooked = r.start(ctx, id)
	r.attempts++
	return newAttempt(t.client, r, id, r.attempts), nil
}
