package revisioned

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/kvd-db/kvd/internal/sim/check"
	"github.com/kvd-db/kvd/kv"
)

// lease collects all observations of one lease.
type lease struct {
	granted *Op
	ttl     time.Duration
	lives   []*Op       // operations that saw the lease alive
	renewed []*Op       // operations that reset its TTL
	dead    *Op         // the first operation that saw it ended
	ended   kv.Revision // the revision that deleted its keys
	revoked check.Time  // call time of the first revocation
}

func (j *judge) lease(id kv.LeaseID) *lease {
	l := j.leases[id]
	if l == nil {
		l = &lease{revoked: check.Never}
		j.leases[id] = l
	}
	return l
}

// judgeLeases checks that leases last for their TTL, never reappear after ending, and leave no keys
// behind.
func (j *judge) judgeLeases() {
	for _, o := range j.h.Ops {
		if q := o.Asked.Lease; q != nil && q.Grant != nil && o.Answer != nil {
			j.granted(o, &o.Answer.Leases[0])
		}
	}
	for _, o := range j.h.Ops {
		if q := o.Asked.Lease; q != nil {
			j.said(o, q)
		} else if o.Asked.Transaction != nil {
			j.held(o)
		}
	}
	for _, id := range slices.Sorted(maps.Keys(j.leases)) {
		if l := j.leases[id]; l.granted != nil {
			j.lifetime(id, l)
		}
	}
}

func (j *judge) granted(o *Op, s *kv.LeaseState) {
	l := j.lease(s.ID)
	if l.granted != nil || s.ID == 0 || o.Asked.Lease.Grant.ID != 0 && o.Asked.Lease.Grant.ID != s.ID {
		j.found("leases are unique", fmt.Sprintf("lease %d was granted", s.ID), l.granted, o)
		return
	}
	if s.TTL < o.Asked.Lease.Grant.TTL {
		j.found("leases live as long as promised", fmt.Sprintf("lease %d was granted for %v", s.ID, s.TTL), o)
	}
	l.granted = o
	l.ttl = s.TTL
	l.lives = append(l.lives, o)
	l.renewed = append(l.renewed, o)
}

// said records the state of each lease that a lease request has observed.
func (j *judge) said(o *Op, q *kv.LeaseRequest) {
	if q.Revoke != 0 {
		l := j.lease(q.Revoke)
		l.revoked = min(l.revoked, o.Call)
		if o.Answer != nil || o.Refused == kv.NoLease {
			l.gone(o)
		}
		if o.Answer != nil {
			if left := j.m.attached(q.Revoke, o.Answer.Revision); len(left) > 0 {
				j.found("leases end at once", fmt.Sprintf("lease %d was revoked, and still has %q at revision %d",
					q.Revoke, left, o.Answer.Revision), o)
			}
		}
		return
	}
	if o.Answer == nil || q.Grant != nil {
		return
	}
	listed := map[kv.LeaseID]bool{}
	for _, s := range o.Answer.Leases {
		listed[s.ID] = true
		l := j.lease(s.ID)
		if s.TTL == 0 {
			l.gone(o)
			continue
		}
		l.lives = append(l.lives, o)
		if len(q.Renew) > 0 {
			l.renewed = append(l.renewed, o)
		}
		if q.Look != nil && q.Look.Keys {
			j.looked(o, &s)
		}
	}
	for id, l := range j.leases {
		if q.List && !listed[id] && l.granted != nil && l.granted.Return < o.Call {
			l.gone(o)
		}
	}
}

// looked checks the keys that a response lists for a lease.
func (j *judge) looked(o *Op, s *kv.LeaseState) {
	var keys []string
	for _, k := range s.Keys {
		keys = append(keys, string(k))
	}
	if want := j.m.attached(s.ID, o.Answer.Revision); !slices.Equal(slices.Sorted(slices.Values(keys)), want) {
		j.found("leases know their keys", fmt.Sprintf("lease %d was reported with the keys %q, but at revision %d it has %q", s.ID, keys, o.Answer.Revision, want), o)
	}
}

// gone records a response that reports the lease as missing.
func (l *lease) gone(o *Op) {
	if l.granted != nil && l.granted.Return < o.Call && (l.dead == nil || o.Return < l.dead.Return) {
		l.dead = o
	}
}

// held records the state of the leases to which a transaction attaches keys.
func (j *judge) held(o *Op) {
	if o.Refused == kv.NoLease {
		if ids := named(o.Asked.Transaction); len(ids) == 1 {
			j.lease(ids[0]).gone(o)
		}
		return
	}
	if !o.wrote() {
		return
	}
	r := o.Answer.Revision
	for _, c := range j.h.Log[j.at[r-1]:j.at[r]] {
		if c.Lease == 0 {
			continue
		}
		l := j.lease(c.Lease)
		l.lives = append(l.lives, o)
		if l.ended != 0 && l.ended < r {
			j.found("dead leases hold nothing", fmt.Sprintf("lease %d ended at revision %d", c.Lease, l.ended), o)
		}
	}
}

// named returns the leases to which a transaction refers.
func named(t *kv.Transaction) (ids []kv.LeaseID) {
	for _, op := range slices.Concat(t.Then, t.Else) {
		switch {
		case op.Put != nil && op.Put.Lease != 0 && !op.Put.KeepLease && !slices.Contains(ids, op.Put.Lease):
			ids = append(ids, op.Put.Lease)
		case op.Transaction != nil:
			ids = append(ids, named(op.Transaction)...)
		}
	}
	return ids
}

// lifetime checks that a lease neither expired early nor was seen alive after its end.
func (j *judge) lifetime(id kv.LeaseID, l *lease) {
	gone := check.Never // upper bound for the end of the lease
	if l.dead != nil {
		gone = l.dead.Return
	}
	if l.ended != 0 {
		gone = min(gone, j.known[l.ended])
	}
	if i := slices.IndexFunc(l.lives, func(o *Op) bool { return o.Call > gone }); i >= 0 {
		j.found("dead leases stay dead", fmt.Sprintf("lease %d was gone %s, at revision %d", id, clock(gone), l.ended),
			l.dead, l.lives[i])
	}
	if l.revoked < gone {
		return
	}
	least := check.Time(float64(l.ttl) * (1 - j.h.Drift))
	if i := slices.IndexFunc(l.renewed, func(o *Op) bool {
		return o.Call <= gone &&
			gone-j.h.still(o.Call, gone) < o.Call+least
	}); i >= 0 {
		j.found("leases live as long as promised", fmt.Sprintf("lease %d of %v was gone %s, at revision %d",
			id, l.ttl, clock(gone), l.ended), l.renewed[i], l.dead)
	}
}

// stillCounts is the part of a pause that may still count toward a TTL, because the leader is not
// notified of pauses.
const stillCounts = check.Time(200 * time.Millisecond)

// still returns the paused time within an interval that does not count toward TTLs.
func (h *History) still(from, to check.Time) (sum check.Time) {
	for _, p := range h.Still {
		sum += max(0, min(to, p.To)-max(from, p.From)-stillCounts)
	}
	return sum
}
