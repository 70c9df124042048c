package transfer

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/kv"
)

// repeated is items with few keys, whose values say which round they are of: by key, or all keys in each round.
func repeated(keys, rounds int, grouped bool) iter.Seq2[Item, error] {
	return func(yield func(Item, error) bool) {
		for i := range keys * rounds {
			key, round := i%keys, i/keys
			if grouped {
				key, round = i/rounds, i%rounds
			}
			value := fmt.Appendf(nil, "%d", round)
			if !yield(Item{Key: fmt.Appendf(nil, "k%d", key), Bytes: int64(len(value)), Read: func() ([]byte, error) { return value, nil }}, nil) {
				return
			}
		}
	}
}

// slowly makes each operation of a store take a time of its own.
func slowly([]byte) error {
	time.Sleep(rand.N(10 * time.Millisecond))
	return nil
}

// TestTheLastOneWins: of items with the same key the last one is stored in the end, and a verification knows it.
func TestTheLastOneWins(t *testing.T) {
	for _, grouped := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			const keys, rounds = 7, 400
			to := newRecorder()
			to.before = slowly
			sum, err := importSingly(t.Context(), to, repeated(keys, rounds, grouped), Options{Workers: 16})
			if err != nil || sum.Keys != keys*rounds {
				t.Fatalf("%+v, %v", sum, err)
			}
			for k := range keys {
				if p, err := to.Get(t.Context(), fmt.Appendf(nil, "k%d", k)); err != nil || string(p.Value) != fmt.Sprint(rounds-1) {
					t.Errorf("k%d holds round %s, %v", k, p.Value, err)
				}
			}
			if sum, err := Verify(t.Context(), to, repeated(keys, rounds, grouped), Options{Workers: 16, Repeats: true}); err != nil || sum.Keys != keys {
				t.Errorf("verify: %+v, %v", sum, err)
			}
			if err := to.Put(t.Context(), Row{Key: []byte("k3"), Value: []byte("0")}); err != nil {
				t.Fatal(err)
			}
			var d *Difference
			if _, err := Verify(t.Context(), to, repeated(keys, rounds, grouped), Options{Workers: 16, Repeats: true}); !errors.As(err, &d) || string(d.Key) != "k3" {
				t.Errorf("an older value passes for the last one: %v", err)
			}
		})
	}
}

// TestARetryBringsNothingOldBack: while it is not known how a write ended, no later one of its key is begun.
func TestARetryBringsNothingOldBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := &lossy{recorder: newRecorder(), puts: map[string]int{}, outcomes: map[kv.TxID]client.Outcome{}, unknown: 40}
		l.lose = func(n int) (bool, bool) { return n%2 == 0, n%3 == 0 }
		const keys, rounds = 5, 60
		if sum, err := importSingly(t.Context(), l, repeated(keys, rounds, false), Options{Workers: 8}); err != nil || sum.Retries == 0 {
			t.Fatalf("%+v, %v", sum, err)
		}
		for k := range keys {
			key := fmt.Sprintf("k%d", k)
			if p, err := l.Get(context.Background(), []byte(key)); err != nil || string(p.Value) != fmt.Sprint(rounds-1) || l.puts[key] != rounds {
				t.Errorf("%s holds round %s after %d writes, %v", key, p.Value, l.puts[key], err)
			}
		}
	})
}

// TestWaitingIsBounded: a source that has one key only is not read into memory.
func TestWaitingIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		to := newRecorder()
		to.before = func([]byte) error { time.Sleep(time.Second); return nil }
		read, most := 0, 0
		items := func(yield func(Item, error) bool) {
			for it, err := range repeated(1, 3000, true) {
				read++
				if most = max(most, read-to.written()); !yield(it, err) {
					return
				}
			}
		}
		if _, err := importSingly(t.Context(), to, items, Options{Workers: 4}); err != nil {
			t.Fatal(err)
		}
		if most > waitingMax+4+2 {
			t.Errorf("%d items were held, of which at most %d may wait", most, waitingMax)
		}
	})
}
