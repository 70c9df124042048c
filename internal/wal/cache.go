package wal

import (
	"github.com/kvd-db/kvd/internal/invariant"
	"github.com/kvd-db/kvd/kv"
)

// Cache limits the memory that a set of Views uses for their newest entries. All Views that share a
// Cache must belong to the same event loop. When it exceeds its budget, the Cache evicts the oldest
// entries of the least recently written View.
type Cache struct {
	bytesMax    int64
	bytes       int64
	first, last *View // list of Views, least recently written first
}

// entryOverheadBytes is the memory that a cached entry uses in addition to its Data.
const entryOverheadBytes = 48

// cacheSettledBytes is the size up to which a Cache also keeps entries that no replica is known to
// need. A new leader may need them for a follower that was slightly behind.
const cacheSettledBytes = 4 << 20

// NewCache returns a cache with a budget of bytesMax bytes.
func NewCache(bytesMax int64) *Cache { return &Cache{bytesMax: bytesMax} }

// Bytes returns the memory used by the cached entries.
func (c *Cache) Bytes() int64 { return c.bytes }

// Settle tells the View's cache that the entries up to index are unlikely to be read again. The cache
// evicts them, oldest first, while it holds more than a few MiB. It thus grows only with the entries
// that are still to be applied or replicated.
func (v *View) Settle(index kv.LogIndex) {
	t := &v.tail
	if t.cache == nil {
		return
	}
	n, over := 0, t.cache.bytes-cacheSettledBytes
	for over > 0 && n < len(t.entries) && t.entries[n].Index <= index {
		over -= costOf(&t.entries[n])
		n++
	}
	t.keep(len(t.entries) - n)
}

// tail holds one View's cached entries, which are always a contiguous suffix of the View's entries.
type tail struct {
	cache      *Cache
	entries    []Entry
	prev, next *View
	linked     bool
}

func costOf(e *Entry) int64 { return int64(len(e.Data)) + entryOverheadBytes }

// push caches an entry that was just appended to v, and evicts entries if the cache exceeds its
// budget.
func (t *tail) push(v *View, e *Entry) {
	c := t.cache
	if c == nil {
		return
	}
	c.touch(v)
	t.entries = append(t.entries, *e)
	c.bytes += costOf(e)
	for c.bytes > c.bytesMax && c.first != nil {
		victim := &c.first.tail
		n, over := 0, c.bytes-c.bytesMax
		for n < len(victim.entries) && over > 0 {
			over -= costOf(&victim.entries[n])
			n++
		}
		victim.drop(len(victim.entries) - n)
		if len(victim.entries) == 0 {
			c.unlink(c.first)
		}
	}
}

// truncate removes the newest n entries.
func (t *tail) truncate(n int) {
	n = min(n, len(t.entries))
	if n > 0 {
		t.release(t.entries[len(t.entries)-n:])
		t.entries = t.entries[:len(t.entries)-n]
	}
}

// keep evicts all but the newest n entries.
func (t *tail) keep(n int) {
	if n < len(t.entries) {
		t.drop(n)
	}
}

// drop is like keep but requires n <= len(t.entries). If n is 0, it also frees the slice.
func (t *tail) drop(n int) {
	gone := len(t.entries) - n
	t.release(t.entries[:gone])
	t.entries = t.entries[gone:]
	if n == 0 {
		t.entries = nil
	}
}

// release subtracts es from the cache's size and drops the references to their Data.
func (t *tail) release(es []Entry) {
	if t.cache == nil {
		invariant.Check(len(es) == 0, "view has no cache but holds %d cached entries", len(es))
		return
	}
	for i := range es {
		t.cache.bytes -= costOf(&es[i])
		es[i] = Entry{}
	}
}

// leave removes v and its entries from the cache.
func (t *tail) leave(v *View) {
	t.drop(0)
	if t.linked {
		t.cache.unlink(v)
	}
	t.cache = nil
}

// touch makes v the most recently written view.
func (c *Cache) touch(v *View) {
	if c.last == v {
		return
	}
	if v.tail.linked {
		c.unlink(v)
	}
	v.tail.linked = true
	v.tail.prev = c.last
	if c.last != nil {
		c.last.tail.next = v
	} else {
		c.first = v
	}
	c.last = v
}

func (c *Cache) unlink(v *View) {
	t := &v.tail
	if t.prev != nil {
		t.prev.tail.next = t.next
	} else {
		c.first = t.next
	}
	if t.next != nil {
		t.next.tail.prev = t.prev
	} else {
		c.last = t.prev
	}
	t.prev = nil
	t.next = nil
	t.linked = false
}
