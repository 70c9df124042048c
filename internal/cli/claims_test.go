package cli

import (
	"sync"
	"testing"

	"github.com/kvd-db/kvd/kv"
)

// A claim changes no output, so TestEveryDataFlagHasAnEffect cannot see it.
func TestForUpdateClaimsTheKey(t *testing.T) {
	a := newTestApp("")
	var mu sync.Mutex
	claimed := map[string]bool{}
	a.intercept(t, func(s *kv.Submission) bool {
		mu.Lock()
		defer mu.Unlock()
		if r := s.Request.Read; r != nil && r.Claim != (kv.Age{}) {
			for _, key := range r.Keys {
				claimed[string(key[kv.KeyspacePrefixBytes:])] = true
			}
		}
		return false
	})
	out, code := a.runScript("put a 1\nput b 2\nbegin\nget a --for-update\nget b\ncommit")
	mu.Lock()
	defer mu.Unlock()
	if code != 0 || len(claimed) != 1 || !claimed["a"] {
		t.Errorf("claimed %v with exit code %d, want only a: %s", claimed, code, out)
	}
}
