package transactions

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

// A lease too large for the leader to list its keys ends at one revision, also on a replica that
// applies the puts and the revocation together after a restart.
func TestLargeLeaseEndsAtOneRevision(t *testing.T) {
	const keys, page, lease = 10_000, 1000, 7
	c := cluster.Start(t, 3)
	c.MustCLI(t, "keyspace", "create", "events", "--scheme", "revisioned")
	c.WaitHealthy(t)
	c.Nodes[2].Kill(t)
	ctx, cancel := context.WithTimeout(t.Context(), 2*cluster.Patience)
	defer cancel()
	r := c.Client(t).Admin().Router()
	ks, err := r.Keyspace(ctx, "events")
	if err != nil {
		t.Fatal(err)
	}
	// A write whose response was lost is repeated. If it is then refused, it had happened.
	ask := func(q *kv.RevisionedRequest) (a *kv.RevisedAnswer) {
		c.Eventually(t, "the keyspace answers", func() error {
			switch response, err := r.Revisioned(ctx, ks, q); {
			case err == nil:
				a = response.Revisioned
			case err.Kind != kv.Exists && err.Kind != kv.NoLease:
				return err
			}
			return nil
		})
		return a
	}
	ask(&kv.RevisionedRequest{Lease: &kv.LeaseRequest{Grant: &kv.LeaseGrant{ID: lease, TTL: time.Hour}}})
	for first := 0; first < keys; first += page {
		puts := &kv.Transaction{}
		for i := range page {
			key := ks.FullKey(fmt.Appendf(nil, "event/%06d", first+i))
			puts.Then = append(puts.Then, kv.Operation{Put: &kv.RevisionPut{Key: key, Lease: lease}})
		}
		ask(&kv.RevisionedRequest{Transaction: puts})
	}
	before := ask(&kv.RevisionedRequest{Lease: &kv.LeaseRequest{Look: &kv.LeaseLook{ID: lease, Keys: true}}})
	if n := len(before.Leases[0].Keys); n != keys {
		t.Errorf("the lease has %d keys", n)
	}
	ask(&kv.RevisionedRequest{Lease: &kv.LeaseRequest{Revoke: lease}})
	all := kv.Keys{Key: ks.FullKey([]byte("event/")), End: ks.FullKey([]byte("event0"))}
	if a := ask(&kv.RevisionedRequest{Range: &kv.Range{Keys: all, CountOnly: true}}); a.Result.Count != 0 || a.Revision != before.Revision+1 {
		t.Errorf("%d keys at revision %d; the last put made %d", a.Result.Count, a.Revision, before.Revision)
	}
	c.Nodes[2].Restart(t)
	c.WaitHealthy(t)
	c.Check(t)
}
