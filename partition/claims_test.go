package partition

import (
	"slices"
	"testing"

	"github.com/kvd-db/kvd/kv"
)

// claimPending writes a pending version of k, and claims that key with a read that lists it n times.
// The read still needs its timestamp.
func claimPending(t *testing.T, valueBytes, n int) *world {
	w := ledWorld(t, Options{})
	q := put(1, "k", string(make([]byte, valueBytes)))
	w.p.Request(1, &kv.Request{Commit: q})
	for len(w.reads) > 0 { // a large write is encoded ahead
		w.readOne(0)
	}
	w.drawn(w.draws[0], 10)
	w.p.Request(2, &kv.Request{Read: &kv.Read{
		Keys: slices.Repeat([]kv.Key{kv.Key("k")}, n), Claim: ageAt(100, kv.TxID{}), Pending: true,
		Protect: &kv.Protection{Writes: []kv.Write{{Kind: kv.WritePut, Key: kv.Key("k")}}, For: kv.ClaimTimeout},
	}})
	return w
}

// A read copies pending values in the event loop, so it waits for them instead if they are large.
func TestPendingValuesAreBounded(t *testing.T) {
	for _, c := range []struct {
		bytes, keys int
		served      bool
	}{{pendingBytesMax, 1, true}, {pendingBytesMax + 1, 1, false}, {pendingBytesMax, 2, false}} {
		w := claimPending(t, c.bytes, c.keys)
		w.drawn(w.draws[0], 11)
		if served := len(w.reads) > 0; served != c.served {
			t.Errorf("a read of %d times %d bytes is served at once: %v", c.keys, c.bytes, served)
		}
	}
}

// Without the claim, the newest pending version may have a successor that lacks its timestamp (rule F17).
func TestDisplacedClaimWaitsForPendingVersions(t *testing.T) {
	w := claimPending(t, 1, 1)
	w.p.Request(3, &kv.Request{Commit: put(2, "k", "older")})
	w.drawn(w.draws[0], 11)
	if len(w.reads) > 0 {
		t.Errorf("the read is served with %v", w.reads[0].Pending)
	}
}
