package transfer

import (
	"context"
	"maps"
	"slices"
	"sync"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/cli/query"
	"github.com/kvd-db/kvd/kv"
)

// Removals counts the keys that lose their TTL or lease to a series of writes.
type Removals struct {
	db   *client.Client
	at   kv.Timestamp   // precedes the writes
	ends map[string]end // may include keys that were already permanent or deleted by then

	mu        sync.Mutex
	permanent map[string]bool // the keys in ends whose last write had no lifetime
}

// TrackRemovals finds the keys that expire now, in order to tell which of them later writes make
// permanent.
func TrackRemovals(ctx context.Context, db *client.Client) (*Removals, error) {
	s, err := db.Snapshot(ctx)
	if err != nil {
		return nil, err
	}
	defer s.Close()
	ends, err := readEnds(ctx, db, s, query.Range{}, func() {})
	return &Removals{db: db, at: s.Timestamp(), ends: ends, permanent: map[string]bool{}}, err
}

// Permanent reports whether a key's current version is known to have no TTL and no lease.
func (r *Removals) Permanent(key []byte, version kv.Timestamp) bool {
	e := r.ends[string(key)]
	return version <= r.at && e.at == 0 && !e.leased
}

// Wrote records a write that has succeeded. It is safe for concurrent use.
func (r *Removals) Wrote(key []byte, expires bool) {
	if e := r.ends[string(key)]; e.at == 0 && !e.leased {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.permanent[string(key)] = true
	if expires {
		delete(r.permanent, string(key))
	}
}

// removalsPerRead bounds the values that Count holds at a time.
const removalsPerRead = 100

// Count returns the number of keys that the writes have made permanent. After an error, that is a
// lower bound.
func (r *Removals) Count(ctx context.Context) (n int64, _ error) {
	if len(r.permanent) == 0 {
		return 0, nil
	}
	s, err := r.db.Snapshot(ctx, client.WithSnapshotBound(client.At(r.at)))
	if err != nil {
		return 0, err
	}
	defer s.Close()
	for names := range slices.Chunk(slices.Sorted(maps.Keys(r.permanent)), removalsPerRead) {
		keys := make([][]byte, len(names))
		for i, name := range names {
			keys[i] = []byte(name)
		}
		found, err := s.GetMany(ctx, keys...)
		if err != nil {
			return n, err
		}
		for i, p := range found {
			if p.Version == r.ends[names[i]].version { // the index keeps the entries of replaced versions
				n++
			}
		}
	}
	return n, nil
}
