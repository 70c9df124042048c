package router

import (
	"testing"

	"github.com/kvd-db/kvd/kv"
)

// A node of 0.5.0 would take a bound token for an idempotency key that it has never seen.
func TestTokensWaitForTheClusterVersion(t *testing.T) {
	for version, want := range map[kv.Version]bool{0: false, kv.VersionBoundTokens - 1: false, kv.VersionBoundTokens: true} {
		if got := (&Router{version: version}).BindsTokens(); got != want {
			t.Errorf("at version %d: got %v", version, got)
		}
	}
}
