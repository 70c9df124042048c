package backup

import (
	"cmp"
	"context"
	"encoding/binary"
	"iter"
	"slices"
	"sync"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// From cluster version 13 on, each record has its own expiry time and lease.
//
// Earlier backups of format 2 have the expiry index instead, which refers to versions and is not in key
// order. They hold its entries in their own order, and each key with its version. A restore sorts the
// entries by key, and joins them with the keys.

const versionBytes = 8

// doubtPoll is the interval at which a run asks whether the time is still in doubt.
const doubtPoll = time.Second

// timeAndVersion returns a topology without keyspaces, but with cluster time and the cluster version.
func (c cluster) timeAndVersion(ctx context.Context) (*kv.Topology, error) {
	a, err := c.admin(ctx, &kv.AdminRequest{Topology: &kv.TopologyQuery{Time: true}})
	if err != nil {
		return nil, err
	}
	return a.Topology, nil
}

// clusterTime returns the state of cluster time once the expiry times as of at, or of the present if at is 0,
// are final. Before that, the nodes refuse to read the keys that may be due, and the TTLs that have started
// since the outage would be saved as too short by its length (rule T15).
func (c cluster) clusterTime(ctx context.Context, at kv.Timestamp) (*kv.ClusterTime, error) {
	for noted := false; ; noted = true {
		now, err := c.timeAndVersion(ctx)
		if err != nil {
			return nil, err
		}
		if !now.Time.Provisional(at) {
			return now.Time, nil
		}
		if !noted {
			c.notef("waiting until the length of the outage is confirmed, on which TTLs depend: see kvcli status")
		}
		if !c.router.Wait(ctx, doubtPoll) {
			return nil, cmp.Or(context.Cause(ctx), errClosed)
		}
	}
}

// expectsTTLs reports whether a backup may meet a key with a TTL. At version 13, it has to read the keys.
func (t *taker) expectsTTLs(ctx context.Context) bool {
	if named(t.topology, kv.KeyspaceExpiry).ID != 0 {
		return true
	}
	once := cluster{newRun(Options{Timeout: t.Timeout}), t.router} // a key in doubt fails every retry
	return t.topology.LifetimesFrom != 0 && slices.ContainsFunc(t.chosen(), func(k kv.Keyspace) bool {
		if k.Scheme == kv.SchemeRevisioned {
			return false
		}
		for row, err := range once.rows(ctx, kv.Scan{Span: k.Span(), KeysOnly: true, Lifetimes: true}) {
			if err != nil || row.Life != nil && row.Life.TTL != 0 {
				return true
			}
		}
		return false
	})
}

// lazyClock returns a function that calls clusterTime once, so that only keys with a TTL wait for it.
func (c cluster) lazyClock(ctx context.Context, at kv.Timestamp) func() (*kv.ClusterTime, error) {
	return sync.OnceValues(func() (*kv.ClusterTime, error) { return c.clusterTime(ctx, at) })
}

// setLifetime gives a record the lifetime of its row, which may be nil.
func (x *record) setLifetime(life *kv.RowLifetime, clock func() (*kv.ClusterTime, error)) error {
	if life == nil {
		return nil
	}
	x.Lease = life.Lease
	if life.Start == 0 {
		return nil
	}
	now, err := clock() // the node that sent life.Ends may not know of the last step
	if err == nil {
		x.expires = now.End(life.Lifetime).UnixMillis()
	}
	return err
}

// lifetime returns the lifetime that ends at the record's expiry time if it counts from start.
func (x *record) lifetime(start kv.Timestamp) kv.Lifetime {
	l := kv.Lifetime{Lease: x.Lease}
	if x.expires != 0 {
		l.Start = start
		l.TTL = time.Duration(min(max(x.expires-start.UnixMillis(), 1), kv.TTLMax.Milliseconds())) * time.Millisecond
	}
	return l
}

// startOfTTLs returns a timestamp from which restored TTLs can count.
func (r *restorer) startOfTTLs(ctx context.Context) (kv.Timestamp, error) {
	if _, err := r.clusterTime(ctx, 0); err != nil {
		return 0, err
	}
	return r.newTimestampIn(ctx, []kv.Keyspace{r.journal.Keyspace}, r.router.Present())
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
	if slices.ContainsFunc(records, func(x record) bool { return x.expires != 0 }) {
		if _, err := r.start(); err != nil { // the present is not known before that
			return nil, err
		}
	}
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
