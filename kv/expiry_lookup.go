package kv

import "time"

// LifetimeQuery asks any node when one version of a key expires. The node consults the expiry
// index, which users cannot read.
type LifetimeQuery struct {
	Key     Key
	Version Timestamp
	At      Timestamp // a timestamp at which Key has that Version
}

// Remaining is the response to a LifetimeQuery. It is zero for a key that does not expire.
type Remaining struct {
	End Timestamp // when the TTL elapses; 0 if the key has none
	// Left is the time until End, in whole milliseconds. End and Left are the Due and the TTL of an
	// index entry that keeps this lifetime (see ExpiryKept).
	Left  time.Duration
	Lease LeaseID // the lease to which the key is bound, or 0
	Over  bool    // the TTL has elapsed or the lease has ended, so the key is about to be deleted
}

// Lifetime returns a lifetime that ends when r does.
func (r Remaining) Lifetime() Lifetime {
	l := Lifetime{Lease: r.Lease}
	if r.End != 0 {
		l.TTL = max(r.Left, time.Millisecond)
		l.Start = r.End.Add(-l.TTL)
	}
	return l
}

// Remaining returns what remains of the TTL of l.
func (c *ClusterTime) Remaining(l Lifetime) Remaining {
	end := c.End(l)
	// End includes all steps so far, so the rest of the TTL must start after them.
	from := max(l.Start, c.Now)
	for _, s := range c.Steps {
		from = max(from, s.Bound)
	}
	for _, d := range c.Doubts {
		if l.Start < d.Bound { // the outage must still count, although Left is rounded
			from = d.Bound - MakeTimestamp(DoubtGap.Milliseconds(), 0)
			break
		}
	}
	last := max(end, from)
	left := min((last - from).UnixMillis(), TTLMax.Milliseconds())
	if end <= c.Now {
		last = end
	}
	return Remaining{End: last, Left: time.Duration(left) * time.Millisecond, Over: end <= c.Now}
}
