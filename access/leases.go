package access

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"slices"

	"github.com/kvd-db/kvd/kv"
)

// Whoever ends a lease deletes its keys, so a lease belongs to the user who asked for it. Its id says who that is: the upper half
// is a hash of the name. So every node can check it, and the leader stores no owner. Whoever may write the whole keyspace may
// use all its leases, and gets ids without a tag. The leader checks whatever depends on the keys of a lease: see kv.LeaseScope.

const leaseTagMask kv.LeaseID = -1 << 32

// leaseTag is the upper half of the ids of a user's leases. It is positive, as etcd's ids are.
func leaseTag(user string) kv.LeaseID {
	sum := sha256.Sum256([]byte(user))
	return kv.LeaseID(max(binary.BigEndian.Uint32(sum[:])>>1, 1)) << 32
}

func (r *Rights) owns(l kv.LeaseID) bool { return l&leaseTagMask == r.leaseTag }

// NameLease prepares a request of a caller who may not write the whole keyspace, and must come before
// Request. It chooses the ID of a new lease, so that the ID names the owner. If the leader has to
// check the keys of a lease, it adds the caller's kv.LeaseScope.
func (r *Rights) NameLease(q *kv.Revised, id kv.KeyspaceID) {
	q.Scope = nil
	switch l := q.Lease; {
	case r.mayWhole(kv.VerbWrite, id):
	case l != nil && l.Grant != nil:
		if l.Grant.ID == 0 {
			l.Grant.ID = r.leaseTag | kv.LeaseID(rand.Uint32())
		}
	case l != nil && (l.Revoke != 0 || r.leaseRequest(l, id) != nil), q.Transaction != nil && r.attachesToOthers(q.Transaction):
		q.Scope = &kv.LeaseScope{Owner: r.leaseTag, Writable: r.in(id).spans(kv.VerbWrite), Marks: r.sharesLeases(id)}
	}
}

// attachesToOthers reports whether a transaction may attach a key to a lease that the caller does not own.
func (r *Rights) attachesToOthers(t *kv.Transaction) bool {
	attaches := func(o kv.Operation) bool {
		return o.Put != nil && o.Put.Lease != 0 && !r.owns(o.Put.Lease) || o.Transaction != nil && r.attachesToOthers(o.Transaction)
	}
	return slices.ContainsFunc(t.Then, attaches) || slices.ContainsFunc(t.Else, attaches)
}

// Lease checks the use of a lease of a keyspace: to look at it is a read, all else a write.
func (r *Rights) Lease(v kv.Verb, id kv.KeyspaceID, l kv.LeaseID) *kv.Error {
	if err := r.checkAnyGrant(v, id); err != nil || r.owns(l) || r.scoped || r.mayWhole(v, id) {
		return err
	}
	return r.refuseIn(id, v, fmt.Sprintf("lease %d", l), "another user's lease, or one with a chosen id, needs a grant without a prefix")
}

func (r *Rights) leaseRequest(q *kv.LeaseRequest, id kv.KeyspaceID) *kv.Error {
	switch {
	case q.Grant != nil:
		return r.Lease(kv.VerbWrite, id, q.Grant.ID)
	case q.Revoke != 0:
		return r.Lease(kv.VerbWrite, id, q.Revoke)
	case q.Look != nil:
		return r.Lease(kv.VerbRead, id, q.Look.ID)
	}
	for _, l := range q.Renew {
		if err := r.Lease(kv.VerbWrite, id, l); err != nil {
			return err
		}
	}
	return r.checkAnyGrant(kv.VerbRead, id) // of a list Review leaves out what is not the caller's
}

// sharesLeases reports whether a keyspace is kv.KeyspaceLeases, and the caller may have leases there without a grant: whoever
// may write a key may bind it to one.
func (r *Rights) sharesLeases(id kv.KeyspaceID) bool {
	return r.writer && id != 0 && id == r.table.leases
}

// uses is Some, with the exception of sharesLeases.
func (r *Rights) checkAnyGrant(v kv.Verb, id kv.KeyspaceID) *kv.Error {
	if r.sharesLeases(id) {
		return nil
	}
	return r.Some(v, id)
}

// ownsMark reports whether a key is the kv.ExpiryMark of one of the caller's leases.
func (r *Rights) ownsMark(k kv.Key) bool {
	if !r.sharesLeases(k.Keyspace()) {
		return false
	}
	mark := k[kv.KeyspacePrefixBytes:]
	l := kv.MarkedLease(mark)
	return r.owns(l) && bytes.Equal(mark, kv.ExpiryMark(l))
}
