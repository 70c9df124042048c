package lifecycle

import (
	"testing"

	"github.com/kvd-db/kvd/kv"
)

// TestCopyFromBeforeTheFirstRegistry copies a founder's directory before the core has sent its
// registry, and starts the copy at another address without --join.
func TestCopyFromBeforeTheFirstRegistry(t *testing.T) {
	v := newVillage(t)
	v.startStray("a:1")
	original := v.nodes["a:1"]
	clone := v.start(original.Store(), "b:1")
	if _, err := clone.consultPeers(clone); kv.KindOf(err) != kv.Denied {
		t.Errorf("the copy starts beside its original: %v", err)
	}
	v.stop(original)
	if _, err := clone.consultPeers(clone); err != nil {
		t.Errorf("the moved directory does not start: %v", err)
	}
}
