package backup

import (
	"cmp"
	"context"
	"encoding/binary"
	"iter"
	"time"

	"github.com/kvd-db/kvd/internal/expiry/index/locator"
	"github.com/kvd-db/kvd/internal/expiry/index/lookup"
	"github.com/kvd-db/kvd/kv"
)

// This file serves clusters at version 12, which keep lifetimes in the expiry index.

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
func (r *restorer) entries(to kv.KeyspaceID, records []record) ([]kv.Write, error) {
	e := locator.Expiring{ID: r.router.NewID(), AsOf: r.router.Present()}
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
	return e.Writes(index), err
}

// The expiry index holds the entries of all keyspaces, in the order of time. A backup of one small
// keyspace therefore asks for the lifetime of each of its keys, instead of reading the index.

const (
	// indexBytesPerLookup is about how much of the index a scan reads in the time of one lookup.
	indexBytesPerLookup = 16 << 10
	// lookupsMax bounds the one file that holds the entries, and the lookups to a few seconds.
	lookupsMax = 1024
	// probeTimeout limits a trial lookup. That fails if the cluster does not retain the index so
	// far back. It is slow if the node must scan the index, as it does before it has locators.
	probeTimeout = time.Second
)

// prefersLookups reports whether the cluster can look up the lifetimes of the keys of a one-keyspace backup,
// and does so faster than the index is read.
func (t *taker) prefersLookups(ctx context.Context, m *manifest) bool {
	k := m.Keyspaces[0]
	if k.History != nil { // its keys have no entries
		return true
	}
	var indexBytes int64
	for i := range t.topology.Partitions {
		if p := &t.topology.Partitions[i]; p.Descriptor.Keyspace == m.Index.ID {
			indexBytes += p.Bytes
		}
	}
	allowed := int(min(indexBytes/indexBytesPerLookup, lookupsMax))
	var oldest kv.Row
	for row, err := range t.rows(ctx,
		kv.Scan{
			Span: k.definition().Span(), Timestamp: m.Timestamp,
			After: kv.Timestamp(k.After), KeysOnly: true, Keys: allowed + 1,
		}) {
		allowed--
		if err != nil || allowed < 0 {
			return false
		}
		if row.Version != 0 && (oldest.Version == 0 || row.Version < oldest.Version) {
			oldest = row
		}
	}
	if oldest.Version == 0 {
		return true
	}
	probe, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	_, err := t.lookUp(probe, &oldest, m.Timestamp)
	return err == nil
}

// lookedUp returns the entries of the keys in a span of the backup's only keyspace, one at a time. They
// have the form of summarizeEntry, but the keys under which the backup stores those keys.
func (t *taker) lookedUp(ctx context.Context, m *manifest, span kv.Span) iter.Seq2[[]record, error] {
	return func(yield func([]record, error) bool) {
		k := m.Keyspaces[0]
		if k.History != nil {
			return
		}
		for row, err := range t.rows(ctx,
			kv.Scan{Span: fullSpan(k.ID, span), Timestamp: m.Timestamp, After: kv.Timestamp(k.After), KeysOnly: true}) {
			var entry []record
			if err == nil && row.Version != 0 {
				entry, err = t.lookUp(ctx, &row, m.Timestamp)
			}
			if !yield(entry, err) {
				return
			}
		}
		// Without an index, every key looks permanent.
		now, err := t.cluster.topology(ctx, "")
		if err == nil && named(now, kv.KeyspaceExpiry).ID != m.Index.ID {
			err = kv.Errorf(kv.NotFound, "the key expiry times were dropped during the backup: run the command again to save the keys without them")
		}
		if err != nil {
			yield(nil, err)
		}
	}
}

// lookUp returns the entry of a key, or none if the key is permanent.
func (t *taker) lookUp(ctx context.Context, row *kv.Row, at kv.Timestamp) ([]record, error) {
	life, err := retry(ctx, t.cluster, func(ctx context.Context) (kv.Remaining, *kv.Error) {
		return lookup.Ask(ctx, t.router, row.Key, row.Version, at)
	})
	if err != nil || life.End == 0 && life.Lease == 0 {
		return nil, err
	}
	value := append(binary.BigEndian.AppendUint64(nil, uint64(row.Version)), row.Key...)
	entry := record{
		KeyValue: kv.KeyValue{Key: stripKeyspace(row.Key), Value: value, Lease: life.Lease},
		written:  row.Version,
	}
	entry.expires = life.End.UnixMillis()
	return []record{entry}, nil
}
