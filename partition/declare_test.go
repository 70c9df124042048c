package partition

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/kvd-db/kvd/internal/spans"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/txn"
)

func spanOf(a, b int) kv.Span {
	s := kv.Span{Start: fmt.Appendf(nil, "%03d", a)}
	if b < 1000 {
		s.End = fmt.Appendf(nil, "%03d", b)
	}
	return s
}

// The latched spans cover all spans that were read, and are few, disjoint and sorted.
func TestSpansToLatch(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	for range 2000 {
		var read []kv.Span
		for range rng.IntN(60) {
			a := rng.IntN(1000)
			read = append(read, spanOf(a, a+1+rng.IntN(30)))
		}
		merged := spansToLatch(spans.Merge(read))
		if len(merged) > spansLatchedMax {
			t.Fatalf("%d spans are latched, more than spansLatchedMax", len(merged))
		}
		for i, m := range merged {
			if i > 0 && (len(merged[i-1].End) == 0 || string(merged[i-1].End) >= string(m.Start)) {
				t.Fatalf("span %s is not strictly after %s", m, merged[i-1])
			}
		}
		for _, s := range read {
			covered := false
			for _, m := range merged {
				covered = covered || m.ContainsSpan(s)
			}
			if !covered {
				t.Fatalf("%s is not covered by %s", s, merged)
			}
		}
	}
}

func TestDeclareNamesEachKeyOnce(t *testing.T) {
	c := newCommit(nil, &kv.Commit{
		Writes: []kv.Write{{Kind: kv.WritePut, Key: kv.Key("m")}, {Kind: kv.WriteDelete, Key: kv.Key("c")}},
		Reads:  []kv.ReadMark{{Key: kv.Key("z")}, {Key: kv.Key("m")}, {Key: kv.Key("a")}, {Key: kv.Key("z")}},
		Spans:  []kv.Span{{Start: kv.Key("b"), End: kv.Key("d")}},
	})

	if err := c.declare(EncodeAheadBytesDefault); err != nil {
		t.Fatal(err)
	}
	got := ""
	for _, l := range c.guard.Latches {
		got += fmt.Sprintf("%s%d%v ", l.Span.Start, l.Mode, l.Wide)
	}
	if want := "a1false c2false m2false z1false b1true "; got != want {
		t.Fatalf("latches are %s, not %s", got, want)
	}
	if string(c.latchOf(0).Span.Start) != "m" || string(c.latchOf(1).Span.Start) != "c" || c.declared.blind {
		t.Fatalf("the writes map to the wrong latches, or count as blind: %v", c.declared)
	}
}

func TestDeclareFindsWritesThatWereRead(t *testing.T) {
	q := &kv.Commit{
		Reads: []kv.ReadMark{{Key: kv.Key("900")}, {Key: kv.Key("901")}, {Key: kv.Key("900")}},
		Spans: []kv.Span{spanOf(500, 600)},
	}
	for i := range 2 * spansLatchedMax { // their latches also cover the gaps between them
		q.Spans = append(q.Spans, spanOf(10*i, 10*i+5))
	}
	want := map[string]bool{"900": true, "902": false, "599": true, "600": false, "004": true, "005": false}
	for key := range want {
		q.Writes = append(q.Writes, kv.Write{Kind: kv.WriteAdd, Key: kv.Key(key)})
	}
	c := newCommit(nil, q)
	if err := c.declare(EncodeAheadBytesDefault); err != nil {
		t.Fatal(err)
	}
	for i, w := range q.Writes {
		if c.reads(i) != want[string(w.Key)] {
			t.Errorf("key %s counts as read: %v", w.Key, c.reads(i))
		}
	}
}

func TestDeclareWriteModes(t *testing.T) {
	k := kv.Key("k")
	put := []kv.Write{{Kind: kv.WritePut, Key: k}}
	renewal := kv.Write{Kind: kv.WritePut, Key: k}
	renewal.Life.Mode = kv.LifeRenew
	for name, x := range map[string]struct {
		q     kv.Commit
		locks bool
		mode  txn.Mode
		blind bool
	}{
		"put":     {q: kv.Commit{Writes: put}, mode: txn.Pipelined, blind: true},
		"delete":  {q: kv.Commit{Writes: []kv.Write{{Kind: kv.WriteDelete}}}, mode: txn.Pipelined, blind: true},
		"add":     {q: kv.Commit{Writes: []kv.Write{{Kind: kv.WriteAdd}}}, mode: txn.Pipelined},
		"cas":     {q: kv.Commit{Writes: []kv.Write{{Kind: kv.WritePut, Expect: kv.Expect{Kind: kv.ExpectAbsent}}}}, mode: txn.Pipelined},
		"read":    {q: kv.Commit{Writes: put, Reads: []kv.ReadMark{{Key: k}}}, mode: txn.Exclusive},
		"other":   {q: kv.Commit{Writes: put, Reads: []kv.ReadMark{{Key: kv.Key("z")}}}, mode: txn.Pipelined},
		"locks":   {q: kv.Commit{Writes: put}, locks: true, mode: txn.Exclusive, blind: true},
		"large":   {q: kv.Commit{Writes: []kv.Write{{Kind: kv.WritePut, Value: make([]byte, EncodeAheadBytesDefault)}}}, mode: txn.Exclusive, blind: true},
		"renewal": {q: kv.Commit{Writes: []kv.Write{renewal}}, mode: txn.Exclusive},
	} {
		c := newCommit(nil, &x.q)
		c.locks = x.locks
		if err := c.declare(EncodeAheadBytesDefault); err != nil {
			t.Fatal(err)
		}
		if c.guard.Latches[0].Mode != x.mode || c.declared.blind != x.blind {
			t.Errorf("%s: the latch mode is %d, and blind is %v", name, c.guard.Latches[0].Mode, c.declared.blind)
		}
	}
}
