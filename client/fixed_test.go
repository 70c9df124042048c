package client_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/kv"
)

// snapshotEntries are the calls whose first read fixes a state.
var snapshotEntries = map[string]func(context.Context, *client.Client, func(client.Reader)) error{
	"View": func(ctx context.Context, c *client.Client, fn func(client.Reader)) error {
		return c.View(ctx, func(_ context.Context, s *client.Snapshot) error { fn(s); return nil })
	},
	"Update": func(ctx context.Context, c *client.Client, fn func(client.Reader)) error {
		_, err := c.Update(ctx, func(_ context.Context, tx *client.Tx) error { fn(tx); return nil }, client.WithMaxAttempts(1))
		return err
	},
	"Begin": func(ctx context.Context, c *client.Client, fn func(client.Reader)) error {
		tx, err := c.Begin(ctx)
		if err != nil {
			return err
		}
		fn(tx)
		_, err = tx.Commit(ctx)
		return err
	},
}

// fixedWorld returns a world whose nodes only know the timestamps that they drew. The keys "a" and
// "x" of its keyspace "two" have different leaders.
func fixedWorld(t *testing.T) (w *world, writer *client.Client) {
	w = newWorld(t, 3)
	w.do(func() { w.deaf = true })
	writer = w.open(t).In("two")
	if err := writer.Admin().CreateKeyspace(t.Context(), "two", client.ByRange([]byte("m"))); err != nil {
		t.Fatal(err)
	}
	put(t, writer, "a", "first")
	return w, writer
}

// seesFixedState checks that a snapshot has the commit before its first read, and not the one after.
// between runs after that second commit.
func seesFixedState(t *testing.T, c, writer *client.Client, between func()) {
	t.Helper()
	for name, enter := range snapshotEntries {
		put(t, writer, "x", "before "+name)
		err := enter(t.Context(), c, func(r client.Reader) {
			text(t, r, "a")
			put(t, writer, "x", "after")
			between()
			if got := text(t, r, "x"); got != "before "+name {
				t.Errorf("%s read %q", name, got)
			}
		})
		if err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestFirstReadFixesTheState(t *testing.T) {
	for name, c := range map[string]struct {
		change func(w *world)
		draws  int64 // that are sent for three snapshots
	}{
		"healthy":                {func(*world) {}, 3},
		"the core has moved":     {func(w *world) { w.core = 2 }, 3},
		"the core has no leader": {func(w *world) { w.core = 0 }, 2},
		"a refusal":              {func(w *world) { w.refusing = []kv.NodeID{1} }, 1},
		"no answer": {func(w *world) {
			w.fault = func(_ *node, q *kv.Request) fault {
				if q.IsTimestampRequest() {
					return silent
				}
				return none
			}
		}, 1},
	} {
		t.Run(name, func(t *testing.T) {
			w, writer := fixedWorld(t)
			var draws atomic.Int64
			reader := w.open(t, client.WithHooks(client.Hooks{RPC: func(_ context.Context, i client.RPCInfo) {
				if i.Method == "draw" {
					draws.Add(1)
				}
			}})).In("two")
			if _, err := reader.Get(t.Context(), []byte("a")); err != nil { // It fetches the map.
				t.Fatal(err)
			}
			w.do(func() { c.change(w) })
			seesFixedState(t, reader, writer, func() {})
			if draws.Load() > c.draws || draws.Load() == 0 {
				t.Errorf("%d draws were sent, want at most %d", draws.Load(), c.draws)
			}
		})
	}
}

// TestSlowOracle holds each draw back until the next commit has ended, or for 50 ms. A first read
// that returned without its timestamp would get one above that commit.
//
// Shows D13.
func TestSlowOracle(t *testing.T) {
	w, writer := fixedWorld(t)
	committed := make(chan struct{})
	var delayed atomic.Int64
	w.do(func() {
		w.delayDraw = func() {
			delayed.Add(1)
			select {
			case <-committed:
			case <-time.After(50 * time.Millisecond):
			}
		}
	})
	seesFixedState(t, w.open(t).In("two"), writer, func() {
		select {
		case committed <- struct{}{}:
		default:
		}
	})
	if delayed.Load() == 0 {
		t.Error("no draw was delayed")
	}
}

func TestLazySnapshotsSendNoDraw(t *testing.T) {
	w, writer := fixedWorld(t)
	w.do(func() { w.delayDraw = func() { t.Error("a lazy snapshot asked the oracle") } })
	err := w.open(t, client.WithLazySnapshots()).In("two").View(t.Context(), func(_ context.Context, s *client.Snapshot) error {
		text(t, s, "a")
		put(t, writer, "x", "after")
		if got := text(t, s, "x"); got != "after" {
			t.Errorf("read %q", got)
		}
		return nil
	})
	if err != nil {
		t.Error(err)
	}
}

// An oracle that responds late, or sheds a request, must not be avoided like a dead one.
func TestBusyOracleIsNotAvoided(t *testing.T) {
	for name, c := range map[string]struct {
		late  bool
		first fault
	}{"late": {true, none}, "shed": {false, unavailable}, "shed late": {true, unavailable}} {
		t.Run(name, func(t *testing.T) {
			w, _ := fixedWorld(t)
			reader := w.open(t).In("two")
			var draws atomic.Int64
			gaveUp := make(chan struct{})
			w.do(func() {
				if c.late {
					w.delayDraw = func() { <-gaveUp }
				}
				w.fault = func(_ *node, q *kv.Request) fault {
					if q.IsTimestampRequest() && draws.Add(1) == 1 {
						return c.first
					}
					return none
				}
			})
			read := func() {
				if err := snapshotEntries["View"](t.Context(), reader, func(r client.Reader) { text(t, r, "a") }); err != nil {
					t.Error(err)
				}
			}
			read()
			close(gaveUp)
			for reads := 0; draws.Load() < 2; reads++ {
				if reads == 200 {
					t.Fatal("the client no longer asks the oracle")
				}
				time.Sleep(10 * time.Millisecond)
				read()
			}
		})
	}
}
