package host

import (
	"testing"

	"github.com/kvd-db/kvd/kv"
)

// TestNewNodeIsAdvertisedBeforeTheSync checks that tunnels to a new node do not depend on the disk.
func TestNewNodeIsAdvertisedBeforeTheSync(t *testing.T) {
	h, err := Open(testOptions(t.TempDir()))
	if err != nil {
		t.Fatal(err)
	}
	defer h.Close()
	h.addresses.registry.Store(&[]kv.NodeInfo{{ID: 2, Address: "new:1"}, {ID: 3, Address: "replaced:1", Replaced: true}})
	for address, want := range map[string]bool{"new:1": true, "replaced:1": false, "stranger:1": false} {
		if got := h.isAdvertised(address); got != want {
			t.Errorf("isAdvertised(%q) is %v, want %v", address, got, want)
		}
	}
}
