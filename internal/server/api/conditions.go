package api

import (
	"bytes"
	"cmp"
	"context"
	"slices"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/codec/keytext"
	"github.com/kvd-db/kvd/internal/failureorder"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/apipb"
)

// checkExpectations evaluates the conditions as reads of the transaction, which the commit then
// validates. It leaves bounds to the keys' leaders.
func (t *transaction) checkExpectations(ctx context.Context, tx *client.Tx) error {
	conditional := slices.DeleteFunc(slices.Clone(t.request.Writes), func(w *apipb.Write) bool {
		return w.Expect == nil || w.Expect.GetBetween() != nil
	})
	pairs, err := readAll(conditional, t.request.GetKeyspace(), readerOf(ctx, tx.In))
	var first kv.Key // the full key of the failure that takes precedence
	var failure error
	for i, p := range pairs {
		if holds(conditional[i].Expect, p) {
			continue
		}
		ks, missing := t.keyspace(ctx, t.keyspaceOf(conditional[i].GetKeyspace()))
		if missing != nil {
			return missing
		}
		if key := ks.FullKey(p.Key); first == nil || failureorder.CompareKeys(key, first) < 0 {
			first = key
			failure = unmet(p)
		}
	}
	return cmp.Or(failure, err)
}

// unmet returns the error for a condition that p does not meet.
func unmet(p client.Pair) *kv.Error {
	failed := kv.Errorf(kv.Expectation, "key %s does not exist", keytext.Key(p.Key))
	if p.Version != 0 {
		failed = kv.Errorf(kv.Expectation, "key %s has version %d", keytext.Key(p.Key), uint64(p.Version))
		failed.Actual = &kv.Row{Key: p.Key, Value: p.Value, Version: p.Version}
	}
	failed.Key = p.Key
	return failed.WithRemedy("; nothing was written")
}

func holds(e *apipb.Expect, p client.Pair) bool {
	switch is := e.Is.(type) {
	case *apipb.Expect_Exists:
		return is.Exists == (p.Version != 0)
	case *apipb.Expect_Version:
		return is.Version == uint64(p.Version)
	}
	return p.Version != 0 && bytes.Equal(e.GetValue(), p.Value)
}

// recheck returns the error for a step that has failed. If a value at the caller's read timestamp may
// be the cause, an outdated read takes precedence (rule C8).
func (t *transaction) recheck(ctx context.Context, tx *client.Tx, failure error) error {
	if kind := kv.KindOf(failure); t.request.ReadTimestamp == 0 || kind != kv.Expectation && kind != kv.Invalid {
		return failure
	}
	return cmp.Or(t.delegate.ValidateReads(ctx, tx), failure)
}
