package client

import (
	"context"
	"errors"
	"fmt"
	"strconv"

	"github.com/kvd-db/kvd/kv"
)

// FencedError is a transaction of somebody who does not lead, or has the lock, any more: another one has, and has written since.
type FencedError struct {
	Key           []byte // the fence
	Token, Newest uint64 // the one that was given, and the one that was seen
}

// Error says what happened.
func (e *FencedError) Error() string {
	return fmt.Sprintf("%s: token %d at the fence %q, which has seen %d: somebody else has taken over", ErrFenced, e.Token, e.Key, e.Newest)
}

// Is finds ErrFenced.
func (e *FencedError) Is(target error) bool { return target == ErrFenced }

// Fence lets the transaction commit only if nobody with a newer token has passed the same fence. The token is that of a Leadership or a
// Lock, or a member's Epoch; the fence is a key of the transaction's keyspace, which belongs to what the leadership or the lock guards.
// An older token is refused with a *FencedError (errors.Is ErrFenced), which the function given to Update returns.
//
// Fence compares tokens only: a former owner still passes until a later one has. See FenceOwner and Client.TakeFence.
//
// A leader that was stopped for a while does not know that there is another one. So it is not enough that it looks at its Context: its
// writes must carry the token. Tokens begin anew if somebody drops the keyspace of leases (kv.KeyspaceLeases): then delete the fences, too.
func (t *Tx) Fence(ctx context.Context, key []byte, token uint64) error {
	newest := uint64(0)
	p, err := t.Get(ctx, key)
	switch {
	case errors.Is(err, ErrNotFound):
	case err != nil:
		return err
	default:
		if newest, err = strconv.ParseUint(string(p.Value), 10, 64); err != nil {
			return typed(kv.Errorf(kv.Invalid, "the key %q is no fence: it holds %.20q, and no token", key, p.Value))
		}
	}
	if token < newest {
		return &FencedError{Key: append([]byte(nil), key...), Token: token, Newest: newest}
	}
	if token > newest {
		t.Put(key, strconv.AppendUint(nil, token, 10))
	}
	return nil
}
