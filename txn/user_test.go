package txn

import (
	"testing"

	"github.com/kvd-db/kvd/kv"
)

func TestUserFindsWhoWaitsOutsideOfTheSpan(t *testing.T) {
	upper := kv.Span{Start: kv.Key("m"), End: kv.Key("z")}
	tb := NewTable(8)
	want := func(g *Guard) {
		t.Helper()
		if got := tb.User(upper); got != g {
			t.Fatalf("the user is %+v, not %+v", got, g)
		}
	}
	holder := guard("holder", key(Exclusive, "a"))
	acquire(t, tb, holder)
	wantGranted(t, tb, "holder")
	tb.Lock(holder)
	want(nil)

	waiter := guard("waiter", key(Exclusive, "a"), key(Exclusive, "q"))
	acquire(t, tb, waiter)
	wantGranted(t, tb, "waiter")
	want(waiter)
	tb.Wait(waiter, holder) // it has no latch now
	want(waiter)
	tb.Drop(waiter)
	want(nil)

	across := guard("across", span(Shared, "c", "n"))
	acquire(t, tb, across, guard("below", span(Shared, "b", "m")))
	wantGranted(t, tb, "across", "below")
	want(across)
	tb.Lock(across)
	want(across)
	tb.Unlock(across)
	want(nil)
}
