package mvcc

import (
	"bytes"
	"encoding/binary"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kvd-db/kvd/internal/invariant/interleave"
	"github.com/kvd-db/kvd/kv"
)

// versionCache caches the newest versions of recently read keys (rule S11). A search in a large
// memtable has a CPU cache miss at every step and costs many times as much as a lookup here.
//
// Reads add entries. Writes only update existing entries, because most keys that a replica writes
// are not read soon afterward. Revisioned keyspaces are the exception: every write there first
// reads its key, and keys are often rewritten, so writes add entries too. In such a keyspace the
// cache keeps only a prefix of a large value, or of a medium one that has not been read. The prefix
// is all that a write needs.
//
// Batches are numbered in the order in which their commits begin. A view (a Reader or Newest)
// records the newest batch that it is guaranteed to include. An entry records the first batch at
// which it is known to be the newest version of its key.
//
// Invariants:
//   - The shards are updated for batch n before n is visible in Pebble, and the visible counter
//     advances to n only after all batches up to n are. An entry that is not newer than a view is
//     therefore the newest version in that view, since any later write of the key would have
//     updated the entry.
//   - A read adds an entry only if no batch after its view can have written the key.
type versionCache struct {
	shards   []cacheShard  // the length is a power of two, or 0 if the cache is disabled
	commits  sync.Mutex    // orders the updates of the caches; guards replaced
	begun    atomic.Uint64 // number of the newest batch
	replaced uint64        // number of the newest ingestion or deletion of a replica
	advanced sync.Cond     // signaled when visible advances
	visible  atomic.Uint64
	counts   countCache // cached key counts; cleared when a replica is replaced or deleted
	dead     deadRuns
	backlogs backlogCache
	newest   kv.Timestamp // the newest version written since the store was opened; guarded by commits

	unreadBytesMax int // see the constant; 0 means no limit

	interleave   interleave.Hook
	hits, misses atomic.Int64 // keys read from the cache and from Pebble
}

// shardBytes is the target size of a shard. More shards reduce lock contention between readers and
// the writer.
const (
	shardBytes = 256 << 10
	shardsMax  = 256
	// cacheEntryBytesMax is the maximum size of an entry. A larger value costs more to copy than to
	// look up, and the copy would run on the event loop.
	cacheEntryBytesMax = 4 << 10
	// valuePrefixBytes is the length to which a stored value is truncated if it is too large for an
	// entry.
	valuePrefixBytes = 64
	// unreadBytesMax is the length above which a stored value is also truncated until a request reads
	// it. Otherwise every replica would keep a copy of all values that were written.
	unreadBytesMax = 256
	// shardEntriesMin is the minimum number of maximum-size entries that fit in a shard.
	shardEntriesMin = 8
)

func newVersionCache(maxBytes int64) *versionCache {
	c := &versionCache{}
	c.advanced.L = &c.commits
	if maxBytes <= 0 {
		return c
	}
	c.dead.keysMin = deadRunKeysMin
	// Taken from the blocks, which the scans of a lagging feed would evict anyway.
	c.backlogs.bytesMax = 2 * int(maxBytes)
	n := 1
	for n < shardsMax && int64(2*n)*shardBytes <= maxBytes {
		n *= 2
	}
	c.shards = make([]cacheShard, n)
	for i := range c.shards {
		c.shards[i].max = int(maxBytes / int64(n))
	}
	return c
}

// hashKey returns the FNV-1a hash of k. The hash is unseeded so that simulations are reproducible.
func hashKey(k kv.Key) uint64 {
	h := uint64(0xcbf29ce484222325)
	for _, b := range k {
		h = (h ^ uint64(b)) * 0x100000001b3
	}
	return h
}

func (c *versionCache) shard(hash uint64) *cacheShard {
	return &c.shards[(hash^hash>>32)&uint64(len(c.shards)-1)]
}

// cacheResult is the outcome of a cache lookup.
type cacheResult uint8

const (
	cacheMiss  cacheResult = iota
	cacheNewer             // the cached version is newer than the read timestamp
	cacheHit
)

// get returns the newest version of k, if it is cached and at or below ts. seen is the number of
// the newest batch in the caller's view. get returns a truncated value only if beginning is set.
func (c *versionCache) get(k kv.Key, ts kv.Timestamp, seen uint64, beginning bool) (Version, cacheResult) {
	c.interleave.At(interleave.Reading)
	if len(c.shards) == 0 {
		return Version{}, cacheMiss
	}
	hash := hashKey(k)
	s := c.shard(hash)
	s.mu.Lock()
	defer s.mu.Unlock()
	e := s.find(hash, k)
	switch {
	case e == nil || e.batch() > seen:
		return Version{}, cacheMiss
	case e.timestamp() > ts:
		return Version{}, cacheNewer
	case e.cut() && !beginning:
		return Version{}, cacheMiss
	}
	v, err := splitStored(e.stored())
	if err != nil {
		return Version{}, cacheMiss // the read from Pebble will report the error
	}
	v.Timestamp = e.timestamp()
	v.Value = clone(v.Value, v.Tombstone)
	v.Cut = e.cut()
	return v, cacheHit
}

// add caches the newest version of k. seen is the number of the newest batch in the view from which
// it was read. beginning is set if the reader needed only a prefix of the value.
func (c *versionCache) add(k kv.Key, ts kv.Timestamp, stored []byte, seen uint64, beginning bool) {
	if len(c.shards) == 0 || isTombstone(stored) {
		return // tombstones are not cached, because GC may delete even the newest one
	}
	hash := hashKey(k)
	s := c.shard(hash)
	s.mu.Lock()
	defer s.mu.Unlock()
	// A batch that the view may lack has written to this shard. If it wrote k, it may have found no
	// entry to update, and this older version would then pass for the newest. The shard does not
	// remember which keys were written, so any such batch prevents the addition.
	if s.written > seen {
		return
	}
	s.put(hash, k, seen, ts, stored, beginning && c.cutsUnread(stored))
}

// cutsUnread reports whether a value is too long to be cached before a request has read it.
func (c *versionCache) cutsUnread(stored []byte) bool {
	return c.unreadBytesMax > 0 && len(stored) > c.unreadBytesMax
}

// write updates the caches with batch n. It returns false if the batch has a range deletion or
// cannot be decoded, in which case the caller must clear the caches.
func (c *versionCache) write(n uint64, b *pebble.Batch, late bool) bool {
	runs, tracked := c.dead.begin(n), c.backlogs.begin(n, c.newest)
	for r := b.Reader(); ; {
		kind, ek, stored, ok, err := r.Next()
		switch {
		case err != nil:
			return false
		case !ok:
			return true
		case ek[0] == kindChangeList: // a range deletion of these concerns no cache
			continue
		case kind == pebble.InternalKeyKindRangeDelete:
			return false
		case ek[0] != kindData || len(c.shards) == 0:
			continue
		}
		k, ts, err := splitDataKey(ek)
		if err != nil {
			return false
		}
		// Only a new version, including a tombstone, can invalidate a run or a backlog. A point
		// deletion comes from garbage collection, which both of them tolerate.
		if runs && kind == pebble.InternalKeyKindSet {
			c.dead.write(k)
		}
		c.newest = max(c.newest, ts)
		if ts <= tracked && kind == pebble.InternalKeyKindSet {
			c.backlogs.write(k, ts)
		}
		hash := hashKey(k)
		c.shard(hash).write(n, hash, k, ts, stored, kind == pebble.InternalKeyKindSet,
			k.Keyspace().Revisioned() && !late, c.cutsUnread(stored))
	}
}

// clear empties all caches. It must be called before batch n becomes visible.
func (c *versionCache) clear(n uint64) {
	c.replaced = n
	c.counts.forget(n)
	c.dead.clear(n)
	c.backlogs.clear(n)
	for i := range c.shards {
		c.shards[i].clear(n)
	}
}

// cacheShard stores the entries for a subset of the keys in a ring buffer and evicts the oldest
// first.
type cacheShard struct {
	mu      sync.Mutex
	written uint64            // number of the last batch that wrote to the shard, even if still committing
	offsets map[uint64]uint32 // offset of the entry in ring, by key hash
	ring    []byte
	max     int // capacity in bytes
	next    int // offset for the next entry
	oldest  int // ring[oldest:end] holds the entries from before the last wraparound
	end     int
}

// cacheEntry is an encoded entry. It consists of the entry, key and value lengths (4 bytes each),
// the hash, batch and timestamp (8 bytes each), the key, and the stored value or its prefix. Unused
// space may follow.
type cacheEntry []byte

const (
	cacheEntryHeader = 3*4 + 3*8
	cacheEntryCut    = 1 << 31 // flag in the value length: the value is truncated
)

func (e cacheEntry) hash() uint64            { return binary.LittleEndian.Uint64(e[12:]) }
func (e cacheEntry) batch() uint64           { return binary.LittleEndian.Uint64(e[20:]) }
func (e cacheEntry) timestamp() kv.Timestamp { return kv.Timestamp(binary.LittleEndian.Uint64(e[28:])) }
func (e cacheEntry) keyLen() int             { return int(binary.LittleEndian.Uint32(e[4:])) }
func (e cacheEntry) key() []byte             { return e[cacheEntryHeader:][:e.keyLen()] }
func (e cacheEntry) cut() bool               { return binary.LittleEndian.Uint32(e[8:])&cacheEntryCut != 0 }

func (e cacheEntry) stored() []byte {
	return e[cacheEntryHeader+e.keyLen():][:binary.LittleEndian.Uint32(e[8:])&^cacheEntryCut]
}

func (e cacheEntry) fill(hash uint64, k kv.Key, batch uint64, ts kv.Timestamp, stored []byte, cut uint32) {
	binary.LittleEndian.PutUint32(e, uint32(len(e)))
	binary.LittleEndian.PutUint32(e[4:], uint32(len(k)))
	binary.LittleEndian.PutUint32(e[8:], uint32(len(stored))|cut)
	binary.LittleEndian.PutUint64(e[12:], hash)
	binary.LittleEndian.PutUint64(e[20:], batch)
	binary.LittleEndian.PutUint64(e[28:], uint64(ts))
	copy(e[cacheEntryHeader+copy(e[cacheEntryHeader:], k):], stored)
}

func (s *cacheShard) entry(at int) cacheEntry {
	return s.ring[at:][:binary.LittleEndian.Uint32(s.ring[at:])]
}

// find returns the entry for k, or nil.
func (s *cacheShard) find(hash uint64, k kv.Key) cacheEntry {
	at, ok := s.offsets[hash]
	if !ok {
		return nil
	}
	if e := s.entry(int(at)); bytes.Equal(e.key(), k) {
		return e
	}
	return nil
}

// write updates the shard for batch n, which writes a version of k if set is true and deletes one
// otherwise. If fresh is true, the version is known to be the newest and is cached even if k has no
// entry. If long is true, the whole value is cached only in place of another whole value.
func (s *cacheShard) write(n, hash uint64, k kv.Key, ts kv.Timestamp, stored []byte, set, fresh, long bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.written = n
	e := s.find(hash, k)
	switch {
	case e == nil && !fresh:
	case e != nil && ts < e.timestamp(): // a lock was resolved below the cached version, which stays the newest
	case set && !isTombstone(stored):
		s.put(hash, k, n, ts, stored, long && (e == nil || e.cut()))
	default:
		delete(s.offsets, hash)
	}
}

// put stores an entry, replacing any entry with the same hash. In a revisioned keyspace, it
// truncates the value if prefix is set or the entry would be too large.
func (s *cacheShard) put(hash uint64, k kv.Key, batch uint64, ts kv.Timestamp, stored []byte, prefix bool) {
	cut, most := uint32(0), min(cacheEntryBytesMax, s.max/shardEntriesMin)
	if (prefix || cacheEntryHeader+len(k)+len(stored) > most) && k.Keyspace().Revisioned() {
		stored, cut = stored[:min(len(stored), valuePrefixBytes)], cacheEntryCut
	}
	need := cacheEntryHeader + len(k) + len(stored)
	if at, ok := s.offsets[hash]; ok {
		if e := s.entry(int(at)); len(e) >= need {
			e.fill(hash, k, batch, ts, stored, cut)
			return
		}
		delete(s.offsets, hash)
	}
	if need > most {
		return
	}
	at := s.room(need)
	e := cacheEntry(s.ring[at : at+need])
	e.fill(hash, k, batch, ts, stored, cut)
	if s.offsets == nil {
		s.offsets = map[uint64]uint32{}
	}
	s.offsets[hash] = uint32(at)
}

// room allocates need bytes in the ring, evicting old entries, and returns the offset.
func (s *cacheShard) room(need int) int {
	if s.next+need > s.max {
		s.evict(s.end)
		s.end = s.next
		s.next = 0
		s.oldest = 0
	}
	at := s.next
	s.next += need
	s.evict(min(s.next, s.end))
	if s.next > len(s.ring) {
		grown := make([]byte, min(2*s.next, s.max))
		copy(grown, s.ring)
		s.ring = grown
	}
	return at
}

// evict removes the entries from before the last wraparound that start below the offset to.
func (s *cacheShard) evict(to int) {
	for s.oldest < to {
		e := s.entry(s.oldest)
		// An entry that outgrew its space was written again elsewhere in the ring. The map then
		// points to the new copy, which must survive the eviction of the old one.
		if at, ok := s.offsets[e.hash()]; ok && int(at) == s.oldest {
			delete(s.offsets, e.hash())
		}
		s.oldest += len(e)
	}
}

func (s *cacheShard) clear(n uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.written = n
	clear(s.offsets)
	s.next = 0
	s.oldest = 0
	s.end = 0
}

func isTombstone(stored []byte) bool { return len(stored) > 0 && stored[0]&flagTombstone != 0 }

// Newest is a point-in-time view that reads only from the version cache, so it contains the newest
// versions of only some keys.
type Newest struct {
	e         *Engine
	lastBatch uint64
}

// Newest returns a cache-only view of the store's current state.
func (e *Engine) Newest() Newest { return Newest{e, e.versionCache.visible.Load()} }

// Get is like Reader.Get, except that false means a cache miss. The caller must then use a Reader.
func (n Newest) Get(k kv.Key, ts kv.Timestamp) (Version, bool) {
	v, res := n.e.versionCache.get(k, ts, n.lastBatch, false)
	return v, res == cacheHit
}

// Beginning is like Get for callers that need only the first bytes of the value. It sets
// Version.Cut if the value is truncated.
func (n Newest) Beginning(k kv.Key, ts kv.Timestamp) (Version, bool) {
	v, res := n.e.versionCache.get(k, ts, n.lastBatch, true)
	return v, res == cacheHit
}

// CountHits adds keys to the version cache's hit counter.
func (n Newest) CountHits(keys int) { n.e.versionCache.hits.Add(int64(keys)) }

// GCThreshold is like Reader.GCThreshold, except that false means a cache miss.
func (n Newest) GCThreshold(p kv.PartitionID) (kv.Timestamp, bool) {
	x, ok := n.Replica(p)
	return x.GC, ok
}

// Replica is like Reader.Replica, except that false means a cache miss.
func (n Newest) Replica(p kv.PartitionID) (Retained, bool) { return n.e.retained.get(p, n.lastBatch) }
