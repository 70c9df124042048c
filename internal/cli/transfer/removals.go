package transfer

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/cli/query"
	"github.com/kvd-db/kvd/internal/expiry/index/lookup"
	"github.com/kvd-db/kvd/internal/router"
	"github.com/kvd-db/kvd/kv"
)

const (
	// removalsScanMax is the number of keys up to which a scan of the keyspace replaces a read of each written key.
	removalsScanMax = 10_000
	removalsPerRead = 1000
)

// Removals counts the keys that lose their TTL or lease to a series of writes.
type Removals struct {
	router   *router.Router
	keyspace kv.Keyspace
	timeout  time.Duration // of one read
	from     router.From   // precedes the writes
	// ends has all keys that expired at that time, if complete is set. It may include replaced versions.
	ends     map[string]lookup.End
	complete bool
	hold     *router.Hold

	mu sync.Mutex
	// These have the keys whose last write had no lifetime, and which may have had one, or did.
	unchecked, removed map[string]bool
	failure            *kv.Error
}

// TrackRemovals notes the present state, in order to tell which keys later writes make permanent. Unless it
// fails, the caller must call Close.
func TrackRemovals(ctx context.Context, db *client.Client, timeout time.Duration) (*Removals, error) {
	s, err := db.Snapshot(ctx)
	if err != nil {
		return nil, err
	}
	defer s.Close()
	r := &Removals{
		router: db.Admin().Router(), timeout: timeout, from: router.From{At: s.Timestamp()},
		ends: map[string]lookup.End{}, complete: true, unchecked: map[string]bool{}, removed: map[string]bool{},
	}
	var failed *kv.Error
	r.keyspace, failed = r.router.OrdinaryKeyspace(ctx, db.Keyspace())
	if failed != nil {
		return nil, failed
	}
	q := router.ScanQuery{Keyspace: r.keyspace, From: r.from}
	switch indexed, failed := query.Indexed(ctx, r.router, db.Keyspace(), r.from.At); {
	case failed != nil:
		return nil, failed
	case indexed:
		r.ends, failed = lookup.Ends(ctx, r.router, q, func() {})
		return r, orNil(failed)
	}
	r.from.Lifetimes = true
	rows := 0
	q = router.ScanQuery{Keyspace: r.keyspace, From: r.from, KeysOnly: true, Limit: removalsScanMax}
	failed = scanLasting(ctx, r.router, q, nil, func(x Lasting) bool {
		rows++
		if x.Leased || !x.Expires.IsZero() {
			r.ends[string(x.Key)] = lookup.End{Version: x.Version}
		}
		return true
	})
	if failed != nil || rows == removalsScanMax { // a user may be allowed to read only the keys that it writes
		r.ends = nil
		r.complete = false
		r.hold = r.router.Hold(r.from.At)
	}
	return r, nil
}

// Close releases the old versions.
func (r *Removals) Close() { r.hold.Release() }

// mayHaveExpired reports whether a key may have had a TTL or lease before the writes.
func (r *Removals) mayHaveExpired(key []byte) bool {
	_, listed := r.ends[string(key)]
	return listed || !r.complete
}

// Permanent reports whether a key's current version is known to have no TTL and no lease.
func (r *Removals) Permanent(key []byte, version kv.Timestamp) bool {
	return version <= r.from.At && !r.mayHaveExpired(key)
}

// Wrote records a write that has succeeded. It is safe for concurrent use.
func (r *Removals) Wrote(ctx context.Context, key []byte, expires bool) {
	if !r.mayHaveExpired(key) {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if expires {
		delete(r.unchecked, string(key))
		delete(r.removed, string(key))
		return
	}
	r.unchecked[string(key)] = true
	if len(r.unchecked) >= removalsPerRead {
		r.checkAll(ctx)
	}
}

// Count returns the number of keys that the writes have made permanent. After an error, that is a
// lower bound.
func (r *Removals) Count(ctx context.Context) (int64, error) {
	r.checkAll(ctx)
	return int64(len(r.removed)), orNil(r.failure)
}

func (r *Removals) checkAll(ctx context.Context) {
	if r.failure == nil && len(r.unchecked) > 0 {
		r.failure = r.check(ctx, slices.Collect(maps.Keys(r.unchecked)))
	}
	clear(r.unchecked)
}

// check adds the keys that had a lifetime to removed.
func (r *Removals) check(ctx context.Context, names []string) *kv.Error {
	keys := make([]kv.Key, len(names))
	for i, name := range names {
		keys[i] = r.keyspace.FullKey([]byte(name))
	}
	reading, cancel := context.WithTimeout(ctx, r.timeout)
	defer cancel()
	found, _, err := r.router.ReadMany(reading, keys, r.from, nil)
	if err != nil && err.Kind == kv.Limit && len(names) > 1 { // the values are large
		if err := r.check(ctx, names[:len(names)/2]); err != nil {
			return err
		}
		return r.check(ctx, names[len(names)/2:])
	}
	for i, f := range found {
		if f.Ok && (f.Row.Life != nil || f.Row.Version == r.ends[names[i]].Version) {
			r.removed[names[i]] = true
		}
	}
	return err
}
