package client

import (
	"cmp"
	"context"
	"math/rand/v2"
	"slices"

	"github.com/kvd-db/kvd/kv"
)

// Append creates a key that sorts after all keys that earlier commits have appended to the prefix. The key
// is the prefix followed by one tuple element, a versionstamp of the commit's timestamp and the position
// of this call among the transaction's appends. Commit.Appended returns it. The options may give it a
// TTL or a lease.
//
// A reader that continues after the last key that it saw never misses an append, provided that nothing
// else writes new keys under the prefix. Appends do not conflict with each other, and need a range keyspace.
// The key is unknown until the commit, so a scan fails if it reaches an append of its own transaction.
// A later DeleteRange that covers the whole prefix deletes the key again.
func (t *Tx) Append(prefix, value []byte, opts ...WriteOption) {
	s := writeSettingsOf(opts)
	life, err := s.life(kv.WritePut)
	switch {
	case len(prefix) == 0:
		err = kv.Errorf(kv.Invalid, "the prefix of an append must have at least one byte")
	case len(prefix) > kv.AppendPrefixBytesMax:
		err = kv.LimitError("prefix bytes of an append", int64(kv.AppendPrefixBytesMax), int64(len(prefix)),
			"use a shorter prefix")
	case s.expect.expect.Kind != kv.ExpectNothing || life.Mode >= kv.LifeKeep:
		err = kv.Errorf(kv.Invalid, "an append creates a new key, so it can have no condition and no TTL to keep")
	}
	value = slices.Clone(value)
	// The position is known only under the attempt's mutex, which write holds while it runs the function.
	key := kv.Placeholder(prefix, rand.Uint64(), 0)
	t.write(key, cmp.Or(err, checkKey(prefix), checkValue(value)), func(o *overlay) *kv.Error {
		key.SetPosition(uint32(len(t.appends)))
		t.appends = append(t.appends, key)
		t.space.appended = true
		t.noteLife(life, s.lease)
		return o.put(key, value, kv.WritePut, kv.Expect{}, life)
	})
}

// Appended returns the key of each Tx.Append of the committed transaction, in the order of the calls.
func (c Commit) Appended() [][]byte {
	if c.appends == nil || c.Timestamp == 0 {
		return nil
	}
	keys := make([][]byte, len(*c.appends))
	for i, placeholder := range *c.appends {
		keys[i] = placeholder.At(c.Timestamp)
	}
	return keys
}

// prepareAppends checks that the cluster can store the attempt's appends, and records them in its result.
func (a *attempt) prepareAppends(ctx context.Context, done *Commit) *kv.Error {
	if a.appends == nil {
		return nil
	}
	done.appends = new(a.appends)
	for _, s := range a.sorted() {
		if !s.appended {
			continue
		}
		ks, err := a.view.keyspace(ctx, s.name)
		if err != nil {
			return err
		}
		if ks.Scheme != kv.SchemeRange {
			return kv.Errorf(kv.Invalid, "keyspace %q is a %v keyspace, but appends need a range keyspace",
				ks.Name, ks.Scheme)
		}
	}
	return a.client.router.RequireUpgrade(ctx, "appending")
}
