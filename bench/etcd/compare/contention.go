package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/kv"
)

const (
	contentionNodes = 6
	hotKeys         = 10
	hotBalance      = 1_000_000 // large enough that no transfer is refused
	coldTotals      = 100_000
	scanWork        = 400 * time.Millisecond
)

var contentionRows = []contest{
	crowdedTransfers("add", "`AddIf` and `Add`", moveByAdding),
	crowdedTransfers("read-write", "Plain reads and writes", moveByReading),
	crowdedTransfers("for-update", "`GetForUpdate` in any order", moveByClaiming),
	{"total", "A shared total against a cold one, 256 workers", true, func(ctx context.Context, r *contestRun) ([]entrant, error) {
		return []entrant{r.totals("shared", 1), r.totals("cold", coldTotals)}, r.makeSpace(ctx, r.native, spaceHash16)
	}},
	{"scan", "A 0.4 s transaction that scans the keys of four writers", true, slowScan},
}

// commit runs a transaction on a worker's client.
func (r *contestRun) commit(ctx context.Context, worker int, fn func(context.Context, *client.Tx) error) (attempts int, err error) {
	done, err := r.handles[worker%clientHandles].In(spaceHash16).Update(ctx, fn)
	return done.Stats.Attempts, err
}

// move transfers one unit between two keys.
type move func(ctx context.Context, tx *client.Tx, from, to []byte) error

func moveByAdding(_ context.Context, tx *client.Tx, from, to []byte) error {
	tx.AddIf(from, client.AtLeast(1), -1)
	tx.Add(to, 1)
	return nil
}

func moveByReading(ctx context.Context, tx *client.Tx, from, to []byte) error {
	pairs, err := tx.GetMany(ctx, from, to)
	if err != nil {
		return err
	}
	for i, delta := range []int64{-1, 1} {
		n, err := numberIn(pairs[i])
		if err != nil {
			return err
		}
		tx.Put(pairs[i].Key, strconv.AppendInt(nil, n+delta, 10))
	}
	return nil
}

func moveByClaiming(ctx context.Context, tx *client.Tx, from, to []byte) error {
	for _, key := range [][]byte{from, to} {
		if _, err := tx.GetForUpdate(ctx, key); err != nil {
			return err
		}
	}
	return moveByReading(ctx, tx, from, to) // the transaction has cached both values
}

func numberIn(p client.Pair) (int64, error) {
	n, err := strconv.ParseInt(string(p.Value), 10, 64)
	if err != nil {
		return 0, kv.Errorf(kv.Corruption, "%s holds %q, which is not a number", p.Key, p.Value)
	}
	return n, nil
}

// sumUnder returns the numbers under a prefix, in key order, and their sum.
func sumUnder(ctx context.Context, from client.Reader, prefix string) (all []int64, sum int64, _ error) {
	for p, err := range from.Scan(ctx, client.Prefix([]byte(prefix))) {
		n, malformed := numberIn(p)
		if err := cmp.Or(err, malformed); err != nil {
			return nil, 0, err
		}
		all, sum = append(all, n), sum+n
	}
	return all, sum, nil
}

// expectedSum bounds a number that transactions add to. The bounds differ after ambiguous commits.
type expectedSum struct{ low, high atomic.Int64 }

func (e *expectedSum) add(delta int64, outcome error) {
	unknown := errors.Is(outcome, client.ErrAmbiguous)
	if outcome == nil || unknown && delta < 0 {
		e.low.Add(delta)
	}
	if outcome == nil || unknown && delta > 0 {
		e.high.Add(delta)
	}
}

func (e *expectedSum) check(name string, got int64) error {
	if low, high := e.low.Load(), e.high.Load(); got < low || got > high {
		return kv.Errorf(kv.Corruption, "%s has changed by %d, but its commits add up to between %d and %d", name, got, low, high)
	}
	return nil
}

// hotSet holds the accounts of one row. Each is in a different partition.
type hotSet struct {
	run     *contestRun
	prefix  string
	keys    [hotKeys][]byte
	changes [hotKeys]expectedSum
}

func newHotSet(ctx context.Context, r *contestRun, name string) (*hotSet, error) {
	if err := r.makeSpace(ctx, r.native, spaceHash16); err != nil {
		return nil, err
	}
	h := &hotSet{run: r, prefix: name + "/"}
	for i, n := 0, 0; i < hotKeys; n++ {
		if key := fmt.Appendf(nil, "%s%06d", h.prefix, n); int(kv.Bucket(key, bucketsOf(spaceHash16))) == i {
			h.keys[i] = key
			i++
		}
	}
	_, err := r.commit(ctx, 0, func(_ context.Context, tx *client.Tx) error {
		for _, key := range h.keys {
			tx.Put(key, strconv.AppendInt(nil, hotBalance, 10))
		}
		return nil
	})
	return h, err
}

func (h *hotSet) transfers(m move, round, worker int) transaction {
	random := rand.New(rand.NewPCG(uint64(round), uint64(worker)))
	return func(ctx context.Context) (int, error) {
		from := random.IntN(hotKeys)
		to := (from + 1 + random.IntN(hotKeys-1)) % hotKeys
		attempts, err := h.run.commit(ctx, worker, func(ctx context.Context, tx *client.Tx) error { return m(ctx, tx, h.keys[from], h.keys[to]) })
		h.changes[from].add(-1, err)
		h.changes[to].add(1, err)
		return attempts, err
	}
}

// balances scans the accounts and verifies their sum.
func (h *hotSet) balances(ctx context.Context, from client.Reader) ([]int64, error) {
	all, sum, err := sumUnder(ctx, from, h.prefix)
	if err == nil && (len(all) != hotKeys || sum != hotKeys*hotBalance) {
		return nil, kv.Errorf(kv.Corruption, "the accounts hold %v, which does not add up to %d", all, hotKeys*hotBalance)
	}
	return all, err
}

func (h *hotSet) check(ctx context.Context) error {
	return h.run.native.client.In(spaceHash16).View(ctx, func(ctx context.Context, s *client.Snapshot) error {
		all, err := h.balances(ctx, s)
		for i, n := range all {
			err = errors.Join(err, h.changes[i].check(string(h.keys[i]), n-hotBalance))
		}
		return err
	})
}

func crowdedTransfers(name, title string, m move) contest {
	return contest{name, title + ", 1,000 workers against 16", true, func(ctx context.Context, r *contestRun) (all []entrant, _ error) {
		h, err := newHotSet(ctx, r, name)
		for _, workers := range []int{1000, 16} {
			all = append(all, entrant{
				label: fmt.Sprint(workers, " workers"), space: spaceHash16, workers: workers, check: h.check,
				worker: func(round, n int) transaction { return h.transfers(m, round, n) },
			})
		}
		return all, err
	}}
}

func slowScan(ctx context.Context, r *contestRun) ([]entrant, error) {
	h, err := newHotSet(ctx, r, "scan")
	report := func(ctx context.Context, tx *client.Tx) error {
		all, err := h.balances(ctx, tx)
		if err == nil {
			pause(ctx, scanWork)
			tx.Put([]byte("report"), fmt.Append(nil, all))
		}
		return err
	}
	worker := func(round, n int) transaction {
		if n > 0 {
			return h.transfers(moveByReading, round, n)
		}
		return func(ctx context.Context) (int, error) { return r.commit(ctx, n, report) }
	}
	return []entrant{{label: "scanner", space: spaceHash16, workers: 1, beside: 4, worker: worker, check: h.check}}, err
}

// totals returns an entrant whose transactions each create a key and count it in one of n totals.
func (r *contestRun) totals(name string, n int) entrant {
	var want expectedSum
	var serial atomic.Int64
	entries, totals := name+"/entry/", name+"/total/"
	worker := func(_, number int) transaction {
		return func(ctx context.Context) (int, error) {
			id := serial.Add(1)
			attempts, err := r.commit(ctx, number, func(_ context.Context, tx *client.Tx) error {
				tx.Put(fmt.Append(nil, entries, id), []byte("1"))
				tx.Add(fmt.Append(nil, totals, id%int64(n)), 1)
				return nil
			})
			want.add(1, err)
			return attempts, err
		}
	}
	check := func(ctx context.Context) error {
		return r.native.client.In(spaceHash16).View(ctx, func(ctx context.Context, s *client.Snapshot) error {
			_, created, err := sumUnder(ctx, s, entries)
			if err != nil {
				return err
			}
			_, counted, err := sumUnder(ctx, s, totals)
			if err == nil && counted != created {
				err = kv.Errorf(kv.Corruption, "the totals count %d keys, but %d exist", counted, created)
			}
			return cmp.Or(err, want.check(totals, counted))
		})
	}
	return entrant{label: name + " total", space: spaceHash16, workers: 256, worker: worker, check: check}
}
