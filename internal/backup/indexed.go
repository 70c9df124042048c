package backup

import (
	"cmp"
	"context"
	"encoding/binary"
	"time"

	"github.com/kvd-db/kvd/internal/router/routing"
	"github.com/kvd-db/kvd/kv"
)

// This file and lookup.go serve clusters at version 12, which keep lifetimes in the expiry index.

// conversionPoll is the interval at which a run asks whether the index has been converted.
const conversionPoll = 250 * time.Millisecond

// awaitConversion returns kv.Topology.LifetimesFrom, which is 0 only at version 12. While the index is
// being converted, neither it nor the keys have all lifetimes, so awaitConversion waits (rule N14).
func (c cluster) awaitConversion(ctx context.Context) (kv.Timestamp, error) {
	for noted := false; ; noted = true {
		now, err := c.timeAndVersion(ctx)
		if err != nil {
			return 0, err
		}
		if now.LifetimesFrom != 0 || now.Version < kv.VersionSafeDefaults {
			return now.LifetimesFrom, nil
		}
		if !noted {
			c.notef("waiting until the upgraded cluster has stored all TTLs with their keys")
		}
		if !c.router.Wait(ctx, conversionPoll) {
			return 0, cmp.Or(context.Cause(ctx), errClosed)
		}
	}
}

// checkIndexed succeeds only if the index has the lifetimes of all versions so far.
func (c cluster) checkIndexed(ctx context.Context) error {
	now, err := c.timeAndVersion(ctx)
	if err == nil && now.Version >= kv.VersionSafeDefaults {
		return (&kv.Error{Kind: kv.Unavailable, What: kv.RetiredIndexRule}).
			WithMessage("the cluster was upgraded to version %d, which stores TTLs differently", now.Version)
	}
	return err
}

// isUpgrade reports whether checkIndexed or a node has found that the index is no longer in use.
func isUpgrade(err error) bool { return err != nil && kv.AsError(err).What == kv.RetiredIndexRule }

// summarizeEntry converts a row of the expiry index to the form that backups store: the record has
// the expiry time or lease, and its value is the version and the full key that expire.
func summarizeEntry(x *record, clock func() (*kv.ClusterTime, error)) error {
	e, err := kv.DecodeExpiry(x.Key, x.Value, x.written)
	if err != nil {
		return err
	}
	x.Value = append(binary.BigEndian.AppendUint64(nil, uint64(e.Version)), e.Key...)
	return x.setLifetime(&kv.RowLifetime{Lifetime: e.Lifetime()}, clock)
}

// needsEntry reports whether a summarized entry belongs to a saved keyspace and is not in the base.
func (m *manifest) needsEntry(entry *record) bool {
	k := m.find(lifetimeOf(entry).Key.Keyspace())
	return k != nil && uint64(entry.written) > k.After
}

// commitIndexed commits writes together with the index entries of their records. It clears r.indexed if that
// fails because of an upgrade.
func (r *restorer) commitIndexed(ctx context.Context, to kv.KeyspaceID, writes []kv.Write, records []record) error {
	entries, err := r.entries(to, records)
	if err == nil {
		err = r.commit(ctx, append(writes, entries...))
	}
	if isUpgrade(err) || kv.KindOf(err) == kv.NotFound && isUpgrade(r.checkIndexed(ctx)) {
		r.indexed.Store(false)
	}
	return err
}

// entries returns the expiry index writes that must be committed together with records.
func (r *restorer) entries(to kv.KeyspaceID, records []record) (writes []kv.Write, err error) {
	e := routing.Expiring{ID: r.router.NewID(), AsOf: r.router.Present()}
	e.Shard = e.ID[0] % kv.ExpiryShards
	for i := range records {
		x := &records[i]
		if x.canExpire() {
			e.Add(kv.MakeKey(to, x.Key), kv.Lifetime{TTL: x.lifetime(e.AsOf).TTL, Lease: x.Lease})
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
