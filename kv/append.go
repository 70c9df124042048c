package kv

import (
	"bytes"
	"encoding/binary"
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

// TailPrefix returns the prefix in whose tail k lies, and false if there is none.
func (k Key) TailPrefix() (Key, bool) {
	prefix, _, found := bytes.Cut(k, []byte(tailMark))
	return slices.Clip(prefix), found
}

// Named returns the key by which a write of k is shown to people. For an append, that is the prefix.
func (k Key) Named() Key {
	if k.IsPlaceholder() {
		return slices.Clip(k[:len(k)-placeholderBytes])
	}
	return k
}

// At returns the key under which a write of k is stored if it commits at c.
func (k Key) At(c Timestamp) Key {
	if k.IsPlaceholder() {
		return AppendedKey(k.Named(), c, binary.BigEndian.Uint32(k[len(k)-4:]))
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
	return Span{Start: AppendedKey(k.Named(), t+1, 0), End: tailOf(k.Named()).End}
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

// Tails lists the tails of a request's keys and spans, possibly with repetitions. It is nearly always empty.
type Tails []Tail

// AddKey adds the tail from which k may be appended above the timestamp after.
func (all *Tails) AddKey(k Key, after Timestamp) {
	t := k.Stamp()
	if t <= after {
		return
	}
	tail := tailOf(k[:len(k)-stampBytes])
	if n := len(*all); n > 0 && bytes.Equal((*all)[n-1].Span.Start, tail.Start) {
		(*all)[n-1].Upto = max((*all)[n-1].Upto, t)
		return
	}
	*all = append(*all, Tail{tail, t})
}

// AddSpan is like AddKey for all keys of a span, but omits the tails that lie in the span itself. That
// leaves the prefixes among whose appended keys the span ends. Those are nested, and one Tail covers them.
func (all *Tails) AddSpan(s Span, after Timestamp) {
	var shortest, longest Key
	var upto Timestamp
	for i := range s.End {
		t := stampOf(s.End[i:])
		if t <= after {
			continue
		}
		order := bytes.Compare(s.End[i:min(i+len(tailMark), len(s.End))], []byte(tailMark))
		if order > 0 {
			continue
		}
		if upto == 0 {
			shortest = s.End[:i]
		}
		longest, upto = s.End[:i], max(upto, t)
		if order == 0 { // this tail contains those of all longer prefixes
			break
		}
	}
	if upto != 0 {
		*all = append(*all, Tail{Span{Start: tailOf(longest).Start, End: tailOf(shortest).End}, upto})
	}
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
