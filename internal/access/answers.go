package access

import (
	"slices"

	"github.com/kvd-db/kvd/kv"
)

// Permit records that a request was authorized.
type Permit struct {
	Rights     *Rights // the rights that allowed it
	Request    *kv.Request
	Revisioned kv.KeyspaceID // the keyspace ID that was passed to Rights.Request
}

// Recheck returns an error if r no longer allows a request that earlier Rights allowed.
func (r *Rights) Recheck(p Permit) *kv.Error {
	if r == p.Rights {
		return nil
	}
	return r.Request(p.Request, p.Revisioned)
}

// Review returns the result of a request as the caller is allowed to see it. r must have been
// fetched after the result was produced. The arguments are not modified.
//
// If the caller has lost its rights in the meantime, a read is simply denied. A write may have been
// executed, so a denial would wrongly say that it was not. It is acknowledged if that reveals no
// data, and is otherwise reported as ambiguous.
func (r *Rights) Review(p Permit, a *kv.Response, err *kv.Error) (*kv.Response, *kv.Error) {
	if r.all && (r.locks == nil || r.Recheck(p) == nil) {
		return a, err
	}
	q := p.Request
	switch refusal := r.Recheck(p); {
	case refusal == nil:
	case !q.Writes():
		return nil, refusal
	// Only a commit acknowledgment without data may still be returned.
	case q.Commit == nil || err != nil || len(a.Sums) > 0:
		return nil, Unsure(refusal)
	}
	switch {
	case err != nil:
		return nil, r.reviewError(q, err)
	case len(a.Changes) > 0:
		return withoutIDs(a), nil
	case a.Revisioned != nil && r.etcd:
		if refusal := r.reviewSharedLeases(a, p.Revisioned); refusal != nil {
			return nil, refusal
		}
	case a.Revisioned != nil && len(a.Revisioned.Leases) > 0 && !r.mayWhole(kv.VerbRead, p.Revisioned):
		return r.ownLeases(a, q.Revisioned != nil && q.Revisioned.Scope != nil), nil
	}
	return a, nil
}

// Unsure converts the denial of a write to an Ambiguous error, for a write that may have been
// executed while it was still allowed.
func Unsure(refusal *kv.Error) *kv.Error {
	return kv.Errorf(kv.Ambiguous, "the write is now denied, but may or may not have been executed earlier: %s", refusal.Quote())
}

func (r *Rights) reviewError(q *kv.Request, err *kv.Error) *kv.Error {
	switch x := q.Revisioned; {
	case err.Kind == kv.Conflict:
		// The error names the other transaction, whose ID would let the caller abort it.
		shown := *err
		shown.ID = kv.TxID{}
		return &shown
	case err.Kind == kv.Exists && x != nil && x.Lease != nil && x.Lease.Grant != nil && r.owns(x.Lease.Grant.ID):
		return kv.Errorf(kv.Unavailable, "the randomly chosen lease ID is already in use").
			WithRemedy(": try again")
	}
	return err
}

func withoutIDs(a *kv.Response) *kv.Response {
	shown := *a
	shown.Changes = slices.Clone(a.Changes)
	for i := range shown.Changes {
		shown.Changes[i].ID = kv.TxID{}
	}
	return &shown
}

// ownLeases filters the leases in a response. It removes the attached keys that the caller may not
// read. It also removes other users' leases, unless checked says that the leader has authorized
// them.
func (r *Rights) ownLeases(a *kv.Response, checked bool) *kv.Response {
	shown, revisioned := *a, *a.Revisioned
	shown.Revisioned = &revisioned
	revisioned.Leases = nil
	for _, l := range a.Revisioned.Leases {
		if checked || r.owns(l.ID) {
			l.Keys = slices.DeleteFunc(slices.Clone(l.Keys), func(k kv.Key) bool { return !r.mayKey(kv.VerbRead, k) })
			revisioned.Leases = append(revisioned.Leases, l)
		}
	}
	return &shown
}
