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
			if len(all) != 1 || !all[0].Span.Contains(p) || all[0].Upto < c {
				t.Fatalf("the tails of %x or the span up to %x are %x, without %x", key, s.End, all, p)
			}
		}
	}
	if met < 1000 {
		t.Errorf("only %d spans ended among appended keys", met)
	}
}
