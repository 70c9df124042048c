package client

import (
	"context"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// NewAge returns the age of a transaction that begins now.
func (d delegate) NewAge(p Priority) kv.Age { return newAge(d.router, p, time.Now()) }

// GetForUpdate is like Tx.GetForUpdate, for a transaction that is later resumed with age and lost.
// The Pair of a missing key has Version 0.
func (delegate) GetForUpdate(ctx context.Context, s *Snapshot, key []byte, age kv.Age, lost int) (Pair, error) {
	if err := checkKey(key); err != nil {
		return Pair{}, typed(err)
	}
	ks, err := s.view.keyspace(ctx, s.keyspace)
	if err != nil {
		return Pair{}, typed(err)
	}
	s.view.claims.protected = lost >= 2 // by ClaimReads
	found, err := s.view.getMany(ctx, ks, [][]byte{key}, forUpdate{age, 1})
	if err != nil {
		return Pair{}, typed(err)
	}
	p, err := (&known{base: found[0]}).pair(key)
	return p, typed(err)
}
