package undo

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"slices"
	"sync"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// The expiry index is not ordered by key. A node can look up one key, which takes many requests, or
// send the whole index. An undo scans the index when that costs less than its lookups have.
const (
	lookupsBeforeScan = 64
	rowsPerLookup     = 256     // rows that a scan reads in about the time of one lookup
	lookupsParallel   = 8       // lookups in flight
	tableVersionsMax  = 500_000 // of 48 bytes each
)

// lifetimeTable holds the index entries for the prefix at one timestamp.
type lifetimeTable struct {
	at      Point
	entries map[versionID]tableEntry
	partial bool // some versions did not fit
}

// versionID has a digest of the key, so that long keys take no more memory.
type versionID struct {
	key [16]byte
	at  Point
}

func idOf(key kv.Key, at Point) versionID {
	sum := sha256.Sum256(key)
	return versionID{[16]byte(sum[:]), at}
}

type tableEntry struct {
	start kv.Timestamp // of the TTL; 0 if there is none
	ttl   time.Duration
	lease kv.LeaseID
}

// covers reports whether the old version was current at the table's timestamp. At other times the
// index need not have its entries (rule T12).
func (t *lifetimeTable) covers(x *item) bool { return x.old.at <= t.at && t.at <= x.oldUntil }

// findLifetimes takes the lifetimes from the table where that is conclusive, and looks up the
// others. A version that a complete table covers but does not list has no TTL and no lease.
func (o *ordinary) findLifetimes(ctx context.Context, items []*item) *kv.Error {
	if err := o.findIndex(ctx); err != nil || o.index.ID == 0 {
		return err
	}
	o.refreshTable(ctx, items)
	var unknown, known []*item
	witnesses := map[kv.LeaseID]*item{} // only a key's lookup tells a user whether another user's lease has ended
	for _, x := range items {
		switch e, ok := o.table.entries[idOf(x.key, x.old.at)]; {
		case !o.table.covers(x), !ok && o.table.partial, e.lease != 0 && e.start != 0:
			unknown = append(unknown, x)
		case e.lease != 0 && witnesses[e.lease] == nil:
			unknown = append(unknown, x)
			witnesses[e.lease] = x
		case ok:
			known = append(known, x)
		}
	}
	if err := inParallel(ctx, unknown, o.lookUp); err != nil || len(unknown)+len(known) == 0 {
		return err
	}
	clock, err := o.clock(ctx)
	if err != nil {
		return err
	}
	for _, x := range unknown { // the lookups may have taken long
		if x.life.End != 0 && x.life.End <= clock.Now {
			x.life.Over = true
			x.life.Left = 0
		}
	}
	for _, x := range known {
		if e := o.table.entries[idOf(x.key, x.old.at)]; e.lease != 0 {
			x.life = witnesses[e.lease].life
		} else {
			x.life = clock.Remaining(kv.Lifetime{Start: e.start, TTL: e.ttl})
		}
	}
	return nil
}

// findIndex sets o.index. An index that is created later has no entries for the interval.
func (o *ordinary) findIndex(ctx context.Context) *kv.Error {
	if o.index != nil {
		return nil
	}
	return o.retry(ctx, func(ctx context.Context) *kv.Error {
		index, err := o.router.OrdinaryKeyspace(ctx, kv.KeyspaceExpiry)
		if err != nil && err.Kind == kv.NotFound {
			err = o.checkNeverDropped(ctx)
		}
		if err != nil {
			return err
		}
		if err := index.CheckReadAt(kv.Timestamp(o.After)); err != nil {
			return err
		}
		o.index = &index
		return nil
	})
}

// checkNeverDropped fails if the index is missing because it was dropped, and not because no key has ever
// had a TTL or a lease. Only an admin can find that out.
func (o *ordinary) checkNeverDropped(ctx context.Context) *kv.Error {
	a, err := o.router.Admin(ctx, "", &kv.AdminRequest{Policy: &kv.PolicyRequest{Former: kv.KeyspaceExpiry}})
	switch {
	case err != nil && err.Kind == kv.Denied:
		return nil
	case err != nil:
		return err
	case slices.ContainsFunc(a.Policy.Policy.Keyspaces, func(k kv.Keyspace) bool {
		return k.Name == kv.KeyspaceExpiry &&
			k.Own()
	}):
		return kv.Errorf(kv.NotFound, "keyspace %s was dropped, so an undo could revive expired keys: restore a backup; "+
			"later intervals can be undone once a write with a TTL has created that keyspace again", kv.KeyspaceExpiry)
	}
	return nil
}

func (o *ordinary) clock(ctx context.Context) (clock *kv.ClusterTime, err *kv.Error) {
	err = o.retry(ctx, func(ctx context.Context) (err *kv.Error) {
		clock, err = o.router.ClusterTime(ctx, o.Keyspace.Name)
		switch {
		case err != nil:
			return err
		case clock.Now == 0:
			return kv.Errorf(kv.Unavailable, "cluster time is not established yet, so expired keys cannot be recognized")
		}
		return nil
	})
	return clock, err
}

// inParallel calls do for the items on a few goroutines, each of which stops at its first error.
func inParallel(ctx context.Context, items []*item, do func(context.Context, *item) *kv.Error) *kv.Error {
	errs := make([]*kv.Error, min(len(items), lookupsParallel))
	var group sync.WaitGroup
	for worker := range errs {
		group.Go(func() {
			for i := worker; i < len(items) && errs[worker] == nil; i += len(errs) {
				errs[worker] = do(ctx, items[i])
			}
		})
	}
	group.Wait()
	return cmp.Or(errs...)
}

func (o *ordinary) lookUp(ctx context.Context, x *item) *kv.Error {
	q := &kv.LifetimeQuery{Key: x.key, Version: kv.Timestamp(x.old.at), At: kv.Timestamp(x.oldUntil)}
	return o.retry(ctx, func(ctx context.Context) *kv.Error {
		a, err := o.router.Admin(ctx, "", &kv.AdminRequest{NodeStatus: &kv.NodeQuery{Lifetime: q}})
		if err == nil {
			x.life = *a.Lifetime
		} else if err.Kind == kv.TooOld {
			return errIndexTooOld(q.At)
		}
		return err
	})
}

func errIndexTooOld(at kv.Timestamp) *kv.Error {
	return kv.Errorf(kv.TooOld, "keyspace %s no longer retains the TTLs and leases of %v, so an undo could revive "+
		"expired keys: start the interval later, or restore a backup", kv.KeyspaceExpiry, at)
}

// refreshTable replaces the table if it has failed to cover enough keys to pay for a scan.
func (o *ordinary) refreshTable(ctx context.Context, items []*item) {
	var points []Point
	for _, x := range items {
		if !o.table.covers(x) {
			points = append(points, x.oldUntil)
		}
	}
	o.lookups += len(points)
	if len(points) == 0 || o.lookups < o.scanAfter {
		return
	}
	// Most keys of a mass deletion existed just before any one of them was deleted.
	slices.Sort(points)
	if rows, ok := o.loadTable(ctx, points[len(points)/2], o.lookups*rowsPerLookup); ok {
		o.lookups = 0
		o.scanAfter = max(lookupsBeforeScan, rows/rowsPerLookup)
	} else {
		// Doubling keeps the cost of all failed scans proportional to that of the lookups.
		o.scanAfter = 2 * o.lookups
	}
}

// loadTable scans the index. It gives up after rowsMax rows or any error, because lookups then
// find the same lifetimes, or report the error.
func (o *ordinary) loadTable(ctx context.Context, at Point, rowsMax int) (rows int, ok bool) {
	t := lifetimeTable{at: at, entries: map[versionID]tableEntry{}}
	err := o.scanIndex(ctx, at, func(entries []kv.Expiry, scanned int) *kv.Error {
		if rows > rowsMax {
			return kv.Errorf(kv.Limit, "the index is too large")
		}
		rows += max(scanned, rowsPerLookup) // a user's page omits the rows of others
		for i := range entries {
			t.add(&entries[i], o.tableMax)
		}
		return nil
	})
	if err == nil {
		o.table = t
	}
	return rows, err == nil
}

// scanIndex visits each page of the index with its entries for the prefix, and the number of all its rows.
func (o *ordinary) scanIndex(ctx context.Context, at Point, visit func([]kv.Expiry, int) *kv.Error) *kv.Error {
	scanning, cancel := context.WithCancel(ctx)
	defer cancel()
	// The timeout applies to the wait for each page, and so is stopped while visit runs.
	idle := time.AfterFunc(o.Timeout, cancel)
	defer idle.Stop()
	for page, err := range o.router.ExpiryEntries(scanning, kv.Timestamp(at)) {
		switch failed := kv.AsError(err); {
		case failed == nil:
		case failed.Kind == kv.TooOld:
			return errIndexTooOld(kv.Timestamp(at))
		case scanning.Err() != nil && ctx.Err() == nil:
			return kv.Errorf(kv.Timeout, "keyspace %s did not respond within %v", kv.KeyspaceExpiry, o.Timeout)
		default:
			return failed
		}
		idle.Stop()
		var entries []kv.Expiry
		for _, p := range page {
			e, err := kv.DecodeExpiry(p.GetKey(), p.GetValue(), kv.Timestamp(p.GetVersion()))
			if err != nil {
				return kv.AsError(err)
			}
			if e.Key.Keyspace() == o.Keyspace.ID && bytes.HasPrefix(o.Keyspace.UserKey(e.Key), o.Prefix) {
				entries = append(entries, e)
			}
		}
		if err := visit(entries, len(page)); err != nil {
			return err
		}
		idle.Reset(o.Timeout)
	}
	return nil
}

// add records an entry. A version in the table gets all its entries, even if the table is full.
func (t *lifetimeTable) add(e *kv.Expiry, versionsMax int) {
	id := idOf(e.Key, Point(e.Version))
	entry, ok := t.entries[id]
	switch {
	case !ok && len(t.entries) >= versionsMax:
		t.partial = true
		return
	case e.Lease != 0:
		entry.lease = e.Lease
	default:
		entry.start = e.Start()
		entry.ttl = e.TTL
	}
	t.entries[id] = entry
}
