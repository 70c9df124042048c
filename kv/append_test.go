package kv

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"testing"
)

func TestAppendedKeysSortByCommitAndPrecedeTheTail(t *testing.T) {
	prefix := []byte("log")
	p := Placeholder(prefix, 0, 2)
	now := MakeTimestamp(1_800_000_000_000, 5)
	keys := []Key{prefix, AppendedKey(prefix, now, 1), p.At(now), p.At(now + 1), p.OutcomeKey(), p, Key("log3 ")}
	if !slices.IsSortedFunc(keys, slices.Compare) {
		t.Errorf("the keys are out of order: %x", keys)
	}
	if !bytes.Equal(p.Named(), prefix) || p.At(now).Stamp() != now || !p.OutcomeKey().IsOutcomeKey() {
		t.Errorf("%x has the prefix %q and the stamp %v", p, p.Named(), p.At(now).Stamp())
	}
	if text := Key("user:3000000000000"); text.Stamp() != 0 || !bytes.Equal(text.At(now), text) {
		t.Errorf("%q is taken for an appended key", text)
	}
}

// A span that can contain an appended key must cover its placeholder, by itself or with its tails.
func TestTailsCoverEveryAppend(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	noise := func(n int) (k Key) {
		for range rng.IntN(n) {
			k = append(k, []string{"\x00", "\x06", "\x1f", "3", "\xff", tailMark}[rng.IntN(6)]...)
		}
		return k
	}
	met := 0
	for range 100_000 {
		prefix := bytes.ReplaceAll(noise(4), []byte(tailMark), nil)
		prefix = append(prefix, bytes.Repeat([]byte("3\x15"), rng.IntN(2*spanTailsMax))...)
		p := Placeholder(prefix, rng.Uint64(), rng.Uint32())
		c := Timestamp(rng.Uint64N(0x1f<<56)>>rng.IntN(16)) + 2
		key := p.At(c)
		s := Span{End: slices.Concat(key[:rng.IntN(len(key)+1)], noise(4))}
		if !s.Contains(key) || s.Contains(p) {
			continue
		}
		met++
		var ofSpan, ofKey Tails
		ofSpan.AddSpan(s, c-1)
		ofKey.AddKey(key, c-1)
		for _, all := range []Tails{ofSpan, ofKey} {
			covers := func(t Tail) bool { return t.Span.Contains(p) && t.Upto >= c }
			if !slices.ContainsFunc(all.Within(Span{}), covers) {
				t.Fatalf("the tails of %x or the span up to %x are %x, without %x", key, s.End, all, p)
			}
		}
	}
	if met < 1000 {
		t.Errorf("only %d spans ended among appended keys", met)
	}
}

// The tuple element 51 looks like the start of a stamp.
func TestTailsContainNoOrdinaryKeysAndNoRepetitions(t *testing.T) {
	var all Tails
	for range 3 {
		all.AddSpan(Span{End: Key("stock\x153\x153\x15\x08")}, 0)
	}
	all.AddSpan(Span{End: append(make(Key, KeyBytesMax), "3\x15"...)}, 0) // too long for an append
	all = all.Within(Span{})
	contains := func(t Tail) bool { return t.Span.Contains(Key("stock\x153\x154")) }
	if len(all) != 2 || slices.ContainsFunc(all, contains) {
		t.Errorf("the tails are %x", all)
	}
}
