package node

import (
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// TestLeasesExpireWithoutRequests checks that a new leader expires client leases even if it
// receives no request.
func TestLeasesExpireWithoutRequests(t *testing.T) {
	w := newTrio(t)
	w.run(4 * time.Second)
	for _, n := range w.nodes {
		n.Marked(w.now, Versions{Marked: kv.VersionNewest})
	}
	w.run(10 * time.Second) // the cluster's version follows
	core, _ := w.leads(kv.SystemPartition)
	if r := w.tell(core, &kv.AdminRequest{CreateKeyspace: &kv.CreateKeyspace{Name: "k", Scheme: kv.SchemeRevisioned, Partitions: 1}}); r.Err != nil {
		t.Fatal(r.Err)
	}
	p := w.tell(core, &kv.AdminRequest{Topology: &kv.TopologyQuery{Keyspace: "k"}}).Response.Topology.Partitions[0].Descriptor.Partition
	ask := func(q *kv.LeaseRequest) []kv.LeaseState {
		t.Helper()
		i, _ := w.leads(p)
		r := w.ask(i, &kv.Request{Partition: p, Revisioned: &kv.RevisionedRequest{Lease: q}})
		if r.Err != nil {
			t.Fatal(r.Err)
		}
		return r.Response.Revisioned.Leases
	}
	ask(&kv.LeaseRequest{Grant: &kv.LeaseGrant{ID: 5, TTL: 20 * time.Second}})
	leader, _ := w.leads(p)
	w.led(p, (leader+1)%3)
	w.run(25 * time.Second)
	if left := ask(&kv.LeaseRequest{List: true}); len(left) != 0 {
		t.Errorf("leases are there after their time: %+v", left)
	}
}
