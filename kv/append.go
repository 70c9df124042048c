package kv

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"math"
	"slices"
)

// An appended key ends in the timestamp of its commit, which is unknown while the commit is latched and
// locked. The commit writes a placeholder instead, and replicas replace it when they store the version
// (docs/design/transactions.md, rules W6 to W11). The keys of one prefix sort in this order:
//
//	appended key   [prefix][0x33][timestamp 8][position 4]    a tuple's versionstamp
//	outcome key    [prefix][tailMark]
//	placeholder    [prefix][tailMark][nonce 8][position 4]
//
// The outcome key and the placeholders form the prefix's tail. These formats are stored.
const (
	stampCode  = 0x33
	stampBytes = 1 + 8 + 4
	// tailMark sorts after the timestamps until the year 2248, and before "3" followed by any text.
	tailMark         = "\x33\x1f\xffkvd append\x00\xff\x00"
	placeholderBytes = len(tailMark) + 8 + 4

	// AppendPrefixBytesMax is the maximum length of the prefix of an append.
	AppendPrefixBytesMax = KeyBytesMax - placeholderBytes
)

// Placeholder returns the key that a commit writes in order to append to a prefix. A random nonce keeps
// concurrent appends from waiting for each other.
func Placeholder(prefix []byte, nonce uint64, position uint32) Key {
	k := make(Key, 0, len(prefix)+placeholderBytes)
	k = append(append(k, prefix...), tailMark...)
	return binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint64(k, nonce), position)
}

// SetPosition changes the position in a placeholder.
func (k Key) SetPosition(position uint32) { binary.BigEndian.PutUint32(k[len(k)-4:], position) }

// AppendedKey returns the key of the append at the given position in the commit with timestamp c.
func AppendedKey(prefix []byte, c Timestamp, position uint32) Key {
	k := make(Key, 0, len(prefix)+stampBytes)
	k = append(append(k, prefix...), stampCode)
	return binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint64(k, uint64(c)), position)
}

// IsPlaceholder reports whether a write of k is an append.
func (k Key) IsPlaceholder() bool {
	at := len(k) - placeholderBytes
	return at >= 0 && string(k[at:at+len(tailMark)]) == tailMark
}

// IsOutcomeKey reports whether k only stores the outcomes of commits whose anchor is an append.
func (k Key) IsOutcomeKey() bool { return bytes.HasSuffix(k, []byte(tailMark)) }

// TailPrefix returns the prefix in whose tail k lies, or k and false if there is none.
func (k Key) TailPrefix() (Key, bool) {
	prefix, _, found := bytes.Cut(k, []byte(tailMark))
	return slices.Clip(prefix), found
}

// Named returns the key by which k is shown to people. In a tail, that is the prefix.
func (k Key) Named() Key {
	prefix, _ := k.TailPrefix()
	return prefix
}

// At returns the key under which a write of k is stored if it commits at c.
func (k Key) At(c Timestamp) Key {
	if k.IsPlaceholder() {
		return AppendedKey(k[:len(k)-placeholderBytes], c, binary.BigEndian.Uint32(k[len(k)-4:]))
	}
	return k
}

// OutcomeKey returns the key that stores the outcome of a commit whose anchor is k (rule W7).
func (k Key) OutcomeKey() Key {
	if k.IsPlaceholder() {
		return slices.Clip(k[:len(k)-placeholderBytes+len(tailMark)])
	}
	return k
}

// AppendSpan returns the keys that an append with the placeholder k needs, if it commits after t.
func (k Key) AppendSpan(t Timestamp) Span {
	prefix := k[:len(k)-placeholderBytes]
	return Span{Start: AppendedKey(prefix, t+1, 0), End: tailOf(prefix).End}
}

// Tail identifies the appends that may create a key of some read or write: those of one prefix that commit
// at or below Upto.
type Tail struct {
	Span Span // contains their placeholders
	Upto Timestamp
}

// Stamp returns the timestamp at which an append would create k, or 0 if none could.
func (k Key) Stamp() Timestamp {
	if len(k) < stampBytes {
		return 0
	}
	return stampOf(k[len(k)-stampBytes:])
}

// stampOf returns the timestamp at the start of a whole or partial stamp, or 0 if b is neither.
func stampOf(b []byte) Timestamp {
	if len(b) < 2 || b[0] != stampCode || b[1] > tailMark[1] {
		return 0
	}
	var t [8]byte
	copy(t[:], b[1:])
	return Timestamp(binary.BigEndian.Uint64(t[:]))
}

// Tails lists the tails of a request's keys and spans. It is nearly always empty.
type Tails []Tail

// AddKey adds the tail from which k may be appended above the timestamp after.
func (all *Tails) AddKey(k Key, after Timestamp) {
	if t := k.Stamp(); t > after {
		*all = append(*all, Tail{tailOf(k[:len(k)-stampBytes]), t})
	}
}

// spanTailsMax limits the tails of one span. A crafted bound could otherwise have thousands.
const spanTailsMax = 8

// AddSpan is like AddKey for all keys of a span, but omits the tails that lie in the span itself. That
// leaves the prefixes among whose appended keys the span ends.
func (all *Tails) AddSpan(s Span, after Timestamp) {
	found := 0
	for i := range s.End {
		t := stampOf(s.End[i:])
		if t <= after {
			continue
		}
		found++
		if found == spanTailsMax { // all keys with this prefix, which include the tails of longer ones
			*all = append(*all, Tail{Span{Start: s.End[:i], End: PrefixEnd(s.End[:i])}, math.MaxUint64})
			return
		}
		*all = append(*all, Tail{tailOf(s.End[:i]), t})
	}
}

// Within returns the parts of the tails that lie in a partition's span, without repetitions. No other
// tail can create the partition's keys (rule W11). It modifies the receiver.
func (all Tails) Within(s Span) (own Tails) {
	slices.SortFunc(all, func(a, b Tail) int {
		return cmp.Or(bytes.Compare(a.Span.Start, b.Span.Start), bytes.Compare(a.Span.End, b.Span.End),
			cmp.Compare(b.Upto, a.Upto))
	})
	same := func(a, b Tail) bool {
		return bytes.Equal(a.Span.Start, b.Span.Start) && bytes.Equal(a.Span.End, b.Span.End)
	}
	for _, t := range slices.CompactFunc(all, same) {
		// No placeholder fits into a longer tail, whose bounds would exceed the limit of a lock.
		fits := len(t.Span.Start)+placeholderBytes-len(tailMark) <= KeyspacePrefixBytes+BucketBytes+KeyBytesMax
		t.Span = t.Span.Clamp(s)
		if fits && !t.Span.IsEmpty() {
			own = append(own, t)
		}
	}
	return own
}

func tailOf(prefix Key) Span {
	start := slices.Concat(prefix, Key(tailMark))
	return Span{Start: start, End: PrefixEnd(start)}
}

// Spans returns the span of each tail.
func (all Tails) Spans() (spans []Span) {
	for _, t := range all {
		spans = append(spans, t.Span)
	}
	return spans
}
