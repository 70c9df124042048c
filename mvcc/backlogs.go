package mvcc

import (
	"slices"
	"sync"

	"github.com/kvd-db/kvd/kv"
)

// backlogCache serves the feeds that are behind (rule S20). Versions are stored in key order, so each
// page of changes would scan its whole span. Instead, one scan lists the timestamps, keys and short
// values for many pages.
//
// A backlog is announced after a wasteful scan, and listed by the next read of it. Writes are tracked
// from the announcement on, so none can fall between the listing's view and the tracking. A read beyond the
// listed part lists the next part.
//
// Invariant: in a view that includes a listed backlog's batch, the backlog names every version of its
// span in (after, min(upTo, listedTo)]. A write lowers upTo before it is visible. The backlog may have
// versions that GC has deleted since.
type backlogCache struct {
	bytesMax int
	reserve  func(bytes int) (release func()) // takes memory from the block cache

	mu     sync.Mutex
	all    []*backlog
	bytes  int
	batch  uint64       // the newest batch that has begun
	newest kv.Timestamp // the newest version that a batch has written
}

type backlog struct {
	span        kv.Span
	after, upTo kv.Timestamp
	batch       uint64 // views that include this batch may use the backlog
	scanned     int    // versions that the scan before the announcement has passed
	listed      bool
	listedTo    kv.Timestamp
	versions    []backlogVersion // by timestamp; immutable once listed
	bytes       int
	release     func()
	idle        int // calls of age since the last use
}

const (
	// backlogsMax limits the linear searches. It is the number of partitions at which a feed's pages reach
	// their minimum size.
	backlogsMax = 1024
	// backlogIdleMax is about a minute of calls of Reclaim, which outlasts a request's timeout and retry.
	backlogIdleMax = 12
)

// announce starts to track the writes to a span, for a feed that is at after. A timestamp upTo may be raised,
// because a backup asks for its backlog in short intervals. A revision is not: change lists follow it.
func (c *backlogCache) announce(s kv.Span, after, upTo kv.Timestamp, scanned int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !s.Start.Keyspace().Revisioned() {
		upTo = max(upTo, c.newest)
	}
	if after < upTo && c.bytesMax > 0 && len(c.all) < backlogsMax && c.find(s, after) == nil {
		own := kv.Span{Start: slices.Clone(s.Start), End: slices.Clone(s.End)}
		c.all = append(c.all, &backlog{
			span:    own,
			after:   after,
			upTo:    upTo,
			batch:   c.batch,
			scanned: scanned,
			release: func() {},
		})
	}
}

// find returns the backlog of a feed. One that is far ahead of a listing does not take it from its feed.
func (c *backlogCache) find(s kv.Span, after kv.Timestamp) *backlog {
	for _, b := range c.all {
		if b.after <= after && after < b.upTo && (!b.listed || after <= b.listedTo) && b.span.ContainsSpan(s) &&
			s.ContainsSpan(b.span) {
			return b
		}
	}
	return nil
}

// use returns the backlog for a view's page that begins at after and has reached at, and a copy of its state.
// If that is not listed, the caller must list at most its bytes, and call publish or drop.
func (c *backlogCache) use(s kv.Span, after, at kv.Timestamp, seen uint64) (b *backlog, state backlog) {
	c.mu.Lock()
	defer c.mu.Unlock()
	b = c.find(s, after)
	if b == nil || b.batch > seen {
		return nil, state
	}
	b.idle = 0
	// The page has used up the listed part, so the next part is listed, starting where the page
	// begins. If the listing already starts there, a new one would find the same versions.
	if b.listed && at >= b.listedTo && after > b.after {
		b.listed = false
		b.versions = nil
		c.resize(b, 0)
	}
	if !b.listed {
		share := c.makeRoom(b)
		if c.bytes+share > c.bytesMax {
			return nil, state
		}
		b.after = after
		// No other read may use the backlog, and age must not drop it, until publish tags it again.
		b.batch = changing
		c.resize(b, share)
	}
	return b, *b
}

// makeRoom returns the share of a backlog that is about to be listed, and evicts those that have more than
// theirs until it fits. A share is at most half. It follows the cost of a scan, so that the feeds of small
// partitions do not make that of a large one scan for every page.
func (c *backlogCache) makeRoom(next *backlog) (share int) {
	scanned := next.scanned
	for _, b := range c.all {
		if b.bytes > 0 {
			scanned += b.scanned
		}
	}
	// The denominator is at least twice the backlog's own cost, which limits its share to half.
	shareOf := func(b *backlog) int {
		return int(int64(c.bytesMax) * int64(b.scanned) / int64(max(scanned, 2*b.scanned)))
	}
	share = shareOf(next)
	c.remove(func(b *backlog) bool { return c.bytes+share > c.bytesMax && b.listed && b.bytes > shareOf(b) })
	return share
}

// publish stores a listing, unless its backlog was dropped meanwhile.
func (c *backlogCache) publish(b *backlog, listing *backlog) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if slices.Contains(c.all, b) {
		b.listed = true
		b.versions = listing.versions
		b.listedTo = listing.listedTo
		b.batch = c.batch // an older view may have versions that GC had deleted from the listing's view
		c.resize(b, listing.bytes)
	}
}

func (c *backlogCache) resize(b *backlog, bytes int) {
	b.release()
	c.bytes += bytes - b.bytes
	b.bytes = bytes
	b.release = c.reserve(bytes)
}

func (c *backlogCache) remove(which func(*backlog) bool) {
	c.all = slices.DeleteFunc(c.all, func(b *backlog) bool {
		if !which(b) {
			return false
		}
		c.bytes -= b.bytes
		b.release()
		return true
	})
}

func (c *backlogCache) drop(b *backlog) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.remove(func(o *backlog) bool { return o == b })
}

// age drops the backlogs that are no longer read.
func (c *backlogCache) age() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.remove(func(b *backlog) bool {
		b.idle++
		return b.idle > backlogIdleMax && b.batch != changing
	})
}

// begin announces batch n. The batch must call write for its versions up to the returned timestamp.
// newest is the newest version of the earlier batches.
func (c *backlogCache) begin(n uint64, newest kv.Timestamp) (tracked kv.Timestamp) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.batch = n
	c.newest = newest
	for _, b := range c.all {
		tracked = max(tracked, b.upTo)
	}
	return tracked
}

// write ends the backlogs of a key before a new version, such as that of a lock that resolves late.
func (c *backlogCache) write(k kv.Key, ts kv.Timestamp) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, b := range c.all {
		if b.after < ts && ts <= b.upTo && b.span.Contains(k) {
			b.upTo = ts - 1
		}
	}
}

// clear drops all backlogs. It must be called before batch n becomes visible.
func (c *backlogCache) clear(n uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.batch = n
	c.remove(func(*backlog) bool { return true })
}
