package client

import (
	"context"
	"slices"

	"github.com/kvd-db/kvd/kv"
)

// known is the local knowledge about a key, from buffered writes and cached reads. ok is false if
// the key must be fetched from the store.
type known struct {
	write *buffered // nil if the key was not written
	base  seen
	ok    bool
}

// lookup returns the local knowledge about a key. t.mu must be held.
func (t *Tx) lookup(key []byte) (k known) {
	b, written := t.space.writes.find(key)
	switch {
	case written && b.kind != kv.WriteAdd:
		return known{write: b, ok: true}
	case written:
		k.write = b
	case t.space.writes.isCleared(key):
		return known{ok: true}
	}
	k.base, k.ok = t.space.reads.key(key)
	return k
}

// pair returns the key as the transaction sees it. Version is 0 if the key does not exist.
func (k *known) pair(key []byte) (Pair, *kv.Error) {
	if k.write == nil {
		if !k.base.found {
			return pairOf(key, nil, 0), nil
		}
		return pairOf(key, k.base.value, k.base.version), nil
	}
	value, there, err := k.write.over(k.base.value, k.base.found)
	if err != nil || !there {
		return pairOf(key, nil, 0), err
	}
	return pairOf(key, value, Buffered), nil
}

// Get reads one key. It returns ErrNotFound if the key does not exist.
func (t *Tx) Get(ctx context.Context, key []byte) (Pair, error) {
	return t.getOne(ctx, key, 0)
}

func (t *Tx) getOne(ctx context.Context, key []byte, claimed int) (_ Pair, failure error) {
	ctx, call := t.client.hooks.begin(ctx, CallInfo{Method: "get", Keyspace: t.space.name, Within: t.within}, key)
	defer call.end(&failure)
	pairs, err := t.get(ctx, claimed, key)
	if err != nil {
		return Pair{}, err
	}
	if pairs[0].Version == 0 {
		return Pair{}, ErrNotFound
	}
	return pairs[0], nil
}

// GetForUpdate is like Get, and also claims the key for a following write. Transactions that claim
// the same key proceed one at a time, oldest first. Younger writers of the key wait until this
// transaction commits or the claim expires after 0.1 to 0.2 seconds.
//
// A claim is not a lock: the commit still validates that the key is unchanged, as for every read.
// After repeated conflicts, Update claims keys automatically, so GetForUpdate is useful only
// for keys that are known to be heavily contended.
func (t *Tx) GetForUpdate(ctx context.Context, key []byte) (Pair, error) {
	return t.getOne(ctx, key, 1)
}

// GetMany returns a Pair for each key, in the order of keys. The Pair of a missing key has Version
// 0.
func (t *Tx) GetMany(ctx context.Context, keys ...[]byte) ([]Pair, error) {
	return t.getMany(ctx, 0, keys)
}

// GetManyForUpdate claims the keys of update as GetForUpdate does, and reads them and others as GetMany
// does. The pairs of update come first. As the transaction's first read, it takes one request if the keys
// lie in one partition.
func (t *Tx) GetManyForUpdate(ctx context.Context, update [][]byte, others ...[]byte) ([]Pair, error) {
	return t.getMany(ctx, len(update), slices.Concat(update, others))
}

func (t *Tx) getMany(ctx context.Context, claimed int, keys [][]byte) (_ []Pair, failure error) {
	info := CallInfo{Method: "get_many", Keyspace: t.space.name, Size: len(keys), Within: t.within}
	ctx, call := t.client.hooks.begin(ctx, info, nil)
	defer call.end(&failure)
	if len(keys) == 0 {
		return nil, nil
	}
	return t.get(ctx, claimed, keys...)
}

// get reads keys, and claims the given number of them, from the first on.
func (t *Tx) get(ctx context.Context, claimed int, keys ...[]byte) ([]Pair, error) {
	for _, k := range keys {
		if err := checkKey(k); err != nil {
			return nil, typed(err)
		}
	}
	all := make([]known, len(keys))
	var missing [][]byte
	var places []int
	t.mu.Lock()
	if t.done {
		t.mu.Unlock()
		return nil, ErrTxDone
	}
	for i, k := range keys {
		all[i] = t.lookup(k)
		if !all[i].ok {
			missing, places = append(missing, k), append(places, i)
		}
	}
	t.mu.Unlock()
	if len(missing) > 0 {
		claimed, _ = slices.BinarySearch(places, claimed)
		found, err := t.fetch(ctx, missing, forUpdate{t.run.age, claimed})
		if err != nil {
			return nil, t.failed(err)
		}
		for i, p := range places {
			all[p].base = found[i]
		}
	}
	pairs := make([]Pair, len(keys))
	for i := range all {
		var err *kv.Error
		if pairs[i], err = all[i].pair(keys[i]); err != nil {
			return nil, typed(err)
		}
	}
	return pairs, nil
}

// fetch reads keys from the store and adds them to the read set.
func (t *Tx) fetch(ctx context.Context, keys [][]byte, u forUpdate) ([]seen, *kv.Error) {
	ks, err := t.view.keyspace(ctx, t.space.name)
	if err != nil {
		return nil, err
	}
	found, err := t.view.getMany(ctx, ks, keys, u)
	if err != nil || t.peeks {
		return found, err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for i, k := range keys {
		t.space.reads.note(k, found[i])
	}
	return found, nil
}

// failed converts the error of a read for the caller. It records an error that requires a new
// attempt, so that the attempt cannot commit even if the transaction's function ignores the error.
func (t *Tx) failed(err *kv.Error) error {
	if err.Kind == kv.TooOld || err.Kind == kv.Conflict {
		t.mu.Lock()
		if t.overtaken == nil {
			t.overtaken = err
		}
		t.mu.Unlock()
	}
	return typed(t.explain(err))
}
