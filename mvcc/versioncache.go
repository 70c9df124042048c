package mvcc

import (
	"bytes"
	"encoding/binary"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kvd-db/kvd/kv"
)

// versionCache has the newest versions of keys that were read lately, above the engine. A search in a large memtable
// waits for memory at each of its steps, and costs many times what a lookup here does. Reads add
// versions. Writes only update those that are here, since most keys that a replica writes are not read soon; but those of
// revisioned keyspaces add theirs, since there each write reads its key first, and what was written is often written again.
// Of a long value they keep the beginning, which is all that a write wants to know.
//
// Batches are numbered in the order in which they are committed. A view (a Reader, or Newest) notes the newest
// batch that it surely shows. An entry notes the batch from which on it is the newest version of its key.
//
// Invariants: a shard is updated for batch n before n can be seen in the engine, and n counts as
// visible only after that. So an entry that is no newer than the view is the newest version in the view's state: a later
// batch that wrote the key would have updated the entry. And a read adds a version only if no later batch can have written its key.
type versionCache struct {
	shards  []cacheShard // a power of two, or none: nothing is kept
	commits sync.Mutex   // one batch at a time is on its way
	visible atomic.Uint64
	counts  countCache // forgotten with the versions when a replica's data are replaced or deleted
	scans   scanCache
	dead    deadRuns

	hits, misses atomic.Int64 // keys that were read from here, or from the engine
}

// shardBytes is the size of most shards. More shards mean that readers wait less often for the writer.
const (
	shardBytes = 256 << 10
	shardsMax  = 256
	// cacheEntryBytesMax is the longest entry, in bytes: a longer one costs more to copy than to find, and is copied in the loop.
	cacheEntryBytesMax = 4 << 10
	// beginningBytes is what is kept of a stored value that is too long for an entry.
	valuePrefixBytes = 64
	// shardEntriesMin is how many of the longest entries fit into a shard at least.
	shardEntriesMin = 8
)

func newVersionCache(maxBytes int64) *versionCache {
	c := &versionCache{}
	if maxBytes <= 0 {
		return c
	}
	c.scans.max, c.dead.keysMin = int(maxBytes/scanCacheShare), deadRunKeysMin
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

// hashKey is FNV-1a (Fowler, Noll, Vo): the same in every process, so that a simulated one repeats itself.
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

// cacheResult says whether the cache has the newest version of a key in a view.
type cacheResult uint8

const (
	cacheMiss  cacheResult = iota
	cacheNewer             // its timestamp is above the one that is asked for
	cacheHit
)

// get is the newest version of a key in the view that shows batch seen, if that is at or below ts. Only with beginning may the value
// be cut.
func (c *versionCache) get(k kv.Key, ts kv.Timestamp, seen uint64, beginning bool) (Version, cacheResult) {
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
		return Version{}, cacheMiss // the engine says what is the matter
	}
	v.Timestamp, v.Value, v.Cut = e.timestamp(), clone(v.Value, v.Tombstone), e.cut()
	return v, cacheHit
}

// add keeps the newest version of a key in the view that shows batch seen.
func (c *versionCache) add(k kv.Key, ts kv.Timestamp, stored []byte, seen uint64) {
	if len(c.shards) == 0 || isTombstone(stored) {
		return // a tombstone may be collected, though it is the newest
	}
	hash := hashKey(k)
	s := c.shard(hash)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.written > seen {
		return
	}
	s.put(hash, k, seen, ts, stored)
}

// commit runs do, which makes a batch visible. late: its versions may not be the newest of their keys.
func (c *versionCache) commit(b *pebble.Batch, late bool, do func() error) error {
	if len(c.shards) == 0 {
		return do()
	}
	c.commits.Lock()
	defer c.commits.Unlock()
	n := c.visible.Load() + 1
	if !c.write(n, b, late) {
		c.clear(n)
	}
	err := do()
	if err != nil {
		c.clear(n) // nobody knows what is in the engine now
	}
	c.visible.Store(n)
	return err
}

// replace runs do, which changes the engine otherwise than by a batch.
func (c *versionCache) replace(do func() error) error {
	c.commits.Lock()
	defer c.commits.Unlock()
	n := c.visible.Load() + 1
	c.clear(n)
	err := do()
	c.visible.Store(n)
	return err
}

// write updates the shards with batch n; false: the batch changes more than single versions.
func (c *versionCache) write(n uint64, b *pebble.Batch, late bool) bool {
	runs := c.dead.begin(n)
	for r := b.Reader(); ; {
		kind, ek, stored, ok, err := r.Next()
		switch {
		case err != nil:
			return false
		case !ok:
			return true
		case kind == pebble.InternalKeyKindRangeDelete:
			return false
		case ek[0] != kindData:
			continue
		}
		k, ts, err := splitDataKey(ek)
		if err != nil {
			return false
		}
		c.scans.write(n, k)
		if runs && kind == pebble.InternalKeyKindSet {
			c.dead.write(k)
		}
		hash := hashKey(k)
		c.shard(hash).write(n, hash, k, ts, stored, kind == pebble.InternalKeyKindSet, k.Keyspace().Revisioned() && !late)
	}
}

// clear empties the cache, before batch n can be seen.
func (c *versionCache) clear(n uint64) {
	c.counts.forget(n)
	c.scans.clear(n)
	c.dead.clear(n)
	for i := range c.shards {
		c.shards[i].clear(n)
	}
}

// cacheShard has the entries of some keys in a ring: the oldest ones go first.
type cacheShard struct {
	mu      sync.Mutex
	written uint64            // the newest batch that wrote one of the keys, in the engine or on its way there
	offsets map[uint64]uint32 // by hash: where the entry begins
	ring    []byte
	max     int // bytes
	next    int // where the next entry goes
	oldest  int // of the last round: entries from here to end are there, one after the other
	end     int
}

// cacheEntry is an entry: its length, those of key and stored value (4 each), hash, batch, timestamp (8 each), the
// key, and the value as stored, or its beginning. It may have more room than it needs.
type cacheEntry []byte

const (
	cacheEntryHeader = 3*4 + 3*8
	cacheEntryCut    = 1 << 31 // in the length of the stored value: there is more of it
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

// find is the entry of a key; nil: there is none.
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

// write notes that batch n writes (set) or removes a version of a key. fresh: what it writes is the newest one, and is kept even if the key is not here.
func (s *cacheShard) write(n, hash uint64, k kv.Key, ts kv.Timestamp, stored []byte, set, fresh bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.written = n
	e := s.find(hash, k)
	switch {
	case e == nil && !fresh:
	case e != nil && ts < e.timestamp(): // resolved late
	case set && !isTombstone(stored):
		s.put(hash, k, n, ts, stored)
	default:
		delete(s.offsets, hash)
	}
}

// put keeps an entry in the place of what has its hash.
func (s *cacheShard) put(hash uint64, k kv.Key, batch uint64, ts kv.Timestamp, stored []byte) {
	cut, most := uint32(0), min(cacheEntryBytesMax, s.max/shardEntriesMin)
	if cacheEntryHeader+len(k)+len(stored) > most && k.Keyspace().Revisioned() {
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

// room makes room for an entry, and returns where.
func (s *cacheShard) room(need int) int {
	if s.next+need > s.max {
		s.evict(s.end)
		s.end, s.next, s.oldest = s.next, 0, 0
	}
	at := s.next
	s.next += need
	s.evict(min(s.next, s.end))
	if s.next > len(s.ring) {
		s.ring = slices.Grow(s.ring, s.next-len(s.ring))[:s.next]
	}
	return at
}

// evict drops entries of the last round, up to the one that reaches to.
func (s *cacheShard) evict(to int) {
	for s.oldest < to {
		e := s.entry(s.oldest)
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
	s.next, s.oldest, s.end = 0, 0, 0
}

func isTombstone(stored []byte) bool { return len(stored) > 0 && stored[0]&flagTombstone != 0 }

// Newest is a view of one state of the store that has only what is in the version cache: the newest versions of some keys.
type Newest struct {
	e         *Engine
	lastBatch uint64
}

// Newest is a view of the newest state, as far as the version cache has it.
func (e *Engine) Newest() Newest { return Newest{e, e.versionCache.visible.Load()} }

// Get is Reader.Get; false says nothing but that the engine must be asked.
func (n Newest) Get(k kv.Key, ts kv.Timestamp) (Version, bool) {
	v, res := n.e.versionCache.get(k, ts, n.lastBatch, false)
	return v, res == cacheHit
}

// Beginning is Get for those who need no more of a value than its first bytes: the rest may be missing (Version.Cut).
func (n Newest) Beginning(k kv.Key, ts kv.Timestamp) (Version, bool) {
	v, res := n.e.versionCache.get(k, ts, n.lastBatch, true)
	return v, res == cacheHit
}

// CountHits notes that so many keys were read here.
func (n Newest) CountHits(keys int) { n.e.versionCache.hits.Add(int64(keys)) }

// GCThreshold is Reader.GCThreshold.
func (n Newest) GCThreshold(p kv.PartitionID) (kv.Timestamp, bool) {
	x, ok := n.e.retained.get(p)
	return x.GC, ok
}

// Replica is Reader.Replica.
func (n Newest) Replica(p kv.PartitionID) (Retained, bool) { return n.e.retained.get(p) }
