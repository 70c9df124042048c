package backup

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/kvd-db/kvd/kv"
)

// endedLeaseTTL is the TTL for a lease that had keys at the backup's timestamp but ended before the
// backup listed the leases.
const endedLeaseTTL = time.Minute

// historyState reports whether a revisioned keyspace is being imported and, if not, whether it has
// any history or leases.
func (r *restorer) historyState(ctx context.Context, t *target) (importing, used bool, err error) {
	a, err := r.revisioned(ctx, t.Keyspace, &kv.RevisionedRequest{State: &kv.StateQuery{}})
	if err != nil || a.State.Importing {
		return err == nil, false, err
	}
	if a.Revision > 1 || a.Compacted != 0 {
		return false, true, nil
	}
	a, err = r.revisioned(ctx, t.Keyspace, &kv.RevisionedRequest{Lease: &kv.LeaseRequest{List: true}})
	return false, err == nil && len(a.Leases) > 0, err
}

// eachChange calls each for every record of the stack, oldest layer first.
func (s stack) eachChange(ctx context.Context, each func(*record) error) error {
	for _, l := range s {
		for x, err := range l.in(ctx, kv.Span{}) {
			if err == nil {
				err = each(&x)
			}
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// importer sends a history in pages. Every run produces the same pages, and sending a page twice is
// safe.
type importer struct {
	*restorer
	to          *target
	page        kv.Import
	keys, bytes int64   // size of the current page
	leased      *sorter // the lease of each key, from the first change that has one
}

func (r *restorer) importHistory(ctx context.Context, t *target) error {
	// Skip a keyspace that already has data. verifyHistory checks later that an earlier run of this
	// restore wrote it.
	if _, used, err := r.historyState(ctx, t); err != nil || used {
		return err
	}
	m := &importer{restorer: r, to: t, page: kv.Import{ID: t.from.top().backup.ID, First: true}}
	compacted := r.compaction(t)
	if err := r.eachKept(ctx, t.from, compacted, func(x *record) error { return m.add(ctx, x) }); err != nil {
		return err
	}
	if err := m.sendLeases(ctx); err != nil {
		return err
	}
	m.page.Newest = t.from.top().History.Revision
	m.page.Compacted = compacted
	m.page.Gaps = t.from.gaps().Between(compacted, m.page.Newest)
	if err := r.endImport(ctx, t.Name, &m.page, r.revisionsOf(t)); err != nil {
		return err
	}
	if err := m.send(ctx); kv.KindOf(err) != kv.Exists { // Exists means that an earlier send completed the import
		return err
	}
	return nil
}

func (m *importer) add(ctx context.Context, x *record) error {
	x.Key = kv.MakeKey(m.to.ID, x.Key)
	// Split a revision across pages only if it does not fit in one page.
	full := (m.keys >= batchKeys || m.bytes >= pageBytes) && m.page.Changes[m.keys-1].ModRevision != x.ModRevision
	if full || m.keys == kv.CommitKeysMax || m.bytes+x.size() > kv.CommitBytesMax {
		if err := m.send(ctx); err != nil {
			return err
		}
	}
	m.page.Changes = append(m.page.Changes, kv.Change{KeyValue: x.KeyValue, Deleted: x.deleted})
	m.keys++
	m.bytes += x.size()
	// Changes without a lease are sorted too once any had one, because they may detach a key from
	// its lease. A history without leases needs no sorter.
	if x.Lease == 0 && m.leased == nil {
		return nil
	} else if m.leased == nil {
		m.leased = m.newSorter(m.scratchKeys, takeNewer)
	}
	return m.leased.add(ctx, record{KeyValue: kv.KeyValue{Key: x.Key, Lease: x.Lease}, expires: x.expires})
}

// sendLeases sends the leases that the newest layer lists, and those that have keys.
func (m *importer) sendLeases(ctx context.Context) error {
	add := func(l kv.LeaseState) error {
		m.page.Leases = append(m.page.Leases, l)
		if len(m.page.Leases) < batchKeys {
			return nil
		}
		return m.send(ctx)
	}
	ttls, earlier := m.to.from.top().History.Leases, m.to.from[0].History.Leases
	err := m.send(ctx)
	for _, id := range slices.Sorted(maps.Keys(ttls)) {
		if err == nil {
			err = add(kv.LeaseState{ID: id, TTL: ttls[id]})
		}
	}
	if err == nil && m.leased != nil {
		err = m.leased.each(ctx, func(x *record) error {
			if x.Lease == 0 {
				return nil
			}
			ttl := cmp.Or(ttls[x.Lease], time.Duration(x.expires)*time.Millisecond, earlier[x.Lease], endedLeaseTTL)
			return add(kv.LeaseState{ID: x.Lease, TTL: ttl, Keys: []kv.Key{x.Key}})
		})
	}
	if err != nil {
		return err
	}
	return m.send(ctx)
}

func (m *importer) send(ctx context.Context) error {
	page := m.page
	if _, err := m.revisioned(ctx, m.to.Keyspace, &kv.RevisionedRequest{Import: &page}); err != nil {
		return err
	}
	m.advance(m.keys, m.bytes)
	m.page = kv.Import{ID: page.ID}
	m.keys = 0
	m.bytes = 0
	return nil
}

// verifyHistory reads a restored keyspace as a backup would, and compares its digest with the
// backup's digest.
func (r *restorer) verifyHistory(ctx context.Context, t *target) error {
	a, err := r.state(ctx, t.Keyspace)
	if err != nil {
		return err
	}
	q := historyQuery{keyspace: t.Keyspace, compacted: a.Compacted, upTo: t.from.top().History.Revision}
	want, err := t.from.digest(ctx, q.compacted)
	if err != nil {
		return err
	}
	var got digest
	reached, err := r.readHistory(ctx, q, got.add)
	if err != nil {
		return err
	}
	// An empty history in the backup also matches the start of any history that a client wrote. To
	// tell them apart, check that the keyspace has skipped revisions, as it does after a restore.
	jumped := a.Compacted > q.upTo || a.State.Gaps.Skip(q.upTo+1) > q.upTo+1
	if reached < q.upTo || got.sum != want || !jumped && r.revisionsOf(t) != RevisionsExact {
		return kv.Errorf(kv.Exists, "the history of keyspace %q differs from the backup: another client is writing to it; stop that client, drop the keyspace, and restore again", t.Name)
	}
	return r.record(ctx, t.ID, stateVerified)
}

// digest returns the digest that readHistory would produce for the stack's history after a
// compaction at the given revision.
func (s stack) digest(ctx context.Context, compacted kv.Revision) (uint64, error) {
	var d digest
	shares := map[string]uint64{} // hashes of records that a later change may supersede
	err := s.eachChange(ctx, func(x *record) error {
		if compacted == s[0].History.Compacted || x.ModRevision > compacted {
			return d.add(x)
		}
		// The digest is a sum, so a record that the compaction removes can be subtracted again.
		// Each key keeps only its last change up to the compaction, and a deletion stays only if it
		// is in that very revision.
		d.sum -= shares[string(x.Key)]
		delete(shares, string(x.Key))
		if x.deleted && x.ModRevision < compacted {
			return nil
		}
		before := d.sum
		err := d.add(x)
		shares[string(x.Key)] = d.sum - before
		return err
	})
	return d.sum, err
}

// digest is an order-independent hash of a set of records.
type digest struct {
	sum     uint64
	scratch []byte
}

func (d *digest) add(x *record) error {
	d.scratch = (&record{KeyValue: x.KeyValue, deleted: x.deleted}).append(d.scratch[:0])
	d.sum += xxhash.Sum64(d.scratch)
	return nil
}
