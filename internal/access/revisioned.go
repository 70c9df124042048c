package access

import "github.com/kvd-db/kvd/kv"

// revisioned authorizes a request to a revisioned keyspace.
func (r *Rights) revisioned(q *kv.RevisionedRequest, id kv.KeyspaceID) *kv.Error {
	if q.Scope != nil {
		scoped := *r
		scoped.scoped = true
		r = &scoped
	}
	switch {
	case q.Range != nil:
		return r.keysIn(id, kv.VerbRead, q.Range.Keys)
	case q.Changes != nil:
		return r.keysIn(id, kv.VerbRead, q.Changes.Keys)
	case q.Transaction != nil:
		if err := r.transaction(q.Transaction, id); err != nil {
			return err
		}
		return r.checkAnyGrant(kv.VerbRead, id) // even a transaction without keys needs some grant
	case q.Lease != nil:
		return r.leaseRequest(q.Lease, id)
	// Any client may compact the leases keyspace: none needs its old revisions.
	case q.Compact != nil && r.sharesLeases(id):
		return nil
	case q.Compact != nil:
		return r.whole(kv.VerbWrite, id, "a compaction")
	case q.Digest != nil:
		return r.whole(kv.VerbRead, id, "a digest")
	case q.State != nil && *q.State == kv.StateQuery{Gaps: q.State.Gaps}:
		return r.checkAnyGrant(kv.VerbRead, id)
	}
	return r.Admin("this request to keyspace " + r.keyspace(id).Name)
}

// keysIn authorizes keys that were sent to the partition of keyspace id.
func (r *Rights) keysIn(id kv.KeyspaceID, v kv.Verb, k kv.Keys) *kv.Error {
	switch {
	case k.Key.Keyspace() != id:
		return r.refuseIn(id, v, "keys of another keyspace", "send them to their own partition")
	case len(k.End) == 0 && r.ownsMark(k.Key):
		return nil
	}
	if err := r.Keys(v, k); err != nil {
		return err
	}
	return r.checkAnyGrant(v, id) // even an empty range needs some grant
}

// transaction authorizes the comparisons and both branches, regardless of which one is taken.
func (r *Rights) transaction(q *kv.Transaction, id kv.KeyspaceID) *kv.Error {
	for _, branch := range [...][]kv.Operation{q.Then, q.Else} {
		for i := range branch {
			if err := r.operation(&branch[i], id); err != nil {
				return err
			}
		}
	}
	for i := range q.Compares {
		if err := r.keysIn(id, kv.VerbRead, q.Compares[i].Keys); err != nil {
			return err
		}
	}
	return nil
}

func (r *Rights) operation(o *kv.Operation, id kv.KeyspaceID) *kv.Error {
	switch {
	case o.Range != nil:
		return r.keysIn(id, kv.VerbRead, o.Range.Keys)
	case o.Delete != nil:
		return r.change(id, o.Delete.Keys, o.Delete.Previous)
	case o.Transaction != nil:
		return r.transaction(o.Transaction, id)
	case o.Put != nil:
		return r.put(o.Put, id)
	}
	return r.Admin("an operation of an unknown kind")
}

// change authorizes a put or a deletion. An etcd user may be allowed to write keys that it may not
// read, so the previous values need a check of their own.
func (r *Rights) change(id kv.KeyspaceID, k kv.Keys, previous bool) *kv.Error {
	if err := r.keysIn(id, kv.VerbWrite, k); err != nil || !previous {
		return err
	}
	return r.keysIn(id, kv.VerbRead, k)
}

func (r *Rights) put(p *kv.RevisionPut, id kv.KeyspaceID) *kv.Error {
	err := r.change(id, kv.Keys{Key: p.Key}, p.Previous)
	// Storing data in a lease's marker key needs an ordinary grant.
	if err == nil && r.ownsMark(p.Key) && (len(p.Value) > 0 || p.Lease == 0) {
		err = r.Key(kv.VerbWrite, p.Key)
	}
	if err == nil && p.Lease != 0 {
		err = r.Lease(kv.VerbWrite, id, p.Lease)
	}
	return err
}
