package kv

import (
	"cmp"
	"encoding/binary"
	"time"

	"github.com/kvd-db/kvd/internal/codec"
)

// Lifetime says when a version of a key expires: after its TTL or with its lease, whichever ends first.
// It is stored with the version (docs/design/expiry.md). The zero value never ends.
type Lifetime struct {
	TTL time.Duration // in whole milliseconds; 0 if there is none
	// Start is the timestamp from which the TTL counts. 0 stands for the version's own timestamp, which
	// is not known before the commit.
	Start Timestamp
	Lease LeaseID
}

const (
	// TTLMax is the longest allowed TTL of a key.
	TTLMax = 100 * 365 * 24 * time.Hour
	// startMax leaves the highest bit of every end clear, for the engine's index.
	startMax Timestamp = 1 << 62
)

// IsZero reports whether the lifetime never ends.
func (l Lifetime) IsZero() bool { return l == Lifetime{} }

// Of returns the lifetime with an explicit Start, given the timestamp of its version.
func (l Lifetime) Of(version Timestamp) Lifetime {
	if l.TTL != 0 && l.Start == 0 {
		l.Start = version
	}
	return l
}

// End returns the time at which the TTL elapses unless cluster time steps (see ClusterTime.End). The
// lifetime must have a TTL and an explicit Start.
func (l Lifetime) End() Timestamp { return l.Start.Add(l.TTL) }

// Valid reports whether the lifetime can be stored.
func (l Lifetime) Valid() bool {
	return l.TTL >= 0 && l.TTL <= TTLMax && l.TTL%time.Millisecond == 0 &&
		l.Start <= startMax && (l.Start == 0 || l.TTL != 0)
}

// LifetimeBytesMax is the maximum length of an encoded Lifetime.
const LifetimeBytesMax = 3 * binary.MaxVarintLen64

// AppendLifetime appends the form of l that stores, logs and messages share: three uvarints.
func AppendLifetime(b []byte, l Lifetime) []byte {
	b = binary.AppendUvarint(b, uint64(l.TTL.Milliseconds()))
	b = binary.AppendUvarint(b, uint64(l.Start))
	return binary.AppendUvarint(b, uint64(l.Lease))
}

// EncodedLen returns the number of bytes that AppendLifetime appends.
func (l Lifetime) EncodedLen() int {
	var b [LifetimeBytesMax]byte
	return len(AppendLifetime(b[:0], l))
}

// ReadLifetime is the inverse of AppendLifetime. It fails r if the lifetime is not valid.
func ReadLifetime(r *codec.Reader) Lifetime {
	millis := r.Uvarint()
	l := Lifetime{
		TTL: time.Duration(millis) * time.Millisecond, Start: Timestamp(r.Uvarint()), Lease: LeaseID(r.Uvarint()),
	}
	if millis > uint64(TTLMax.Milliseconds()) || !l.Valid() {
		r.Fail("invalid lifetime")
	}
	return l
}

// LifeMode says how a write combines its own lifetime with that of the version that it replaces.
type LifeMode uint8

// The modes. The numbers are stored and must not change. All but LifeDefault require VersionSafeDefaults.
const (
	// LifeDefault makes the key of a put permanent, whereas an addition keeps the key's lifetime.
	LifeDefault LifeMode = 0
	// LifeSet replaces the lifetime. The zero Lifetime makes the key permanent.
	LifeSet LifeMode = 1
	// LifeKeep keeps the TTL and the lease. The write's TTL applies only if the key has none, and the
	// write's lease replaces the key's.
	LifeKeep LifeMode = 2
	// LifeRenew replaces the TTL, and keeps the lease and the value. It is for a put with ExpectPresent,
	// of which a commit may have one in each partition.
	LifeRenew LifeMode = 3
	// LifeAdopt adds a lifetime to an existing version, if that is still the newest (rule T33). It is for a
	// put with ExpectVersion, in a commit of one partition that has no other kind of write or read. Only
	// nodes send it.
	LifeAdopt LifeMode = 4
)

// LifeChange is the effect of a write on the lifetime of its key.
type LifeChange struct {
	Mode LifeMode
	Lifetime
}

// After returns the lifetime of the new version, given that of the version that it replaces. It does not
// apply to a put with LifeDefault.
func (c LifeChange) After(old Lifetime) Lifetime {
	next := c.Lifetime
	if c.Mode == LifeSet {
		return next
	}
	if c.Mode != LifeRenew && old.TTL != 0 {
		next.TTL = old.TTL
		next.Start = old.Start
	}
	next.Lease = cmp.Or(next.Lease, old.Lease)
	return next
}

// Derived reports whether the version that w writes depends on the one that it replaces.
func (w *Write) Derived() bool { return w.Kind == WriteAdd || w.Life.Mode >= LifeKeep }

// Adopts reports whether the commit's writes have LifeAdopt.
func (c *Commit) Adopts() bool { return len(c.Writes) > 0 && c.Writes[0].Life.Mode == LifeAdopt }

// RowLifetime is the lifetime of a row that was read. Its Start is explicit.
type RowLifetime struct {
	Lifetime
	Ends Timestamp // ClusterTime.End as the responding node knows it; 0 without a TTL
}

// ExpiryOptions say how a Read or Scan treats keys that expire. They require VersionSafeDefaults.
type ExpiryOptions struct {
	// Lifetimes asks for Row.Life, and for Changed.Expired.
	Lifetimes bool
	// Present says that the request's timestamp stands for the present, and that the caller can start over
	// at a newer one. The request then fails with an error that is Overdue if it would return keys whose
	// deletion lags far behind (rule T28).
	Present bool
	// Final makes a Scan of KeyspaceExpiry fail as Unavailable until no more entries can be written (rule T32).
	Final bool
}

// The values of Error.What that concern expiry.
const (
	// OverdueRule refuses a read that would return keys that expired long ago (see ExpiryOptions.Present).
	OverdueRule = "the deletion of expired keys"
	// RetiredIndexRule refuses a use of KeyspaceExpiry in a cluster that has reached VersionSafeDefaults.
	RetiredIndexRule = "the end of the expiry index"
)

// Overdue reports whether a read has failed because of ExpiryOptions.Present. e may be nil.
func (e *Error) Overdue() bool { return e != nil && e.Kind == TooOld && e.What == OverdueRule }

// RetiredIndex returns the error for a use of KeyspaceExpiry in a cluster that stores lifetimes with the keys.
func RetiredIndex() *Error {
	e := Errorf(Invalid, "this cluster stores TTLs with their keys, and no longer in the keyspace %s", KeyspaceExpiry).
		WithRemedy("; upgrade the client")
	e.What = RetiredIndexRule
	return e
}
