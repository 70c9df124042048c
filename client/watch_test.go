package client_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/test/harness/watching"
)

// TestWatchThroughFaults: lost answers, refusals, elections and splits leave nothing out, and tell nothing twice.
func TestWatchThroughFaults(t *testing.T) {
	w := newWorld(t, 3)
	c := w.open(t)
	rng := rand.New(rand.NewPCG(3, 4))
	w.do(func() {
		w.fault = func(_ *node, q *kv.Request) fault {
			if q.Scan == nil {
				return none
			}
			if rng.IntN(60) == 0 {
				w.elect(w.partOf("default", "a"))
			}
			f := fault(rng.IntN(60))
			if f > notLeader {
				return none
			}
			return f
		}
	})
	f := watching.NewFollower()
	f.Follow(t.Context(), t, c, 0)
	const transactions = 200
	wrote := make(chan map[client.Timestamp]string)
	go func() {
		first := watching.WriteTriples(t.Context(), t, c, transactions/2)
		w.do(func() { w.split(kv.MakeKey(1, []byte("b"))) })
		for at, text := range watching.WriteTriples(t.Context(), t, c, transactions/2) {
			first[at] = text
		}
		wrote <- first
	}()
	for n := 20; n <= transactions; n += 20 {
		f.Follow(t.Context(), t, c, n)
	}
	f.Check(t, <-wrote)
}

// events are those of a watch, as text, up to one that says end.
func events(t *testing.T, c *client.Client, end string, opts ...client.WatchOption) (told string, failed error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	return eventsOr(ctx, c, end, func() {}, opts...)
}

// eventsOr is events, and calls begun when the watch has begun.
func eventsOr(ctx context.Context, c *client.Client, end string, begun func(), opts ...client.WatchOption) (told string, failed error) {
	for e, err := range c.Watch(ctx, client.Prefix([]byte("k")), opts...) {
		if err != nil {
			return told, err
		}
		if told == "" {
			begun()
		}
		told += fmt.Sprintf("%v %s=%s", e.Kind, e.Pair.Key, e.Pair.Value)
		if e.Prev != nil {
			told += fmt.Sprintf(" over %s", e.Prev.Value)
		}
		if told += "; "; strings.HasSuffix(told, end) {
			break
		}
	}
	return told, nil
}

// TestWatchBegins with what is there, after a timestamp, or at a place.
func TestWatchBegins(t *testing.T) {
	c := newWorld(t, 3).open(t)
	put(t, c, "j", "0")
	put(t, c, "k1", "1")
	first, err := c.Put(t.Context(), []byte("k2"), []byte("2"))
	if err != nil {
		t.Fatal(err)
	}
	put(t, c, "k1", "3")
	if _, err := c.Delete(t.Context(), []byte("k2")); err != nil {
		t.Fatal(err)
	}
	for _, x := range []struct {
		end, want string
		opts      []client.WatchOption
	}{
		{"resolved =; ", "put k1=3; resolved =; ", []client.WatchOption{client.WithInitialScan()}},
		{"delete k2=; ", "resolved =; put k1=3; delete k2=; ", []client.WatchOption{client.FromTimestamp(first.Timestamp)}},
		{"over 2; ", "resolved =; put k1=3 over 1; delete k2= over 2; ", []client.WatchOption{client.FromTimestamp(first.Timestamp), client.WithPrev()}},
	} {
		if told, err := events(t, c, x.end, x.opts...); told != x.want || err != nil {
			t.Errorf("%q, %v; want %q", told, err, x.want)
		}
	}
	for name, opts := range map[string][]client.WatchOption{
		"both":          {client.WithInitialScan(), client.FromTimestamp(first.Timestamp)},
		"no place":      {client.ResumeFrom(client.ResumeToken("yesterday"))},
		"another place": {client.ResumeFrom(client.ResumeToken("w1.1.77.5"))},
	} {
		if told, err := events(t, c, "never", opts...); kv.KindOf(err) != kv.Invalid {
			t.Errorf("%s: %q, %v", name, told, err)
		}
	}
}

// TestWatchEnds with an error that says why.
func TestWatchEnds(t *testing.T) {
	w := newWorld(t, 3)
	c := w.open(t)
	ctx, cancel := context.WithCancel(t.Context())
	told, why := client.WatchChan(ctx, c, client.All())
	if e := <-told; e.Kind != client.Resolved {
		t.Errorf("%+v", e)
	}
	cancel()
	for range told { // what was on its way
	}
	if err := why(); !errors.Is(err, context.Canceled) {
		t.Errorf("canceled: %v", err)
	}
}

// TestWatchChanLeavesNoGap: what comes after the end of the context follows what came before, so that its places can be used.
func TestWatchChanLeavesNoGap(t *testing.T) {
	c := newWorld(t, 1).open(t)
	before := put(t, c, "before", "")
	const keys = 5000
	if _, err := c.Update(t.Context(), func(_ context.Context, tx *client.Tx) error {
		for i := range keys {
			tx.Put(fmt.Appendf(nil, "k%04d", i), nil)
		}
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	told, why := client.WatchChan(ctx, c, client.Prefix([]byte("k")), client.FromTimestamp(before.Timestamp))
	next := 0
	for e := range told {
		if e.Kind == client.Resolved {
			continue
		}
		if want := fmt.Sprintf("k%04d", next); string(e.Pair.Key) != want {
			t.Fatalf("%s came after the end, and %s did not", e.Pair.Key, want)
		}
		if next++; next == 10 {
			cancel()
		}
	}
	for range 2 {
		if err := why(); !errors.Is(err, context.Canceled) {
			t.Errorf("it ended with %v", err)
		}
	}
}

// TestWatchHoldsItsPlace alone: what was told already may be collected, however long the watch goes on.
func TestWatchHoldsItsPlace(t *testing.T) {
	c := newWorld(t, 1).open(t)
	for e, err := range c.Watch(t.Context(), client.All(), client.WithInitialScan()) {
		if err != nil {
			t.Fatal(err)
		}
		if n := client.Holds(c); e.Kind == client.Resolved && n != 1 {
			t.Errorf("%d timestamps are held", n)
		}
		break
	}
	if n := client.Holds(c); n != 0 {
		t.Errorf("%d timestamps are held after the end", n)
	}
}
