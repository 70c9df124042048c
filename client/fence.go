package client

import (
	"context"
	"fmt"
	"strconv"

	"github.com/kvd-db/kvd/internal/codec/keytext"
	"github.com/kvd-db/kvd/kv"
)

// FencedError reports that a transaction's fencing token is outdated, because a later leader or
// lock holder has already passed the fence.
type FencedError struct {
	Key           []byte // the fence key
	Token, Newest uint64 // the token presented, and the token stored in the fence
}

// Error implements the error interface.
func (e *FencedError) Error() string {
	return fmt.Sprintf("%s: token %d is outdated at fence %s, which has seen token %d: another owner has taken over",
		ErrFenced, e.Token, keytext.Key(e.Key), e.Newest)
}

// Is reports whether target is ErrFenced.
func (e *FencedError) Is(target error) bool { return target == ErrFenced }

// Fence lets the transaction commit only if no transaction with a newer fencing token has passed
// the same fence. The token is that of a Leadership or a Lock, or a member's Epoch. The fence is a
// key in the transaction's keyspace, next to the guarded data, that stores the highest token seen.
// For an older token, Fence returns a *FencedError, which matches ErrFenced. The function passed to
// Update should return that error.
//
// The token is compared with the stored fence, whatever the transaction has written to that key. A
// range that the transaction deletes, before or after this call, spares the fence. To remove the
// fence, call Delete afterward.
//
// Fence only compares tokens, so a former owner still passes until a later owner has. See
// FenceOwner and Client.TakeFence for stronger guarantees.
//
// A leader that was paused does not know that it has been replaced. Checking its Context is
// therefore not enough, and its writes must carry the token.
func (t *Tx) Fence(ctx context.Context, key []byte, token uint64) error {
	if err := checkKey(key); err != nil {
		return typed(err)
	}
	if token == 0 {
		return typed(kv.Errorf(kv.Invalid,
			"the fence %s has no token: pass the token of an acquired lock or leadership", keytext.Brief(key)))
	}
	stored, err := t.storedToken(ctx, key)
	if err != nil {
		return err
	}
	t.mu.Lock()
	if t.done {
		t.mu.Unlock()
		return ErrTxDone
	}
	newest := t.space.writes.spare(key, max(stored, token))
	_, written := t.space.writes.find(key)
	t.mu.Unlock()
	if token < newest {
		return &FencedError{Key: append([]byte(nil), key...), Token: token, Newest: newest}
	}
	// An equal token needs no write: the fence is in the read set, so the commit conflicts if a
	// later owner raises it. But if the transaction has written the key itself, that write must not
	// replace the token.
	if token > stored || written {
		t.Put(key, strconv.AppendUint(nil, token, 10))
	}
	return nil
}

// storedToken reads a fence without the transaction's own writes. It returns 0 if there is none.
func (t *Tx) storedToken(ctx context.Context, key []byte) (_ uint64, failure error) {
	ctx, call := t.client.hooks.begin(ctx, CallInfo{Method: "get", Keyspace: t.space.name, Within: t.within}, key)
	defer call.end(&failure)
	t.mu.Lock()
	done := t.done
	stored, cached := t.space.reads.key(key)
	t.mu.Unlock()
	if done {
		return 0, ErrTxDone
	}
	if !cached {
		found, err := t.fetch(ctx, [][]byte{key}, forUpdate{})
		if err != nil {
			return 0, t.failed(err)
		}
		stored = found[0]
	}
	if !stored.found {
		return 0, nil
	}
	token, err := strconv.ParseUint(string(stored.value), 10, 64)
	if err != nil {
		return 0, typed(kv.Errorf(kv.Invalid, "key %s is not a fence: its value %.20q is not a fencing token",
			keytext.Key(key), stored.value))
	}
	return token, nil
}
