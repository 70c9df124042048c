package mvcc

import (
	"github.com/kvd-db/kvd/internal/invariant"
	"github.com/kvd-db/kvd/kv"
)

// checkOrder asserts rule B4: the versions of a key are written in timestamp order, and writes at
// the same timestamp have the same transaction ID. Rewriting an existing version is allowed.
func (b *Batch) checkOrder(k kv.Key, v Version) error {
	r, err := b.e.NewReader()
	if err != nil {
		return err
	}
	defer r.Close()
	newest, ok, err := r.Get(k, MaxTimestamp)
	if err != nil {
		return err
	}
	if w, both := b.written[string(k)]; both && (!ok || w.Timestamp > newest.Timestamp) {
		newest, ok = w, true
	}
	if ok && newest.Timestamp > v.Timestamp {
		same, found, err := r.Get(k, v.Timestamp)
		if err != nil {
			return err
		}
		invariant.Check(found && same.Timestamp == v.Timestamp && same.ID == v.ID,
			"versions of key %x must be written in timestamp order, but %v by %v follows %v by %v (rule B4)",
			k, v.Timestamp, v.ID, newest.Timestamp, newest.ID)
		return nil
	}
	invariant.Check(!ok || newest.Timestamp < v.Timestamp || newest.ID == v.ID,
		"two transactions write the key %x at %v: %v and %v (rule B4)", k, v.Timestamp, newest.ID, v.ID)
	b.written[string(k)] = v
	return nil
}

// checkResolved asserts the part of rule B4 that applies to a resolved version: an existing version
// at the same timestamp belongs to the same transaction. It also records the version for
// checkOrder.
func (b *Batch) checkResolved(k kv.Key, v Version) error {
	r, err := b.e.NewReader()
	if err != nil {
		return err
	}
	defer r.Close()
	there, ok, err := r.Get(k, v.Timestamp)
	if err != nil {
		return err
	}
	invariant.Check(!ok || there.Timestamp != v.Timestamp || there.ID == v.ID,
		"key %x already has a version at %v by %v, which conflicts with resolving transaction %v (rule B4)",
		k, v.Timestamp, there.ID, v.ID)
	w, both := b.written[string(k)]
	invariant.Check(!both || w.Timestamp != v.Timestamp || w.ID == v.ID,
		"two transactions write the key %x at %v: %v and %v (rule B4)", k, v.Timestamp, w.ID, v.ID)
	if !both || w.Timestamp < v.Timestamp {
		b.written[string(k)] = Version{Timestamp: v.Timestamp, ID: v.ID}
	}
	return nil
}

// CheckOutcome asserts that a transaction is applied only once (rule C7). A transaction that
// commits at ts must not have written another version of its anchor key above asOf. CheckOutcome
// does nothing unless the build has the tag "invariants".
func (b *Batch) CheckOutcome(anchor kv.Key, id kv.TxID, asOf, ts kv.Timestamp) error {
	if !invariant.Expensive {
		return nil
	}
	r, err := b.e.NewReader()
	if err != nil {
		return err
	}
	defer r.Close()
	c, ok, err := r.FindOutcome(anchor, id, asOf)
	if err != nil {
		return err
	}
	if w, both := b.outcomes[id]; both {
		c, ok = w, true
	}
	invariant.Check(!ok || c == ts, "transaction %v committed twice, at %v and at %v (rule C7)", id, c, ts)
	b.outcomes[id] = ts
	return nil
}
