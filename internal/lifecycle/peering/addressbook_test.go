package peering

import (
	"fmt"
	"testing"

	"github.com/kvd-db/kvd/kv"
)

// tried are the places where a node is looked for, if it is found at none of n.
func tried(b *AddressBook, id kv.NodeID, n int) (places []string) {
	for range n {
		at := b.Find(id)
		places = append(places, at)
		b.NotFound(id, at)
	}
	return places
}

func TestANodeIsLookedForWhereverItMayBe(t *testing.T) {
	b := NewAddressBook()
	b.SetRegistry([]kv.NodeInfo{{ID: 2, Address: "disk"}})
	b.Suggest(2, "hearsay")
	b.Announce(2, "itself")
	b.SetRegistry([]kv.NodeInfo{{ID: 2, Address: "registry"}}) // older than what it says, perhaps
	if got := fmt.Sprint(tried(b, 2, 5)); got != "[itself registry disk hearsay itself]" {
		t.Errorf("tried %s", got)
	}
	for i := range 2 * triesMax {
		b.Announce(2, fmt.Sprint("other ", i))
	}
	all := tried(b, 2, 3*triesMax)
	seen := map[string]bool{}
	for _, a := range all {
		seen[a] = true
	}
	if !seen["registry"] || len(seen) > triesMax+1 {
		t.Errorf("tried %q, which must be few and have the registry's", all)
	}
	if b.Find(3) != "" || b.NotFound(3, "") {
		t.Error("something is known of a node that nobody has named")
	}
}

func TestClientsHearWhereANodeIs(t *testing.T) {
	b := NewAddressBook()
	registry := []kv.NodeInfo{{ID: 2, Address: "old"}, {ID: 3, Address: "other"}, {ID: 4, Address: "gone", Replaced: true}}
	b.SetRegistry(registry)
	b.Announce(2, "new")
	b.Announce(4, "new")
	if got := b.WithAnnounced(registry); got[0].Address != "new" || got[1].Address != "other" || got[2].Address != "gone" || registry[0].Address != "old" {
		t.Errorf("corrected to %v", got)
	}
	b.NotFound(2, "new")
	if got := b.WithAnnounced(registry); got[0].Address != "old" {
		t.Errorf("node 2 is told to be at %s, where it was not found", got[0].Address)
	}
}
