package routing

import (
	"time"

	"github.com/kvd-db/kvd/kv"
)

// asOfErrorMax is the tolerated difference between a commit's timestamp and the client's estimate
// of it. Nodes look slightly further back than this when they search for expired keys.
const asOfErrorMax = time.Second

// Expiring collects the expiry index entries (kv.Expiry) for the expiring keys of one transaction.
type Expiring struct {
	ID      kv.TxID      // transaction ID
	Shard   uint8        // index shard that stores the entries
	AsOf    kv.Timestamp // the client's estimate of the commit timestamp
	Entries []kv.Expiry
}

// Add adds the entries for a key that expires with a lease, after a TTL, or with whichever ends
// first. A zero lease or ttl is ignored.
func (x *Expiring) Add(key kv.Key, lease kv.LeaseID, ttl time.Duration) {
	e := kv.Expiry{Shard: x.Shard, ID: x.ID, Key: key}
	if lease != 0 {
		e.Lease = lease
		x.add(e)
	}
	if ttl != 0 {
		e.Lease = 0
		e.Due = after(x.AsOf, ttl)
		e.TTL = ttl
		x.add(e)
	}
}

// Keep adds the entries for a key that keeps the lifetime of its previous version.
func (x *Expiring) Keep(key kv.Key, l kv.Lifetime) {
	x.Add(key, l.Lease, 0)
	if l.End != 0 {
		x.add(kv.Expiry{Shard: x.Shard, ID: x.ID, Key: key, No: kv.ExpiryKept, Due: l.End, TTL: l.Left})
	}
}

func (x *Expiring) add(e kv.Expiry) {
	e.No |= uint32(len(x.Entries))
	x.Entries = append(x.Entries, e)
}

// Refiled returns the writes that move the entries to their correct due time, given the commit
// timestamp at. It returns nil if AsOf was close enough. AsOf is off if the commit was slow or the
// client's estimate of the oracle time was poor. If the writes are never committed, for example
// because the client dies, nodes still find the entries, but some minutes late.
func (x *Expiring) Refiled(index kv.Keyspace, at kv.Timestamp) (writes []kv.Write) {
	if off := time.Duration(at.UnixMillis()-x.AsOf.UnixMillis()) * time.Millisecond; off.Abs() <= asOfErrorMax {
		return nil
	}
	for _, e := range x.Entries {
		kept := e.No&kv.ExpiryKept != 0
		if e.Lease != 0 || kept && e.Due >= at {
			continue
		}
		wrong, _ := e.Encode()
		if kept { // its time ran out during the commit, or cluster time has jumped
			e.No &^= kv.ExpiryKept
		}
		e.Version = at
		e.Due = after(at, e.TTL)
		right, value := e.Encode()
		remove := kv.Write{Kind: kv.WriteDelete, Key: index.FullKey(wrong)}
		writes = append(writes, remove, kv.Write{Kind: kv.WritePut, Key: index.FullKey(right), Value: value})
	}
	return writes
}

// after returns t advanced by d.
func after(t kv.Timestamp, d time.Duration) kv.Timestamp {
	return t + kv.MakeTimestamp(d.Milliseconds(), 0)
}
