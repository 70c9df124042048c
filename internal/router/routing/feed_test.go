package routing_test

import (
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"testing"
	"weak"

	"github.com/kvd-db/kvd/internal/router/routing"
	"github.com/kvd-db/kvd/kv"
)

// feedWorld is partitions with random histories. Transactions write in several of them.
type feedWorld struct {
	rng     *rand.Rand
	bounds  []byte // between partitions
	commits []kv.Changed
	now     kv.Timestamp
}

func (w *feedWorld) commit() {
	w.now += 1 + kv.Timestamp(w.rng.Uint64N(3))
	keys := w.rng.Perm(26)[:1+w.rng.IntN(4)]
	slices.Sort(keys)
	for _, k := range keys {
		w.commits = append(w.commits, kv.Changed{Row: kv.Row{Key: kv.Key{byte('a' + k)}, Version: w.now}})
	}
}

// answer is what the partition of a request's first key says, cut to it as a session does, a page at a time.
func (w *feedWorld) answer(q *kv.Scan) (*kv.Scan, *kv.Response) {
	sent, upTo := *q, q.Timestamp
	for _, b := range w.bounds {
		if end := (kv.Key{b}); sent.Span.Contains(end) && b != sent.Span.Start[0] {
			sent.Span.End = end
			break
		}
	}
	if upTo == 0 {
		upTo = w.now
	}
	a := &kv.Response{Timestamp: upTo}
	most := 1 + w.rng.IntN(6)
	for _, c := range w.commits {
		if c.Version <= q.Feed.After || c.Version > upTo || !sent.Span.Contains(c.Key) {
			continue
		}
		if n := len(a.Changes); n >= most && a.Changes[n-1].Version != c.Version {
			a.Timestamp = c.Version - 1
			break
		}
		a.Changes = append(a.Changes, c)
	}
	return &sent, a
}

// asked is a request whose answer has not come.
type asked struct {
	place *routing.FeedSpan
	sent  *kv.Scan
	a     *kv.Response
}

// TestFeedMerges whatever is asked in whatever order, answers that are lost or late, and partitions that it did not know of.
//
// Shows W4.
func TestFeedMerges(t *testing.T) {
	for seed := range uint64(300) {
		w := &feedWorld{rng: rand.New(rand.NewPCG(seed, 1)), bounds: []byte("fkq"), now: 10}
		for range w.rng.IntN(20) {
			w.commit()
		}
		after := 10 + kv.Timestamp(w.rng.Uint64N(uint64(w.now)-9))
		f := routing.NewFeed([]kv.Span{{Start: kv.Key("a"), End: kv.Key("k")}, {Start: kv.Key("k"), End: kv.Key("z")}}, after, false)
		var got []kv.Changed
		s := routing.New(rand.New(rand.NewPCG(seed, 2)))
		var late []asked
		for round := 0; round < 200 || f.Resolved() < w.now; round++ {
			if w.rng.IntN(3) == 0 && round < 200 {
				w.commit()
			}
			for all := f.Next(); all != nil; all = f.Next() {
				got = append(got, all...)
			}
			if round == 100 && seed%2 == 0 { // the partitions below "q" merge
				w.bounds = []byte("q")
				s.Map.LearnDescriptor(&kv.Descriptor{Partition: 9, Span: kv.Span{Start: kv.Key("a"), End: kv.Key("q")}})
			}
			f.Join(&s.Map)
			places, upTo := f.Behind()
			if len(places) == 0 {
				places = f.Waiting()
			}
			for _, p := range places {
				op := f.Op(p, upTo)
				sent, a := w.answer(op.Request.Scan)
				switch w.rng.IntN(6) {
				case 0: // lost
				case 1:
					late = append(late, asked{p, sent, a})
				default:
					f.Answered(p, sent, a)
				}
			}
			if len(late) > 0 && w.rng.IntN(3) == 0 {
				i := w.rng.IntN(len(late))
				f.Answered(late[i].place, late[i].sent, late[i].a)
				late = slices.Delete(late, i, i+1)
			}
		}
		for all := f.Next(); all != nil; all = f.Next() {
			got = append(got, all...)
		}
		if f.Join(&s.Map); len(f.Spans()) != len(w.bounds)+1 {
			t.Fatalf("seed %d: %d spans for the bounds %q", seed, len(f.Spans()), w.bounds)
		}
		want := slices.DeleteFunc(slices.Clone(w.commits), func(c kv.Changed) bool { return c.Version <= after || c.Key[0] == 'z' })
		if a, b := fmt.Sprint(got), fmt.Sprint(want); a != b {
			t.Fatalf("seed %d: after %d came\n%s, want\n%s", seed, after, a, b)
		}
	}
}

// TestFeedWaitsForLittle: a request that waits for a change asks for a small page if little came last, and for a whole one again when more comes.
func TestFeedWaitsForLittle(t *testing.T) {
	f := routing.NewFeed([]kv.Span{{Start: kv.Key("a"), End: kv.Key("k")}}, 1, false)
	p, at := f.Spans()[0], kv.Timestamp(1)
	answered := func(bytes int) int {
		at++
		a := &kv.Response{Timestamp: at, Changes: []kv.Changed{{Row: kv.Row{Key: kv.Key("a"), Value: make([]byte, bytes), Version: at}}}}
		f.Answered(p, f.Op(p, 0).Request.Scan, a)
		return f.Op(p, 0).Request.Scan.Bytes
	}
	whole := f.Op(p, 0).Request.Scan.Bytes
	little := answered(10)
	if little > whole/16 {
		t.Errorf("%d bytes are asked for after 10 came, at first %d", little, whole)
	}
	if n := f.Op(p, at+1).Request.Scan.Bytes; n != whole {
		t.Errorf("%d bytes are asked for of what has changed already", n)
	}
	for n := little; n < whole; {
		next := answered(n)
		if next <= n {
			t.Fatalf("%d bytes are asked for after %d came", next, n)
		}
		n = next
	}
}

func TestFeedKeepsNoDeliveredValue(t *testing.T) {
	f := routing.NewFeed([]kv.Span{{Start: kv.Key("a"), End: kv.Key("k")}}, 1, false)
	p, value := f.Spans()[0], make([]byte, 1<<20)
	kept := weak.Make(&value[0])
	f.Answered(p, f.Op(p, 0).Request.Scan, &kv.Response{Timestamp: 2, Changes: []kv.Changed{{Row: kv.Row{Key: kv.Key("a"), Value: value, Version: 2}}}})
	if n := len(f.Next()); n != 1 {
		t.Fatalf("%d changes were delivered", n)
	}
	if runtime.GC(); kept.Value() != nil {
		t.Error("the feed keeps the value in memory")
	}
	runtime.KeepAlive(f)
}
