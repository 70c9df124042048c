package view

import (
	"bytes"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
)

// Restore asks for the locks and records that are on the disk: with them a new leader begins.
type Restore struct{ Span kv.Span }

// Restored is what was there.
type Restored struct {
	Locks   []mvcc.Lock // by key; values are left out
	Records []mvcc.Record
	Sealed  bool
}

func (x *Restore) execute(r *mvcc.Reader, p kv.PartitionID) *Result {
	state, _, err := r.ReplicaState(p)
	if err != nil {
		return Failed(err)
	}
	found := &Restored{Sealed: state.Sealed}
	err = r.Locks(x.Span, func(k *mvcc.Lock) error {
		k.Value = nil
		found.Locks = append(found.Locks, *k)
		return nil
	})
	if err == nil {
		err = r.Records(x.Span, func(k *mvcc.Record) error {
			found.Records = append(found.Records, *k)
			return nil
		})
	}
	if err != nil {
		return Failed(err)
	}
	return &Result{Restored: found}
}

// Candidate is a key whose lock belongs to a transaction that is committed at or below the read's
// timestamp: the lock's value is a version at Timestamp, if the lock is still there (rule D8a).
type Candidate struct {
	Key       kv.Key
	ID        kv.TxID
	Timestamp kv.Timestamp
}

// candidate is what a read of a key must take for its newest version beside found, nil if that is it.
func (t *Task) candidate(r *mvcc.Reader, key kv.Key, found mvcc.Version, ok bool) (*mvcc.Version, error) {
	for i := range t.Candidates {
		c := &t.Candidates[i]
		if !bytes.Equal(c.Key, key) {
			continue
		}
		k, there, err := r.LockOn(key)
		if err != nil {
			return nil, err
		}
		if !there || k.ID != c.ID || ok && found.Timestamp >= c.Timestamp {
			return nil, nil // resolved meanwhile, or a late copy under newer versions
		}
		return &mvcc.Version{Timestamp: c.Timestamp, Value: k.Value, Tombstone: k.Write == kv.WriteDelete}, nil
	}
	return nil, nil
}

// ignoredByFollower is the same for a lock in the engine.
func ignoredByFollower(k *mvcc.Lock, at kv.Timestamp) bool {
	return k.Staged > at
}
