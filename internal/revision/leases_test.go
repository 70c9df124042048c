package revision

import (
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// TestRevokedLeasesAreForgotten: they take no memory until the end that they would have had.
func TestRevokedLeasesAreForgotten(t *testing.T) {
	w := newWorld(t, Options{})
	for id := range kv.LeaseID(5) {
		w.ok(&kv.RevisionedRequest{Lease: &kv.LeaseRequest{Grant: &kv.LeaseGrant{ID: id + 1, TTL: time.Duration(id+1) * time.Hour}}})
	}
	for _, id := range []kv.LeaseID{3, 1, 5, 4} {
		w.ok(&kv.RevisionedRequest{Lease: &kv.LeaseRequest{Revoke: id}})
	}
	if l := w.p.lead.leases; len(l.ends) != 1 || l.ends[0].id != 2 {
		t.Errorf("%d leases are remembered, one is left", len(l.ends))
	}
}

// TestRenewedLeasesHoldUpNone: one that was not renewed ends in its time, however many others were.
func TestRenewedLeasesHoldUpNone(t *testing.T) {
	const last, ttl = 3 * leasesEndedMax, 10 * time.Second
	w := newWorld(t, Options{})
	for id := range kv.LeaseID(last) {
		w.ask(&kv.RevisionedRequest{Lease: &kv.LeaseRequest{Grant: &kv.LeaseGrant{ID: id + 1, TTL: ttl}}})
	}
	w.pass(ttl - 100*time.Millisecond)
	renewed := make([]kv.LeaseID, last-1)
	for i := range renewed {
		renewed[i] = kv.LeaseID(i + 1)
	}
	w.ok(&kv.RevisionedRequest{Lease: &kv.LeaseRequest{Renew: renewed}})
	w.pass(100 * time.Millisecond)
	if l := &w.p.lead.leases; l.has(last) || l.len() != last-1 {
		t.Errorf("%d leases are left, of %d that were renewed; one that was not: %t", l.len(), last-1, l.has(last))
	}
}
