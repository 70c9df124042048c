package cli

import (
	"context"
	"slices"
	"testing"

	"github.com/kvd-db/kvd/internal/cli/store"
)

// claimRecorder records the keys that the transactions of a real store claim.
type claimRecorder struct {
	store.Store
	keys []string
}

func (r *claimRecorder) Begin(ctx context.Context) (store.Tx, error) {
	tx, err := r.Store.Begin(ctx)
	if err != nil {
		return nil, err
	}
	return recordedTx{tx, tx.(store.Contender), r}, nil
}

type recordedTx struct {
	store.Tx
	store.Contender
	recorder *claimRecorder
}

func (t recordedTx) GetForUpdate(ctx context.Context, key []byte) (store.Pair, error) {
	t.recorder.keys = append(t.recorder.keys, string(key))
	return t.Contender.GetForUpdate(ctx, key)
}

// A claim changes no output, so TestEveryDataFlagHasAnEffect cannot see it.
func TestForUpdateClaimsTheKey(t *testing.T) {
	a, r := servingApp(t), new(claimRecorder)
	a.connect = func(ctx context.Context, target string, o store.Options) (_ store.Store, err error) {
		r.Store, err = store.Open(ctx, target, o)
		return r, err
	}
	out, code := a.runScript("put a 1\nput b 2\nbegin\nget a --for-update\nget b\ncommit")
	if code != 0 || !slices.Equal(r.keys, []string{"a"}) {
		t.Errorf("claimed %q with exit code %d, want only a: %s", r.keys, code, out)
	}
}
