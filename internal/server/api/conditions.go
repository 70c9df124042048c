package api

import (
	"cmp"
	"context"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/apipb"
)

// checkExpectations passes the conditions to the transaction before any write, because they refer to the
// state before all of them. The bounds of a write go with it instead, which lets additions commute.
func (t *transaction) checkExpectations(_ context.Context, whole *client.Tx) error {
	for _, w := range t.request.Writes {
		if w.Expect == nil || isBounded(w) {
			continue
		}
		tx := whole.In(t.keyspaceOf(w.GetKeyspace()))
		tx.Check(w.Key, conditionOf(w.Expect))
		// The API promises that such a condition also counts as a read.
		if t.request.ReadTimestamp != 0 && w.Expect.GetBetween() == nil {
			if err := t.delegate.NoteKey(tx, w.Key); err != nil {
				return err
			}
		}
	}
	return nil
}

// isBounded reports whether w writes its key, and has bounds.
func isBounded(w *apipb.Write) bool { return w.Op != nil && w.Expect.GetBetween() != nil }

func conditionOf(e *apipb.Expect) client.Expect {
	switch is := e.Is.(type) {
	case *apipb.Expect_Value:
		return client.ValueIs(is.Value)
	case *apipb.Expect_Between:
		return client.Between(limitsOf(is.Between))
	}
	switch {
	case e.GetVersion() != 0:
		return client.VersionIs(client.Timestamp(e.GetVersion()))
	case e.GetExists():
		return client.Exists()
	}
	return client.Absent()
}

// recheck returns the error for a step that has failed. If a value at the caller's read timestamp may
// be the cause, an outdated read takes precedence (rule C8).
func (t *transaction) recheck(ctx context.Context, tx *client.Tx, failure error) error {
	if t.request.ReadTimestamp == 0 || kv.KindOf(failure) != kv.Invalid {
		return failure
	}
	return cmp.Or(t.delegate.ValidateReads(ctx, tx), failure)
}
