package client

import (
	"math"
	"slices"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// Timestamp orders all commits and reads in a cluster. It is allocated by the cluster's timestamp
// oracle and has the form milliseconds << 18 | counter.
type Timestamp = kv.Timestamp

// TxID identifies one attempt of a commit.
type TxID = kv.TxID

// Pair is one version of one key. Its slices belong to the caller.
type Pair struct {
	Key, Value []byte
	Version    Timestamp // timestamp of the commit that wrote it; 0 if the key does not exist
	// Expires is the time at which the key expires, in cluster time. It is set only with WithExpiry, and
	// only if the key has a TTL.
	Expires time.Time
}

// Range is the half-open key range [Start, End). A nil bound leaves that side open. Reads treat an
// empty bound as nil. Deletions refuse it, because an unset variable produces one, and they also refuse
// the zero Range: use All.
type Range struct{ Start, End []byte }

func (r Range) clone() Range { return Range{Start: slices.Clone(r.Start), End: slices.Clone(r.End)} }

// Prefix returns the range of all keys that begin with p.
func Prefix(p []byte) Range { return Range{Start: append([]byte{}, p...), End: kv.PrefixEnd(p)} }

// Key returns the range that contains only k.
func Key(k []byte) Range { return Range{Start: append([]byte{}, k...), End: kv.Key(k).Next()} }

// All returns the range of all keys. It starts at the lowest possible key.
func All() Range { return Range{Start: []byte{0}} }

// Commit describes a finished transaction.
type Commit struct {
	// Timestamp is the Version of everything that the transaction wrote. For a transaction without
	// writes, it is a timestamp at which all its reads were valid.
	Timestamp Timestamp
	ID        TxID // for Client.Outcome
	Stats     TxStats

	appends *[]kv.Key // the placeholders of Tx.Append; a pointer keeps Commit comparable
}

// TxStats holds the statistics of a transaction, summed over all attempts. The counts of keys and
// partitions refer to the last attempt.
type TxStats struct {
	Attempts    int
	Partitions  int // partitions involved in the commit; 0 if nothing was written
	RPCs        int // requests sent, including retries
	ReadKeys    int // keys read by point reads, not by scans
	WrittenKeys int
	OnePhase    bool          // committed in a single partition, in one round of consensus
	AsyncCommit bool          // reserved; nodes do not report parallel commits
	Backoff     time.Duration // time waited between attempts; included in Elapsed
	Elapsed     time.Duration
}

// Outcome is the result of a commit.
type Outcome uint8

// These are the possible outcomes.
const (
	Unknown   Outcome = iota // not determined, as when the deciding partition is unreachable
	Committed                // applied exactly once
	Aborted                  // not applied, and never will be
)

// String returns "committed", "aborted" or "unknown".
func (o Outcome) String() string {
	switch o {
	case Committed:
		return "committed"
	case Aborted:
		return "aborted"
	}
	return "unknown"
}

// Expect is a condition on the newest value of a key. Calls that take one refuse the zero Expect.
type Expect struct{ expect kv.Expect }

func (e Expect) check() *kv.Error {
	if e.expect.Kind == kv.ExpectNothing {
		return kv.Errorf(kv.Invalid,
			"the condition is the zero Expect: pass Absent() for a new key, or write without a condition")
	}
	if x := e.expect; x.Kind == kv.ExpectVersion && x.Version == 0 {
		return kv.Errorf(kv.Invalid, "the condition expects version 0: pass Absent() for a new key")
	} else if x.Min > x.Max {
		return kv.Errorf(kv.Invalid, "the condition's lower bound %d is above its upper bound %d: swap them",
			x.Min, x.Max)
	}
	return checkValue(e.expect.Value)
}

// Absent expects that the key does not exist.
func Absent() Expect { return Expect{kv.Expect{Kind: kv.ExpectAbsent}} }

// Exists expects that the key exists.
func Exists() Expect { return Expect{kv.Expect{Kind: kv.ExpectPresent}} }

// VersionIs expects that the key's newest version is t.
func VersionIs(t Timestamp) Expect {
	return Expect{kv.Expect{Kind: kv.ExpectVersion, Version: t}}
}

// ValueIs expects that the key's newest value is v.
func ValueIs(v []byte) Expect {
	return Expect{kv.Expect{Kind: kv.ExpectValue, Value: slices.Clone(v)}}
}

// Between expects that the key holds a decimal integer from lowest to highest, inclusive. A missing
// key counts as 0. Like every condition, it refers to the value before the write.
func Between(lowest, highest int64) Expect {
	return Expect{kv.Expect{Kind: kv.ExpectBetween, Min: lowest, Max: highest}}
}

// AtLeast is Between without an upper bound.
func AtLeast(n int64) Expect { return Between(n, math.MaxInt64) }

// AtMost is Between without a lower bound.
func AtMost(n int64) Expect { return Between(math.MinInt64, n) }
