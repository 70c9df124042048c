package view

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
	"github.com/kvd-db/kvd/partition/command"
)

// Restore requests the locks and transaction records on disk, from which a new leader initializes
// its state.
type Restore struct{ Span kv.Span }

// Restored is the result of a Restore.
type Restored struct {
	Locks     []mvcc.Lock // in key order, without values
	Records   []mvcc.Record
	Sealed    bool
	Additions []RestoredAddition // one for each add lock in Locks
}

// RestoredAddition is the value of an add lock, and the newest version of its key.
type RestoredAddition struct {
	command.Addition
	Base FoundVersion
}

// readAdditions fills in Additions, from the values of the add locks.
func (x *Restored) readAdditions(r *mvcc.Reader) error {
	for i := range x.Locks {
		k := &x.Locks[i]
		if k.Write != kv.WriteAdd {
			continue
		}
		a, err := command.DecodeAddition(k.Value)
		if err != nil {
			return err
		}
		v, _, err := r.Get(k.Key, mvcc.MaxTimestamp)
		if err != nil {
			return err
		}
		k.Value = nil
		x.Additions = append(x.Additions, RestoredAddition{a, foundVersion(&v)})
	}
	return nil
}

func (x *Restore) execute(r *mvcc.Reader, p kv.PartitionID) *Result {
	state, _, err := r.ReplicaState(p)
	if err != nil {
		return Failed(err)
	}
	found := &Restored{Sealed: state.Sealed}
	err = r.Locks(x.Span, func(k *mvcc.Lock) error {
		if k.Write != kv.WriteAdd {
			k.Value = nil
		}
		found.Locks = append(found.Locks, *k)
		return nil
	})
	if err == nil {
		err = found.readAdditions(r)
	}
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

// Candidate is a key that is locked by a transaction that committed at or below the read's
// timestamp. If the lock still exists, the read treats its value as a version at Timestamp (rule
// D8a).
type Candidate struct {
	Key       kv.Key
	ID        kv.TxID
	Timestamp kv.Timestamp
}

// SetCandidates sorts candidates into Task.Candidates. A read may list its keys in any order, and
// repeatedly.
func (t *Task) SetCandidates(all []Candidate) {
	slices.SortFunc(all, func(a, b Candidate) int {
		return cmp.Or(bytes.Compare(a.Key, b.Key), cmp.Compare(a.Timestamp, b.Timestamp))
	})
	t.Candidates = slices.CompactFunc(all, func(a, b Candidate) bool {
		return a.ID == b.ID && bytes.Equal(a.Key, b.Key)
	})
}

// candidate returns the committed lock's value if it supersedes found as the newest version of key.
// Otherwise it returns nil.
func (t *Task) candidate(r *mvcc.Reader, key kv.Key, found mvcc.Version, ok bool) (*mvcc.Version, error) {
	first, _ := slices.BinarySearchFunc(t.Candidates, key, func(c Candidate, key kv.Key) int {
		return bytes.Compare(c.Key, key)
	})
	// A key has several candidates if locks were released early (rule F8). The engine has at most
	// one of those locks.
	for _, c := range t.Candidates[first:] {
		if !bytes.Equal(c.Key, key) {
			break
		}
		if ok && found.Timestamp >= c.Timestamp {
			continue // the lock is resolved, or is a late duplicate below newer versions
		}
		if k, there, err := r.LockOf(key, c.ID); err != nil {
			return nil, err
		} else if there {
			return new(k.Version(c.Timestamp, kv.TxID{})), nil
		}
	}
	return nil, nil
}

// Tails returns the tails of the appends that may create keys of a Read or Scan (rule W8).
func (t *Task) Tails() (all kv.Tails) {
	switch {
	case t.Scan != nil:
		all.AddSpan(t.Scan.Span, 0)
	case t.Read != nil:
		for _, k := range t.Read.Keys {
			all.AddKey(k, 0)
		}
	}
	return all
}

// ignoredByFollower reports whether a follower read can skip a lock because it is staged above the
// read's timestamp (rule P10).
func ignoredByFollower(k *mvcc.Lock, at kv.Timestamp) bool {
	return k.Staged > at
}
