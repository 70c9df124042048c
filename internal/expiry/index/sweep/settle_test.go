package sweep

import (
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// outage has a partition for each keyspace. Commits in those above 100 use up their time and fail.
type outage struct {
	memory
	clock kv.Instant
}

func (o *outage) Times() Times { return Times{Clock: o.clock, Observed: o.now, Present: o.now} }

func (o *outage) Partition(k kv.Key) kv.PartitionID { return kv.PartitionID(k.Keyspace()) }

func (o *outage) Commit(all [][]kv.Write, within time.Duration) []*kv.Error {
	errs, end := make([]*kv.Error, len(all)), o.clock.Add(within)
	for i, writes := range all {
		if writes[0].Key.Keyspace() > 100 || within <= 0 {
			errs[i], o.clock = kv.Errorf(kv.Timeout, "no response"), end
		} else {
			errs[i] = o.memory.Commit(all[i:i+1], within)[0]
		}
	}
	return errs
}

func TestKeysExpireBesideUnavailablePartitions(t *testing.T) {
	index := kv.Keyspace{ID: 2, Scheme: kv.SchemeRange}
	o := &outage{memory: memory{now: kv.MakeTimestamp(10_000, 0)}}
	for i := range commitsMax + 1 { // only the last key can be deleted
		e := kv.Expiry{Due: 2, TTL: time.Millisecond, ID: kv.TxID{1}, No: uint32(i), Key: kv.MakeKey(kv.KeyspaceID(100+commitsMax-i), []byte("k"))}
		key, value := e.Encode()
		o.put(index.FullKey(key), value)
		o.put(e.Key, nil)
	}
	if err := new(Shard).Sweep(o, index, Ended{}); err != nil || len(o.rows) != 2*commitsMax {
		t.Errorf("%d keys and entries are left, want %d: %v", len(o.rows), 2*commitsMax, err)
	}
}
