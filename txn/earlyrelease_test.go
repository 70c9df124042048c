package txn

import (
	"slices"
	"testing"

	"github.com/kvd-db/kvd/kv"
)

func lockedGuard(t *testing.T, table *Table, latches ...Latch) *Guard {
	t.Helper()
	g := &Guard{Latches: latches}
	if !table.Acquire(g) || table.NextGranted() != g || table.Blocker(g) != nil {
		t.Fatal("the guard was not granted its latches")
	}
	table.Lock(g)
	return g
}

func TestLocksHandedOnStayVisibleToReads(t *testing.T) {
	table, key := NewTable(8), kv.Key("k")
	first := lockedGuard(t, table, Latch{Span: kv.Span{Start: key}, Mode: Exclusive, Write: Pending{Value: []byte("1")}})
	table.ReleaseResolvedEarly(first, 5)
	second := lockedGuard(t, table, Latch{Span: kv.Span{Start: key}, Mode: Exclusive})
	if p, ok := table.Newest(key); !ok || p.Timestamp != 5 || string(p.Value) != "1" {
		t.Errorf("the next writer builds on %+v, %v", p, ok)
	}
	var found []*Guard
	table.LocksOn(key, func(_ kv.Key, g *Guard) bool { found = append(found, g); return true })
	if !slices.Equal(found, []*Guard{first, second}) || !table.AwaitKeys(&Await{At: Strong}, []kv.Key{key}) {
		t.Errorf("a read finds %d of 2 locks, or waits for one", len(found))
	}
	table.Unlock(first)
	table.Unlock(second)
	if table.Len()+table.Locks() != 0 {
		t.Errorf("%d keys and %d locks are left", table.Len(), table.Locks())
	}
}

// The entry that releases the locks names their keys, so a split must not move them first.
func TestLocksHandedOnDelayASplit(t *testing.T) {
	table, upper := NewTable(8), kv.Span{Start: kv.Key("m")}
	g := lockedGuard(t, table, Latch{Span: kv.Span{Start: kv.Key("x")}, Mode: Shared})
	if table.ReleaseResolvedEarly(g, 0); table.User(upper) != g {
		t.Error("the span counts as unused before the release is applied")
	}
	if table.Unlock(g); table.User(upper) != nil {
		t.Error("the span is still in use after the release")
	}
}
