package backup

import (
	"cmp"
	"context"
	"encoding/binary"
	"iter"
	"time"

	"github.com/kvd-db/kvd/internal/router/routing"
	"github.com/kvd-db/kvd/kv"
)

// The expiry index refers to versions, which a restore cannot preserve, and is not in key order. A
// backup saves its entries in their own order, and each key with its version. A restore sorts the
// entries by key, joins them with the keys, and writes new entries.

const versionBytes = 8

// doubtPoll is the interval at which a run asks whether the time is still in doubt.
const doubtPoll = time.Second

// clusterTime returns the state of cluster time once the expiry times as of at, or of the present if at is 0,
// are final. Before that, the nodes refuse to read the keys that may be due, and the TTLs that have started
// since the outage would be saved as too short by its length (rule T15).
func (c cluster) clusterTime(ctx context.Context, at kv.Timestamp) (*kv.ClusterTime, error) {
	for noted := false; ; noted = true {
		a, err := c.admin(ctx, &kv.AdminRequest{Topology: &kv.TopologyQuery{Keyspace: kv.KeyspaceExpiry, Time: true}})
		if err != nil {
			return nil, err
		}
		if !a.Topology.Time.Provisional(at) {
			return a.Topology.Time, nil
		}
		if !noted {
			c.notef("waiting until the length of the outage is confirmed, on which TTLs depend: see kvcli status")
		}
		if !c.router.Wait(ctx, doubtPoll) {
			return nil, cmp.Or(context.Cause(ctx), errClosed)
		}
	}
}

// summarizeEntry converts a row of the expiry index to the form that backups store: the record has
// the expiry time or lease, and its value is the version and the full key that expire.
func summarizeEntry(x *record, clock *kv.ClusterTime) error {
	e, err := kv.DecodeExpiry(x.Key, x.Value, x.written)
	if err != nil {
		return err
	}
	x.Value = append(binary.BigEndian.AppendUint64(nil, uint64(e.Version)), e.Key...)
	x.Lease = e.Lease
	if e.Lease == 0 {
		x.expires = clock.End(e.Lifetime()).UnixMillis()
	}
	return nil
}

// lifetimeOf returns the full key and version that a summarized entry refers to, with their expiry.
func lifetimeOf(entry *record) (x record) {
	if len(entry.Value) >= versionBytes {
		x.written = kv.Timestamp(binary.BigEndian.Uint64(entry.Value))
		x.Key = entry.Value[versionBytes:]
	}
	x.expires = entry.expires
	x.Lease = entry.Lease
	return x
}

// needsEntry reports whether a summarized entry belongs to a saved keyspace and is not in the base.
func (m *manifest) needsEntry(entry *record) bool {
	k := m.find(lifetimeOf(entry).Key.Keyspace())
	return k != nil && uint64(entry.written) > k.After
}

// mergeLifetimes keeps the lifetime of a key's newest version. One version may have both a TTL
// entry and a lease entry.
func mergeLifetimes(older, newer *record) record {
	x := *newer
	if older.written > x.written {
		return *older
	} else if older.written == x.written {
		x.expires = cmp.Or(x.expires, older.expires)
		x.Lease = cmp.Or(x.Lease, older.Lease)
	}
	return x
}

// wanted returns the records of a piece, with their expiry times and leases.
func (p piece) wanted(ctx context.Context) iter.Seq2[record, error] {
	records := p.from.merged(ctx, p.span, takeNewer)
	if p.lifetimes.keyspace == nil {
		return records
	}
	return func(yield func(record, error) bool) {
		err := join(records, p.lifetimes.in(ctx, p.span), func(x, life *record) bool {
			if x != nil && life != nil && x.written == life.written { // otherwise the key has been overwritten
				x.expires = life.expires
				x.Lease = life.Lease
			}
			return x == nil || yield(*x, nil)
		})
		if err != nil {
			yield(record{}, err)
		}
	}
}

// dropExpired returns the records that have not expired and whose leases, if any, exist in the
// cluster. It reuses the slice.
func (r *restorer) dropExpired(ctx context.Context, records []record) ([]record, error) {
	left := records[:0]
	now, alive := r.router.Present().UnixMillis(), map[kv.LeaseID]bool{0: true}
	for i := range records {
		x := &records[i]
		if _, known := alive[x.Lease]; !known && r.leases.ID != 0 {
			a, err := r.revisioned(ctx, r.leases,
				&kv.RevisionedRequest{Lease: &kv.LeaseRequest{Look: &kv.LeaseLook{ID: x.Lease}}})
			if err != nil {
				return nil, err
			}
			alive[x.Lease] = len(a.Leases) == 1 && a.Leases[0].TTL != 0
		}
		switch {
		case x.expires != 0 && x.expires <= now:
			r.expired.Add(1)
		case !alive[x.Lease]:
			r.unleased.Add(1)
		default:
			left = append(left, *x)
		}
	}
	return left, nil
}

// entries returns the expiry index writes that must be committed together with records.
func (r *restorer) entries(to kv.KeyspaceID, records []record) (writes []kv.Write, err error) {
	e := routing.Expiring{ID: r.router.NewID(), AsOf: r.router.Present()}
	e.Shard = e.ID[0] % kv.ExpiryShards
	for i := range records {
		x := &records[i]
		var ttl time.Duration
		if x.expires != 0 {
			ttl = time.Duration(min(max(x.expires-e.AsOf.UnixMillis(), 1), kv.TTLMax.Milliseconds())) * time.Millisecond
		}
		if x.canExpire() {
			e.Add(kv.MakeKey(to, x.Key), kv.Lifetime{TTL: ttl, Lease: x.Lease})
		}
	}
	if len(e.Entries) == 0 {
		return nil, nil
	}
	index, err := r.index()
	for i := range e.Entries {
		key, value := e.Entries[i].Encode()
		writes = append(writes, kv.Write{Kind: kv.WritePut, Key: index.FullKey(key), Value: value})
	}
	return writes, err
}
