package access

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"math/rand/v2"
	"slices"

	"github.com/kvd-db/kvd/kv"
)

// Revoking a lease deletes its keys, so a lease belongs to the user that created it. The upper half
// of a lease ID is a tag: a hash of the owner's name. Every node can therefore check ownership, and
// the leader stores no owner. A user that may write the whole keyspace may use all its leases, and
// gets untagged IDs. Checks that depend on the keys of a lease are made by the leader: see
// kv.LeaseScope.

const leaseTagMask kv.LeaseID = -1 << 32

// leaseTag returns the upper half of the IDs of a user's leases. It is positive, like etcd's lease
// IDs.
func leaseTag(user string) kv.LeaseID {
	sum := sha256.Sum256([]byte(user))
	return kv.LeaseID(max(binary.BigEndian.Uint32(sum[:])>>1, 1)) << 32
}

func (r *Rights) owns(l kv.LeaseID) bool { return !r.etcd && l&leaseTagMask == r.leaseTag }

// NameLease prepares a request from a caller that may not write the whole keyspace, and must be
// called before Request. It chooses the ID of a new lease, so that the ID identifies the owner. If
// the leader has to check the keys of a lease, it adds the caller's kv.LeaseScope.
func (r *Rights) NameLease(q *kv.RevisionedRequest, id kv.KeyspaceID) {
	// Request leaves the check of other users' leases to the leader if there is a scope. One that
	// the caller has sent could claim any keys as writable, so it is discarded.
	q.Scope = nil
	switch l := q.Lease; {
	case r.etcd:
		r.shareLeases(q, id)
	case r.mayWhole(kv.VerbWrite, id):
	case l != nil && l.Grant != nil:
		if l.Grant.ID == 0 {
			l.Grant.ID = r.leaseTag | kv.LeaseID(rand.Uint32())
		}
	case l != nil && (l.Revoke != 0 || r.leaseRequest(l, id) != nil),
		q.Transaction != nil && r.attachesToOthers(q.Transaction):
		q.Scope = &kv.LeaseScope{Owner: r.leaseTag, Writable: r.in(id).spans(kv.VerbWrite), Marks: r.sharesLeases(id)}
	}
}

// attachesToOthers reports whether a transaction may attach a key to a lease that the caller does
// not own.
func (r *Rights) attachesToOthers(t *kv.Transaction) bool {
	attaches := func(o kv.Operation) bool {
		return o.Put != nil && o.Put.Lease != 0 && !r.owns(o.Put.Lease) ||
			o.Transaction != nil && r.attachesToOthers(o.Transaction)
	}
	return slices.ContainsFunc(t.Then, attaches) || slices.ContainsFunc(t.Else, attaches)
}

// Lease authorizes the use of a lease in a keyspace. Inspecting a lease requires VerbRead; every
// other use requires VerbWrite.
func (r *Rights) Lease(v kv.Verb, id kv.KeyspaceID, l kv.LeaseID) *kv.Error {
	if err := r.checkAnyGrant(v, id); err != nil || r.owns(l) || r.scoped || r.mayWhole(v, id) {
		return err
	}
	return r.refuseIn(id, v, "lease "+kv.DescribeLease(l), "using another user's lease, or choosing a lease ID, needs a grant without a prefix")
}

func (r *Rights) leaseRequest(q *kv.LeaseRequest, id kv.KeyspaceID) *kv.Error {
	switch {
	case r.etcd && (q.Grant != nil || q.Look != nil): // Review checks the keys that a lookup lists
		return r.Known()
	case r.etcd && q.List:
		return r.Lease(kv.VerbRead, id, 0)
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
	return r.checkAnyGrant(kv.VerbRead, id) // for a list, Review removes other users' leases
}

// sharesLeases reports whether id is kv.KeyspaceLeases and the caller may hold leases there without
// a grant. Any user that may write a key may attach it to such a lease.
func (r *Rights) sharesLeases(id kv.KeyspaceID) bool {
	return r.writer && id != 0 && id == r.table.leases
}

// checkAnyGrant returns an error unless the caller has verb v for some key of the keyspace, or may
// hold leases there without a grant (see sharesLeases).
func (r *Rights) checkAnyGrant(v kv.Verb, id kv.KeyspaceID) *kv.Error {
	if r.sharesLeases(id) {
		return nil
	}
	return r.Some(v, id)
}

// ownsMark reports whether k is the marker key (kv.ExpiryMark) of one of the caller's leases, whose
// deletion signals that the lease has ended.
func (r *Rights) ownsMark(k kv.Key) bool {
	if !r.sharesLeases(k.Keyspace()) {
		return false
	}
	mark := k[kv.KeyspacePrefixBytes:]
	l := kv.MarkedLease(mark)
	return r.owns(l) && bytes.Equal(mark, kv.ExpiryMark(l))
}
