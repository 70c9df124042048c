package mvcc

import (
	"errors"
	"sync"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kvd-db/kvd/internal/invariant"
	"github.com/kvd-db/kvd/kv"
)

// Limits of recentLocks. Locks that exceed them are read from Pebble.
const (
	recentLocksMax     = 1 << 12
	recentLockBytesMax = 4 << 10 // maximum encoded size of one lock
)

// recentLocks caches recently committed locks in encoded form, by engine key. Most locks are
// resolved within milliseconds, and a search in a large memtable costs more than the rest of the
// resolution. Every cached lock also exists in the store.
type recentLocks struct {
	mu      sync.Mutex
	at      map[string][]byte
	lookups lookupCounter
}

func (r *recentLocks) get(ek []byte) []byte {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.at[string(ek)]
}

// committed applies the lock changes of a committed batch to the cache.
func (r *recentLocks) committed(p *pendingRows) {
	if len(p.at) == 0 && len(p.spans) == 0 {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(p.spans) > 0 || r.at == nil || len(r.at)+len(p.at) > recentLocksMax {
		r.at = map[string][]byte{} // evict everything; choosing by map order would be nondeterministic
	}
	for ek, x := range p.at { // iteration order does not matter
		delete(r.at, ek)
		if x.stored != nil && len(p.at) <= recentLocksMax && len(x.stored) <= recentLockBytesMax {
			r.at[ek] = x.stored
		}
	}
}

// clear empties the cache. It is called after an ingestion or a failed commit.
func (r *recentLocks) clear() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.at = nil
}

// PutLock writes a lock.
func (b *Batch) PutLock(l *Lock) error {
	if l.Strength != Exclusive && l.Strength != Shared || l.Write > kv.WriteAdd {
		return kv.Errorf(kv.Internal,
			"lock on key %x has an invalid strength (%d) or write kind (%d); report this as a bug",
			l.Key, l.Strength, l.Write)
	}
	if invariant.Expensive && l.Strength == Exclusive {
		if err := b.checkExclusive(l); err != nil {
			return err
		}
	}
	ek := appendLockKey(nil, l.Key, l.Strength, l.ID)
	if err := b.checkNew(&b.locks, ek, l.Key); err != nil {
		return err
	}
	b.step()
	b.locks.set(ek, appendLock(nil, l))
	return nil
}

// DeleteLock removes a lock.
func (b *Batch) DeleteLock(k kv.Key, s Strength, id kv.TxID) error {
	return b.deleteLock(appendLockKey(nil, k, s, id))
}

func (b *Batch) deleteLock(ek []byte) error {
	neverWritten := b.locks.remove(ek)
	if neverWritten {
		return nil
	}
	return wrapError("deleting a lock", b.deleteKey(ek))
}

// TakeLock deletes and returns the lock that transaction id holds on k, and never another
// transaction's lock (rule F5). It considers the changes in this batch first and then the committed
// state. If the lock does not exist, TakeLock returns false and changes nothing. Only one batch at
// a time may write the locks of a partition.
func (b *Batch) TakeLock(k kv.Key, s Strength, id kv.TxID) (*Lock, bool, error) {
	ek := appendLockKey(nil, k, s, id)
	l := &Lock{Key: append(kv.Key{}, k...), Strength: s, Attempt: kv.Attempt{ID: id}}
	found, err := b.lockAt(ek, l)
	if err != nil || !found {
		return nil, false, err
	}
	return l, true, b.deleteLock(ek)
}

// lockAt decodes the lock with engine key ek into l and reports whether it exists.
func (b *Batch) lockAt(ek []byte, l *Lock) (found bool, err error) {
	if stored, known := b.locks.get(ek, l.Key); known {
		if stored == nil {
			return false, nil
		}
		return true, decodeLock(stored, l)
	}
	if stored := b.e.recent.get(ek); stored != nil {
		b.e.recent.lookups.hits.Add(1)
		return true, decodeLock(stored, l)
	}
	b.e.recent.lookups.misses.Add(1)
	stored, closer, err := b.e.db.Get(ek)
	if errors.Is(err, pebble.ErrNotFound) {
		return false, nil
	}
	if err != nil {
		return false, wrapError("reading a lock", err)
	}
	err = decodeLock(stored, l)
	_ = closer.Close() // Close only releases memory
	return true, err
}

// checkExclusive asserts that a key has at most one exclusive lock or only add locks, which LockOn relies on.
func (b *Batch) checkExclusive(l *Lock) error {
	r, err := b.e.NewReader()
	if err != nil {
		return err
	}
	defer r.Close()
	holder := l.ID
	other, ok, err := r.LockOn(l.Key)
	if err != nil {
		return err
	}
	commutes := func(o *Lock) bool { return o.Write == kv.WriteAdd && l.Write == kv.WriteAdd }
	if ok && !commutes(other) {
		if _, known := b.locks.get(appendLockKey(nil, l.Key, Exclusive, other.ID), l.Key); !known {
			holder = other.ID
		}
	}
	if last, ok := b.holders[string(l.Key)]; ok {
		var o Lock
		stored, _ := b.locks.get(appendLockKey(nil, l.Key, Exclusive, last), l.Key)
		if stored != nil && (decodeLock(stored, &o) != nil || !commutes(&o)) {
			holder = last
		}
	}
	invariant.Check(holder == l.ID, "key %x is already locked by %v and cannot be locked by %v", l.Key, holder, l.ID)
	b.holders[string(l.Key)] = l.ID
	return nil
}
