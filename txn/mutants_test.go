//go:build mutants

package txn

import (
	"testing"

	"github.com/kvd-db/kvd/internal/invariant"
	"github.com/kvd-db/kvd/kv"
)

// TestMutantStrongNoAwaitCoord checks that the planted bug is no broader than its name: strong
// reads pass writes under locks, but still wait for writes under latches.
func TestMutantStrongNoAwaitCoord(t *testing.T) {
	invariant.Plant(invariant.StrongNoAwaitCoord)
	defer invariant.Plant("")
	keys := []kv.Key{kv.Key("k")}
	tb := NewTable(10)
	old, h := guard("old", key(Pipelined, "k")), guard("h", key(Exclusive, "k"))
	acquire(t, tb, old)
	wantGranted(t, tb, "old")
	tb.NoteTimestampRequest(old)
	tb.Propose(old, 10)
	lock(t, tb, h)
	tb.NoteTimestampRequest(h)
	strong := func(name string) {
		a := &Await{Owner: name, At: Strong}
		if tb.AwaitKeys(a, keys) {
			t.Fatalf("%s does not await the write under latches", name)
		}
	}
	strong("asked")
	tb.Propose(h, 20)
	strong("proposed")
	tb.Applied(old)
	wantReady(t, tb, "asked", "proposed")
	if !tb.AwaitKeys(&Await{At: Strong}, keys) || tb.AwaitKeys(&Await{At: 20}, keys) {
		t.Fatal("a strong read awaits what is proposed under locks, or a read at 20 does not")
	}
}
