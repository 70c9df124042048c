package locator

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

// Add adds the entries for a key with a lifetime.
func (x *Expiring) Add(key kv.Key, l kv.Lifetime) {
	e := kv.Expiry{Shard: x.Shard, ID: x.ID, Key: key}
	if l.Lease != 0 {
		e.Lease = l.Lease
		x.add(e)
	}
	if l.TTL != 0 {
		e.Lease = 0
		e.Due = l.Of(x.AsOf).End()
		e.TTL = l.TTL
		if l.Start != 0 {
			e.No = kv.ExpiryKept
		}
		x.add(e)
	}
}

func (x *Expiring) add(e kv.Expiry) {
	e.No |= uint32(len(x.Entries))
	x.Entries = append(x.Entries, e)
}

// Writes returns the writes that store the entries, in the shard that x names now.
func (x *Expiring) Writes(index kv.Keyspace) (writes []kv.Write) {
	for i := range x.Entries {
		x.Entries[i].Shard = x.Shard
		key, value := x.Entries[i].Encode()
		writes = append(writes, kv.Write{Kind: kv.WritePut, Key: index.FullKey(key), Value: value})
	}
	return writes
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
		e.Due = at.Add(e.TTL)
		right, value := e.Encode()
		remove := kv.Write{Kind: kv.WriteDelete, Key: index.FullKey(wrong)}
		writes = append(writes, remove, kv.Write{Kind: kv.WritePut, Key: index.FullKey(right), Value: value})
	}
	return writes
}
