package backup

import (
	"context"
	"time"

	"github.com/kvd-db/kvd/client/session"
	"github.com/kvd-db/kvd/kv"
)

// The expiry index refers to versions, which a restore cannot preserve, so a backup does not copy
// it. Instead, each record stores its key's expiry time, and a restore writes new index entries.

// lifetimes holds the expiry index in memory by full key, because the stored index is not in key
// order.
type lifetimes map[string]lifetime

type lifetime struct {
	version kv.Timestamp
	expires int64
	lease   kv.LeaseID
}

func (t *taker) readLifetimes(ctx context.Context, m *manifest) (lifetimes, error) {
	all, index := lifetimes{}, named(t.topology, kv.KeyspaceExpiry)
	if index.ID == 0 || m.WithoutExpiry {
		return all, nil
	}
	a, err := t.admin(ctx, &kv.AdminRequest{Topology: &kv.TopologyQuery{Keyspace: index.Name, Time: true}})
	if err != nil {
		return nil, err
	}
	for row, err := range t.rows(ctx, kv.Scan{Span: index.Span(), Timestamp: m.Timestamp}) {
		if kv.KindOf(err) == kv.TooOld {
			err = kv.Errorf(kv.TooOld, "key expiry times are not retained before %v: back up a later timestamp, or add --without-expiry; "+
				"to retain them longer, use kvcli keyspace set %s --retention", kv.AsError(err).Oldest, index.Name)
		}
		if err != nil {
			return nil, err
		}
		e, err := kv.DecodeExpiry(index.UserKey(row.Key), row.Value, row.Version)
		if err != nil {
			return nil, err
		}
		if k := m.find(e.Key.Keyspace()); k != nil && uint64(e.Version) > k.After {
			all.add(&e, a.Topology.Time)
		}
	}
	return all, nil
}

// add records an index entry unless a newer version of its key is known. One version may have both
// a TTL entry and a lease entry.
func (all lifetimes) add(e *kv.Expiry, clock *kv.ClusterTime) {
	l := all[string(e.Key)]
	if e.Version < l.version {
		return
	}
	if e.Version > l.version {
		l = lifetime{version: e.Version}
	}
	if e.Lease != 0 {
		l.lease = e.Lease
	} else {
		l.expires = clock.End(e).UnixMillis()
	}
	all[string(e.Key)] = l
}

func (all lifetimes) record(row *kv.Row) record {
	x := record{KeyValue: kv.KeyValue{Key: stripKeyspace(row.Key), Value: row.Value}, deleted: row.Version == 0}
	if l, ok := all[string(row.Key)]; ok && l.version == row.Version { // otherwise the key has been overwritten
		x.expires, x.Lease = l.expires, l.lease
	}
	return x
}

// dropExpired returns the records that have not expired and whose leases, if any, exist in the
// cluster.
func (r *restorer) dropExpired(ctx context.Context, records []record) (left []record, err error) {
	now, alive := r.router.Present().UnixMillis(), map[kv.LeaseID]bool{0: true}
	for i := range records {
		x := &records[i]
		if _, known := alive[x.Lease]; !known && r.leases.ID != 0 {
			a, err := r.revised(ctx, r.leases, &kv.Revised{Lease: &kv.LeaseRequest{Look: &kv.LeaseLook{ID: x.Lease}}})
			if err != nil {
				return nil, err
			}
			alive[x.Lease] = len(a.Leases) == 1 && a.Leases[0].TTL != 0
		}
		if alive[x.Lease] && (x.expires == 0 || x.expires > now) {
			left = append(left, *x)
		}
	}
	return left, nil
}

// entries returns the expiry index writes that must be committed together with records.
func (r *restorer) entries(to kv.KeyspaceID, records []record) (writes []kv.Write, err error) {
	e := session.Expiring{ID: r.router.NewID(), AsOf: r.router.Present()}
	e.Shard = e.ID[0] % kv.ExpiryShards
	for i := range records {
		x := &records[i]
		var ttl time.Duration
		if x.expires != 0 {
			ttl = time.Duration(min(max(x.expires-e.AsOf.UnixMillis(), 1), kv.TTLMax.Milliseconds())) * time.Millisecond
		}
		if x.canExpire() {
			e.Add(kv.MakeKey(to, x.Key), x.Lease, ttl)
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
