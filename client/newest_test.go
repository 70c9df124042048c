package client_test

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/kvd-db/kvd/client"
)

// rounds is a number that each commit raises in all keys of several partitions, which different nodes lead: every state
// has one number, and it is not below that of the last commit that had ended when a read began.
type rounds struct {
	keys [][]byte
	done atomic.Int64
	stop atomic.Bool
}

func (x *rounds) raise(ctx context.Context, c *client.Client) error {
	next := int64(0)
	_, err := c.Update(ctx, func(ctx context.Context, tx *client.Tx) error {
		found, err := tx.GetMany(ctx, x.keys...)
		if err != nil {
			return err
		}
		n, err := oneState(found)
		next = n + 1
		for _, k := range x.keys {
			tx.Put(k, strconv.AppendInt(nil, next, 10))
		}
		return err
	})
	for was := x.done.Load(); err == nil && was < next && !x.done.CompareAndSwap(was, next); was = x.done.Load() {
	}
	return err
}

// oneState is the number of what was read.
func oneState(found []client.Pair) (n int64, err error) {
	for i, p := range found {
		got, _ := strconv.ParseInt(string(p.Value), 10, 64)
		if i > 0 && got != n {
			return 0, fmt.Errorf("%s is of round %d, %s of %d", p.Key, got, found[0].Key, n)
		}
		n = got
	}
	return n, nil
}

// resting is a key that nobody writes, at a node that draws nothing for the writer.
var resting = []byte("bb")

// snapshotOf reads the keys in several ways, one after the other. That resting was read first says nothing about the others.
func (x *rounds) snapshotOf(ctx context.Context, r client.Reader, scans bool) (all []client.Pair, err error) {
	if _, err := r.Get(ctx, resting); !errors.Is(err, client.ErrNotFound) {
		return nil, err
	}
	for _, k := range x.keys[:2] {
		p, err := r.Get(ctx, k)
		if err != nil {
			return nil, err
		}
		all = append(all, p)
	}
	rest, err := r.GetMany(ctx, x.keys[1:]...)
	all = append(all, rest...)
	if err != nil || !scans {
		return all, err
	}
	for p, err := range r.Scan(ctx, client.All()) {
		if err != nil {
			return nil, err
		}
		all = append(all, p)
	}
	return all, nil
}

// ways are those in which a program reads one state.
func (x *rounds) ways() map[string]func(context.Context, *client.Client) ([]client.Pair, error) {
	view := func(scans bool) func(context.Context, *client.Client) ([]client.Pair, error) {
		return func(ctx context.Context, c *client.Client) (all []client.Pair, err error) {
			err = c.View(ctx, func(ctx context.Context, s *client.Snapshot) (err error) {
				all, err = x.snapshotOf(ctx, s, scans)
				return err
			})
			return all, err
		}
	}
	return map[string]func(context.Context, *client.Client) ([]client.Pair, error){
		"GetMany":           func(ctx context.Context, c *client.Client) ([]client.Pair, error) { return c.GetMany(ctx, x.keys) },
		"Scan":              scanned(client.Limit(len(x.keys))),
		"Scan in reverse":   scanned(client.Limit(len(x.keys)), client.Reverse()),
		"View":              view(false),
		"View with a scan":  view(true),
		"View and its time": x.told,
		"View at once":      x.atOnce,
		"Begin": func(ctx context.Context, c *client.Client) ([]client.Pair, error) {
			tx, err := c.Begin(ctx)
			if err != nil {
				return nil, err
			}
			all, err := x.snapshotOf(ctx, tx, false)
			_, end := tx.Commit(ctx)
			return all, errors.Join(err, end)
		},
	}
}

// scanned reads as many rows as there are, from several partitions.
func scanned(opts ...client.ScanOption) func(context.Context, *client.Client) ([]client.Pair, error) {
	return func(ctx context.Context, c *client.Client) (all []client.Pair, err error) {
		for p, err := range c.Scan(ctx, client.All(), opts...) {
			if err != nil {
				return nil, err
			}
			all = append(all, p)
		}
		return all, nil
	}
}

// told reads what is told to be the time of a snapshot, and the same time again.
func (x *rounds) told(ctx context.Context, c *client.Client) (all []client.Pair, err error) {
	var at client.Timestamp
	err = c.View(ctx, func(ctx context.Context, s *client.Snapshot) error {
		if _, err := s.Get(ctx, resting); !errors.Is(err, client.ErrNotFound) {
			return err
		}
		at = s.Timestamp()
		all, err = s.GetMany(ctx, x.keys...)
		if again := s.Timestamp(); again != at {
			return fmt.Errorf("the snapshot was at %v, then at %v", at, again)
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	again, err := c.GetMany(ctx, x.keys, client.WithBound(client.At(at)))
	return append(all, again...), err
}

// atOnce reads one snapshot with several goroutines.
func (x *rounds) atOnce(ctx context.Context, c *client.Client) (all []client.Pair, err error) {
	var mu sync.Mutex
	add := func(found []client.Pair, bad error) {
		mu.Lock()
		defer mu.Unlock()
		all, err = append(all, found...), errors.Join(err, bad)
	}
	bad := c.View(ctx, func(ctx context.Context, s *client.Snapshot) error {
		var readers sync.WaitGroup
		for i := range x.keys {
			readers.Go(func() { add(s.GetMany(ctx, x.keys[i])) })
		}
		readers.Go(func() {
			for p, err := range s.Scan(ctx, client.All()) {
				add([]client.Pair{p}, err)
			}
		})
		readers.Wait()
		return nil
	})
	return all, errors.Join(err, bad)
}

// TestOneState: whatever nodes have observed, and whatever release they run, what is read together is one state, and the
// newest.
func TestOneState(t *testing.T) {
	for _, x := range []struct {
		about string
		deaf  bool
		opts  []client.Option
	}{
		{about: "nodes that know all"},
		{about: "nodes that know little", deaf: true},
		{about: "lazy snapshots", deaf: true, opts: []client.Option{client.WithLazySnapshots()}},
	} {
		t.Run(x.about, func(t *testing.T) {
			w := newWorld(t, 3)
			w.do(func() { w.deaf = x.deaf })
			r := &rounds{keys: [][]byte{[]byte("a"), []byte("b"), []byte("c"), []byte("d")}}
			if err := w.open(t).Admin().CreateKeyspace(t.Context(), "rounds", client.ByRange(r.keys[1:]...)); err != nil {
				t.Fatal(err)
			}
			r.run(t, func() *client.Client { return w.open(t, x.opts...).In("rounds") })
			w.do(func() {
				if w.newest == 0 {
					t.Errorf("%d reads of newest versions", w.newest)
				}
			})
		})
	}
}

// next waits for the end of a round of which the clients that read have not heard.
func (x *rounds) next() int64 {
	last := x.done.Load()
	for x.done.Load() == last && !x.stop.Load() {
		time.Sleep(50 * time.Microsecond)
	}
	return x.done.Load()
}

// run reads in all ways while another one writes. Each has a client of its own.
func (x *rounds) run(t *testing.T, open func() *client.Client) {
	if err := x.raise(t.Context(), open()); err != nil {
		t.Fatal(err)
	}
	var writer, readers sync.WaitGroup
	c := open()
	writer.Go(func() {
		for !x.stop.Load() {
			if err := x.raise(t.Context(), c); err != nil {
				t.Error(err)
				return
			}
		}
	})
	for about, read := range x.ways() {
		c := open()
		readers.Go(func() {
			for range 200 {
				before := x.next()
				found, err := read(t.Context(), c)
				n := int64(0)
				if err == nil {
					n, err = oneState(found)
				}
				if err != nil || n < before {
					t.Errorf("%s: round %d after the end of round %d, %v", about, n, before, err)
					return
				}
			}
		})
	}
	readers.Wait()
	x.stop.Store(true)
	writer.Wait()
}

// TestSettleBeforeTheFirstChange: a snapshot that has read without a timestamp gets the last one at which nothing that it
// has read had changed.
func TestSettleBeforeTheFirstChange(t *testing.T) {
	w, other := opened(t)
	c := w.open(t, client.WithLazySnapshots())
	put(t, other, "changes", "1")
	put(t, other, "new", "1")
	err := c.View(t.Context(), func(ctx context.Context, s *client.Snapshot) error {
		if v := text(t, s, "changes") + text(t, s, "comes"); v != "1-" {
			t.Errorf("read %q", v)
		}
		before := put(t, other, "new", "2")
		for _, v := range []string{"2", "3"} {
			put(t, other, "comes", v)
			put(t, other, "changes", v)
			put(t, other, "new", "3")
		}
		if v := text(t, s, "new"); v != "2" || s.Timestamp() < before.Timestamp {
			t.Errorf("read %q at %v, and 2 was written at %v", v, s.Timestamp(), before.Timestamp)
		}
		if v := text(t, s, "changes") + text(t, s, "comes"); v != "1-" {
			t.Errorf("read %q at last", v)
		}
		return nil
	})
	if err != nil {
		t.Error(err)
	}
}

// TestOwnWritesAreNotInAnOpenSnapshot: a program may read a snapshot, change what is there, and read on as it was.
func TestOwnWritesAreNotInAnOpenSnapshot(t *testing.T) {
	c := newWorld(t, 3).open(t, client.WithLazySnapshots())
	for _, k := range []string{"a", "x", "rests"} {
		put(t, c, k, "1")
	}
	ways := map[string]func(context.Context, client.Reader, []byte) (string, error){
		"Get": func(ctx context.Context, r client.Reader, k []byte) (string, error) {
			p, err := r.Get(ctx, k)
			return string(p.Value), err
		},
		"GetMany": func(ctx context.Context, r client.Reader, k []byte) (string, error) {
			found, err := r.GetMany(ctx, []byte("rests"), k)
			return string(found[1].Value), err
		},
		"Scan": func(ctx context.Context, r client.Reader, k []byte) (v string, err error) {
			for p, bad := range r.Scan(ctx, client.Prefix(k)) {
				v, err = string(p.Value), bad
			}
			return v, err
		},
	}
	for about, read := range ways {
		if err := c.View(t.Context(), func(ctx context.Context, s *client.Snapshot) error {
			if _, err := s.Get(ctx, []byte("rests")); err != nil {
				return err
			}
			for _, k := range []string{"x", "a", "comes"} {
				put(t, c, k, about)
			}
			for _, k := range []string{"a", "x"} {
				v, err := read(ctx, s, []byte(k))
				if err != nil {
					return err
				}
				if v == about {
					t.Errorf("%s: %s was written after the first read, and is in the snapshot", about, k)
				}
			}
			return nil
		}); err != nil {
			t.Error(about, err)
		}
	}
}
