package transfer

import (
	"bytes"
	"cmp"
	"context"
	"iter"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/cli/query"
	"github.com/kvd-db/kvd/internal/router"
	"github.com/kvd-db/kvd/kv"
)

// This file is for clusters at version 12, which keep lifetimes in the expiry index.

// exportIndexed is like Export. It first loads the expiry times into memory, because the index is not in key order.
func exportIndexed(
	ctx context.Context, db *client.Client, s *client.Snapshot, r query.Range, alive func(),
) (iter.Seq2[Lasting, error], error) {
	ends, err := indexedEnds(ctx, db, s, r, alive)
	return withEnds(s.Scan(ctx, r.Keys()), ends), err
}

// indexedEnds returns the ends of the keys in a range. It may include versions that were already replaced.
func indexedEnds(
	ctx context.Context, db *client.Client, s *client.Snapshot, r query.Range, alive func(),
) (map[string]end, error) {
	ends, err := readEnds(ctx, db, s, r, alive)
	if upgraded := query.StillIndexed(ctx, db.Admin().Router(), db.Keyspace()); upgraded != nil {
		return nil, upgraded
	}
	return ends, err
}

// indexedLifetimeAt is like Keyspace.LifetimeAt. It also works while the index is being converted.
func (k Keyspace) indexedLifetimeAt(ctx context.Context, key kv.Key, at kv.Timestamp) (kv.Remaining, error) {
	r := k.db.Admin().Router()
	found, at, err := r.ReadMany(ctx, []kv.Key{key}, router.From{At: at}, nil)
	if err != nil || !found[0].Ok {
		return kv.Remaining{}, orNil(err)
	}
	q := &kv.LifetimeQuery{Key: key, Version: found[0].Row.Version, At: max(at, found[0].Row.Version)}
	a, err := r.Admin(ctx, "", &kv.AdminRequest{NodeStatus: &kv.NodeQuery{Lifetime: q}})
	if err != nil {
		return kv.Remaining{}, err
	}
	return *cmp.Or(a.Lifetime, &kv.Remaining{}), nil
}

// expiryEntries returns the entries of the expiry index. For an authenticated user, a node returns only
// the entries that the user may read.
func expiryEntries(
	ctx context.Context, db *client.Client, s *client.Snapshot, alive func(),
) iter.Seq2[client.Pair, error] {
	if !db.Admin().Router().IsUser() {
		return s.In(kv.KeyspaceExpiry).Scan(ctx, client.All())
	}
	return func(yield func(client.Pair, error) bool) {
		for page, err := range db.Admin().Router().ExpiryEntries(ctx, s.Timestamp()) {
			if err != nil {
				yield(client.Pair{}, err)
				return
			}
			alive()
			for _, p := range page {
				if !yield(client.Pair{Key: p.GetKey(), Value: p.GetValue(), Version: kv.Timestamp(p.GetVersion())},
					nil) {
					return
				}
			}
		}
	}
}

// readEnds returns the expiry times of the keys in a range, taken from each key's newest index entry.
func readEnds(
	ctx context.Context, db *client.Client, s *client.Snapshot, r query.Range, alive func(),
) (map[string]end, error) {
	ends := map[string]end{}
	var ks *kv.Keyspace
	var clock *kv.ClusterTime
	rows, retryAt := 0, 4*rowsPerLookup
	for p, err := range expiryEntries(ctx, db, s, alive) {
		switch kv.KindOf(err) {
		case 0:
		case kv.NotFound:
			if index, _ := db.Admin().Router().Keyspace(ctx,
				kv.KeyspaceExpiry); index.CheckReadAt(s.Timestamp()) == nil {
				return nil, nil // no key has ever had an expiry
			}
			fallthrough
		case kv.TooOld:
			return nil, kv.Errorf(kv.TooOld, "key expiry times are not retained that far back: read a newer state, or add --without-expiry")
		default:
			return nil, err
		}
		if ks == nil {
			t, err := db.Admin().Topology(ctx, db.Keyspace())
			if err != nil || len(t.Keyspaces) == 0 {
				return nil, err
			}
			ks = &t.Keyspaces[0]
			var failed *kv.Error
			clock, failed = db.Admin().Router().ClusterTime(ctx, ks.Name)
			if failed != nil {
				return nil, failed
			}
		}
		alive()
		rows++
		// The size of the index is unknown. At each doubling of the rows read, try lookups instead,
		// if they would cost no more than the scan has so far.
		if rows == retryAt && !clock.Provisional(s.Timestamp()) {
			if found, ok := lookUpEnds(ctx, db, s, ks, r, rows/rowsPerLookup, alive); ok {
				return found, nil
			}
			retryAt *= 2
		}
		e, err := kv.DecodeExpiry(p.Key, p.Value, p.Version)
		if err != nil {
			return nil, err
		}
		if e.Key.Keyspace() != ks.ID {
			continue
		}
		key := ks.UserKey(e.Key)
		if bytes.Compare(key, r.Start) < 0 || len(r.End) > 0 && bytes.Compare(key, r.End) >= 0 {
			continue
		}
		// The index may still hold entries of replaced versions, and one version can have both a
		// TTL and a lease.
		known := ends[string(key)]
		if e.Version > known.version {
			known = end{version: e.Version}
		}
		switch {
		case e.Version < known.version:
		case e.Lease != 0:
			known.leased = true
		case clock.Provisional(e.Start()):
			return nil, errProvisional()
		case known.at == 0:
			known.at = clock.End(e.Lifetime())
		}
		ends[string(key)] = known
	}
	return ends, nil
}

// rowsPerLookup is about how many rows of the expiry index a scan reads in the time of one key's lookup.
const rowsPerLookup = 256

// lookUpEnds is like readEnds, but asks for each key, so that a small export does not pay for the TTLs of other
// keyspaces. It returns false if the range has more than keysMax keys, or the cluster cannot answer.
func lookUpEnds(
	ctx context.Context, db *client.Client, s *client.Snapshot, ks *kv.Keyspace,
	r query.Range, keysMax int, alive func(),
) (map[string]end, bool) {
	ends := map[string]end{}
	for p, err := range s.Scan(ctx, r.Keys(), client.KeysOnly(), client.Limit(keysMax+1)) {
		if err != nil || len(ends) == keysMax {
			return nil, false
		}
		ends[string(p.Key)] = end{version: p.Version}
	}
	for key, e := range ends {
		q := &kv.LifetimeQuery{Key: ks.FullKey([]byte(key)), Version: e.version, At: s.Timestamp()}
		a, err := db.Admin().Router().Admin(ctx, "", &kv.AdminRequest{NodeStatus: &kv.NodeQuery{Lifetime: q}})
		alive()
		if err != nil || a.Lifetime == nil {
			return nil, false
		}
		ends[key] = end{e.version, a.Lifetime.End, a.Lifetime.Lease != 0}
		if *a.Lifetime == (kv.Remaining{}) {
			delete(ends, key)
		}
	}
	return ends, true
}
