package memory

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/kvd-db/kvd/kv"
)

const mib = 1 << 20

func mustTake(t *testing.T, b *Budget, client any, bytes int64) *Charge {
	t.Helper()
	c, err := b.Take(t.Context(), client, bytes)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func wantEmpty(t *testing.T, b *Budget) {
	t.Helper()
	if u := b.Usage(); u.Used != [classes]int64{} || u.Waiting != 0 {
		t.Errorf("the budget is still in use: %+v", u)
	}
}

func TestFloorsSurviveBulk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := New(256 * mib)
		all := mustTake(t, b, "bulk", b.Max())
		go func() { mustTake(t, b, "waiter", b.Max()).Release() }()
		synctest.Wait()
		for _, class := range []Class{Small, Standing, Page} {
			c := b.Open(class)
			if err := c.Grow(b.floor[class]); err != nil {
				t.Errorf("%v: %v", class, err)
			}
			if err := c.Grow(1); !Refused(err) {
				t.Errorf("%v beyond its floor: %v", class, err)
			}
			c.Release()
		}
		page := b.Open(Page) // as a forwarded request does
		if err := page.Wait(t.Context(), ForRead, "node", 8*mib); err != nil {
			t.Error(err)
		}
		page.Release()
		all.Release()
		synctest.Wait()
		wantEmpty(t, b)
	})
}

func TestNeverFits(t *testing.T) {
	b := New(256 * mib)
	if _, err := b.Take(t.Context(), 1, b.Max()+1); err == nil || err.Kind != kv.Limit {
		t.Errorf("got %v, want Limit", err)
	}
	wantEmpty(t, b)
}

func TestStandingMemoryBlocksNoLargeRequest(t *testing.T) {
	b := New(256 * mib)
	for {
		if _, err := b.TryTake(mib); err != nil {
			break
		}
	}
	if used := b.Usage().Used[Standing]; used != b.floor[Standing]+b.shared/2 {
		t.Errorf("standing memory has taken %d bytes", used)
	}
	mustTake(t, b, 1, b.Max())
	if second := b.Open(Bulk); !Refused(second.Grow(mib)) {
		t.Error("a second charge overdraws the budget")
	}
}

func TestClientsTakeTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := New(256 * mib)
		first := mustTake(t, b, "", b.Max())
		var order []string
		for _, client := range []string{"a", "a", "a", "b", "c"} {
			go func() {
				c := mustTake(t, b, client, b.Max())
				order = append(order, client)
				c.Release()
			}()
			synctest.Wait()
		}
		first.Release()
		synctest.Wait()
		if want := []string{"a", "b", "c", "a", "a"}; !slices.Equal(order, want) {
			t.Errorf("served %v, want %v", order, want)
		}
	})
}

// The large request gives up after each second and comes back, while smaller ones never stop.
func TestLargeRequestKeepsItsAge(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := New(256 * mib)
		ctx, stop := context.WithCancel(t.Context())
		var others sync.WaitGroup
		for client := range 40 {
			others.Go(func() {
				for ctx.Err() == nil {
					c, _ := b.Take(ctx, client, 16*mib)
					time.Sleep(300*time.Millisecond + time.Duration(client)*time.Millisecond)
					c.Release()
				}
			})
		}
		synctest.Wait()
		served := false
		for try := 0; try < 60 && !served; try++ {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			c, err := b.Take(ctx, "large", b.Max())
			cancel()
			served = err == nil
			c.Release()
		}
		stop()
		others.Wait()
		if !served {
			t.Error("the large request starves")
		}
		wantEmpty(t, b)
	})
}

// Standing memory leaves room for one large charge at a time. Each attempt has a deadline, and comes
// from a new connection. The clock is synctest's.
func TestEveryPurposeProgresses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := New(256 * mib)
		standing := b.Open(Standing)
		standing.Force(b.floor[Standing] + b.shared/2)
		var granted [purposes]atomic.Int64
		var clients sync.WaitGroup
		end := time.Now().Add(time.Minute)
		for purpose, load := range [purposes]struct{ clients, bytes int64 }{
			ForRequest: {8, 160 * mib}, ForRead: {1, b.Max()}, ForListing: {250, 100 * mib}, ForStream: {24, mib / 8},
		} {
			for range load.clients {
				clients.Go(func() {
					for c := b.Open(Bulk); time.Now().Before(end); c.Release() {
						ctx, cancel := context.WithTimeout(t.Context(), kv.RequestTimeoutDefault)
						if c.Wait(ctx, Purpose(purpose), new(int), load.bytes) == nil && time.Now().Before(end) {
							granted[purpose].Add(1)
							time.Sleep(time.Second / 2)
						}
						cancel()
					}
				})
			}
		}
		clients.Wait()
		for purpose := range purposes {
			if n := granted[purpose].Load(); n < 10 {
				t.Errorf("purpose %d had only %d of 120 turns", purpose, n)
			}
		}
		standing.Release()
		wantEmpty(t, b)
	})
}

// Two nodes fill their budgets with calls that need pages of each other, and some clients give up.
func TestForwardingNodesDoNotDeadlock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := [2]*Budget{New(256 * mib), New(256 * mib)}
		var clients sync.WaitGroup
		for client := range 60 {
			clients.Go(func() {
				random := rand.New(rand.NewPCG(1, uint64(client)))
				entry, leader := nodes[client%2], nodes[1-client%2]
				for range 20 {
					ctx, cancel := t.Context(), func() {}
					if random.IntN(4) == 0 {
						ctx, cancel = context.WithTimeout(ctx, time.Duration(random.IntN(50))*time.Millisecond)
					}
					call, err := entry.Take(ctx, client, 1+random.Int64N(entry.Max()))
					if page := leader.Open(Page); err == nil && page.Wait(ctx, ForRead, entry, 1+random.Int64N(16*mib)) == nil {
						time.Sleep(time.Millisecond)
						page.Release()
					}
					call.Release()
					cancel()
				}
			})
		}
		clients.Wait() // synctest fails the test if all of them block
		wantEmpty(t, nodes[0])
		wantEmpty(t, nodes[1])
	})
}

func listingPage(rows int, count int64) (*kv.Request, *kv.Response) {
	page := kv.Result{Rows: make([]kv.KeyValue, rows), Count: count, Resume: kv.Key("next")}
	for i := range page.Rows {
		page.Rows[i].Value = make([]byte, mib)
	}
	return &kv.Request{Revisioned: &kv.RevisionedRequest{Range: &kv.Range{}}}, &kv.Response{Revisioned: &kv.RevisedAnswer{Result: page}}
}

func TestListingQueuesForItsTotal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := New(256 * mib)
		other := mustTake(t, b, "other", 150*mib)
		var c Call
		c.Begin(t.Context(), b)
		if err := CallOf(&c).Receive(listingPage(4, 100)); !Refused(err) {
			t.Fatalf("got %v, want a refusal", err)
		}
		time.AfterFunc(time.Second, other.Release)
		if again, err := c.Restart("client"); !again || c.Bulk.Bytes() < 100*mib {
			t.Fatalf("again=%v with %d bytes: %v", again, c.Bulk.Bytes(), err)
		}
		var err *kv.Error
		pages := int64(0)
		for ; err == nil; pages++ {
			err = c.Receive(listingPage(4, 0))
		}
		if err.Kind != kv.Limit || pages != b.Max()/(4*mib) {
			t.Errorf("after %d pages: %v", pages, err)
		}
		c.End(nil)
		wantEmpty(t, b)
	})
}

func TestResponseToWriteIsNeverRefused(t *testing.T) {
	b := New(8 * mib)
	var c Call
	c.Begin(t.Context(), b)
	_, a := listingPage(20, 0)
	put := &kv.Transaction{Then: []kv.Operation{{Put: &kv.RevisionPut{Key: kv.Key("k")}}}}
	if err := c.Receive(&kv.Request{Revisioned: &kv.RevisionedRequest{Transaction: put}}, a); err != nil {
		t.Fatal(err)
	}
	if again, _ := c.Restart(1); again || c.Bulk.Bytes() < 20*mib || !b.short() {
		t.Errorf("again=%v with %d bytes", again, c.Bulk.Bytes())
	}
	c.End(nil)
	wantEmpty(t, b)
}

// grantOrder queues one charge like held for each purpose, releases held, and returns the order of
// the grants. Only one such charge may fit at a time.
func grantOrder(t *testing.T, held *Charge, queued ...Purpose) (order []Purpose) {
	var all sync.WaitGroup
	for client, purpose := range queued {
		c, bytes := held.budget.Open(held.class), held.Bytes()
		all.Go(func() {
			if err := c.Wait(t.Context(), purpose, client, bytes); err != nil {
				t.Error(err)
			}
			order = append(order, purpose)
			c.Release()
		})
		synctest.Wait()
	}
	held.Release()
	all.Wait()
	return order
}

func TestPageFloorRotates(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := New(256 * mib)
		defer mustTake(t, b, "bulk", b.Max()).Release()
		go func() { mustTake(t, b, "first in turn", b.floor[Page]+1).Release() }()
		synctest.Wait()
		for i := range b.queues {
			b.queues[i].now = b.Max() // keeps the pages behind that waiter
			if b.queues[i].length() == 0 {
				b.queues[i].served = b.Max()
			}
		}
		floor := b.Open(Page)
		floor.Force(b.floor[Page])
		got := grantOrder(t, &floor, ForRequest, ForRequest, ForRead, ForRead)
		if want := []Purpose{ForRequest, ForRead, ForRequest, ForRead}; !slices.Equal(got, want) {
			t.Errorf("granted %v, want %v", got, want)
		}
	})
}

func TestDebtEndsWithTheShortage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := New(256 * mib)
		grantOrder(t, mustTake(t, b, "bulk", b.Max()), ForRequest)
		got := grantOrder(t, mustTake(t, b, "bulk", b.Max()), ForRequest, ForRead)
		if want := []Purpose{ForRequest, ForRead}; !slices.Equal(got, want) {
			t.Errorf("granted %v, want %v", got, want)
		}
	})
}
