package access

import "github.com/kvd-db/kvd/kv"

// revised checks a question to the partition of a revisioned keyspace.
func (r *Rights) revised(q *kv.Revised, id kv.KeyspaceID) *kv.Error {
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
		return r.checkAnyGrant(kv.VerbRead, id) // it may name no key
	case q.Lease != nil:
		return r.leaseRequest(q.Lease, id)
	case q.Compact != nil && r.sharesLeases(id): // clients take turns at it, and none of them needs old revisions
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

// keysIn checks keys that are sent to the partition of a keyspace.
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
	return r.checkAnyGrant(v, id) // the range may be empty
}

// transaction checks both branches, whichever is taken.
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
		return r.keysIn(id, kv.VerbWrite, o.Delete.Keys)
	case o.Transaction != nil:
		return r.transaction(o.Transaction, id)
	case o.Put != nil:
		return r.put(o.Put, id)
	}
	return r.Admin("an operation of an unknown kind")
}

func (r *Rights) put(p *kv.RevisionPut, id kv.KeyspaceID) *kv.Error {
	err := r.keysIn(id, kv.VerbWrite, kv.Keys{Key: p.Key})
	if err == nil && r.ownsMark(p.Key) && (len(p.Value) > 0 || p.Lease == 0) { // a mark is no place to store things
		err = r.Key(kv.VerbWrite, p.Key)
	}
	if err == nil && p.Lease != 0 {
		err = r.Lease(kv.VerbWrite, id, p.Lease)
	}
	return err
}
