package revision

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/kvd-db/kvd/internal/testkit/testenv"
	"github.com/kvd-db/kvd/kv"
)

// TestEntriesHaveAnEnd: no decision is longer than what nodes take, whatever a short request comes to.
func TestEntriesHaveAnEnd(t *testing.T) {
	testenv.Long(t)
	if testing.Short() {
		t.Skip("it writes 48 MB of keys")
	}
	const keys, page = 6000, 500
	w := newWorld(t, Options{})
	w.ok(&kv.RevisionedRequest{Lease: &kv.LeaseRequest{Grant: &kv.LeaseGrant{ID: 5, TTL: time.Hour}}})
	long := strings.Repeat("k", kv.KeyBytesMax-10)
	for i := 0; i < keys; i += page {
		q := then()
		for j := range page {
			q.Transaction.Then = append(q.Transaction.Then, kv.Operation{Put: &kv.RevisionPut{Key: key(fmt.Sprint(long, i+j)), Lease: 5}})
		}
		w.ok(q)
	}
	all := then(kv.Operation{Delete: &kv.RevisionDelete{Keys: prefix("")}})
	if _, err := w.do(all); kv.KindOf(asError(err)) != kv.Limit {
		t.Errorf("a deletion that no node takes: %v", err)
	}
	before := len(w.log)
	w.ok(&kv.RevisionedRequest{Lease: &kv.LeaseRequest{Revoke: 5}})
	for _, data := range w.log[before:] {
		if len(data) > entryBytesMax+1<<10 {
			t.Errorf("an entry of %d bytes", len(data))
		}
	}
	if n := w.ok(&kv.RevisionedRequest{Range: &kv.Range{Keys: prefix(""), CountOnly: true}}).Result.Count; n != 0 {
		t.Errorf("%d keys are left after the end of their lease", n)
	}
}
