package mvcc

import (
	"bytes"
	"cmp"
	"slices"
	"sort"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kvd-db/kvd/internal/invariant/interleave"
	"github.com/kvd-db/kvd/kv"
)

// This file reads changes with the help of the backlog cache.

// backlogVersion names a version in a backlog, and may have a copy of its value.
type backlogVersion struct {
	ts       kv.Timestamp
	data     []byte // the key, and then the stored value if it was copied
	keyBytes int32
	size     int32 // of the key and the stored value
}

func (v *backlogVersion) key() kv.Key { return v.data[:v.keyBytes:v.keyBytes] }

func (v *backlogVersion) copied() bool { return len(v.data) > int(v.keyBytes) }

// memory includes the spare capacity of the slice of versions.
func (v *backlogVersion) memory() int { return 56 + cap(v.data) }

const (
	// scannedPerLookup is about how many versions a scan passes in the time of one lookup, and
	// scannedPerColdLookup in that of one that loads a block.
	scannedPerLookup     = 16
	scannedPerColdLookup = 64
	// pageLookupsMax ends a page after a fraction of a second, so that it does not outlast its request.
	pageLookupsMax = 2048
)

// findBehind is like find, but takes the oldest versions from a backlog if there is one. A new
// backlog or listing includes this page, which the client asks for again if the scan has taken too long.
func (c *changeScan) findBehind(s kv.Span) error {
	cache, from, asked := &c.r.e.versionCache.backlogs, c.after, c.upTo
	c.r.e.opts.Interleave.At(interleave.Reading)
	for {
		b, state := cache.use(s, from, c.after, c.r.lastBatch)
		if b == nil {
			break
		}
		if !state.listed {
			if err := c.list(&state); err != nil {
				cache.drop(b)
				return err
			}
			c.r.e.opts.Interleave.At(interleave.Reading)
			cache.publish(b, &state)
		}
		// The backlog is complete only up to the lower of its two bounds: a late write lowers upTo,
		// and a lack of memory lowers listedTo. Versions above covered come from the next part of
		// the listing, or from the scan below.
		covered := max(min(state.upTo, state.listedTo), c.after)
		if err := c.takeBacklog(state.between(c.after, min(c.upTo, covered))); err != nil || c.upTo <= covered {
			return err
		}
		if covered >= state.upTo || covered == c.after { // the backlog has ended, or cannot hold the page
			cache.drop(b)
			c.after = covered
			break
		}
		c.after = covered
	}
	if err := c.find(); err != nil {
		return err
	}
	c.drop()
	// Looking up the page's versions by name would have been cheaper than this scan, so the next
	// page is worth a listing.
	if c.looked > scannedPerLookup*(len(c.found)+1) {
		cache.announce(s, from, asked, c.looked)
	}
	return nil
}

// list fills in the oldest versions of a backlog that fit in its bytes.
//
// A copied value takes the place of other versions, and so costs its share of another scan. It is copied
// where that is cheaper than a lookup, which after random writes loads a block for each version.
func (c *changeScan) list(b *backlog) error {
	it, err := c.r.clone(&pebble.IterOptions{
		LowerBound:      c.lo,
		UpperBound:      c.hi,
		PointKeyFilters: filters(versionsBetween(b.after, b.upTo)),
	})
	if err != nil {
		return err
	}
	defer c.r.closeIterator(it)
	byTime := func(x, y backlogVersion) int { return cmp.Compare(x.ts, y.ts) }
	bytesMax := b.bytes
	copiedMax := min(scannedPerColdLookup*bytesMax/b.scanned, BlobValueBytesDefault-1)
	if bytesMax < 3*c.bytes { // the part that is kept might not fill a page
		copiedMax = 0
	}
	b.bytes = 0
	b.listedTo = b.upTo
	for ok, looked := it.First(), 1; ok; ok, looked = it.Next(), looked+1 {
		if looked%yieldEvery == 0 && c.r.yield != nil {
			c.r.yield()
		}
		k, ts, err := splitDataKey(it.Key())
		if err != nil {
			return err
		}
		if ts <= b.after || ts > b.listedTo {
			continue
		}
		var stored []byte
		value := it.LazyValue()
		if value.Len() <= copiedMax {
			if stored, err = it.ValueAndErr(); err != nil {
				return wrapError("reading a value", err)
			}
		}
		v := backlogVersion{ts, slices.Concat(k, stored), int32(len(k)), int32(len(k) + value.Len())}
		b.versions = append(b.versions, v)
		b.bytes += v.memory()
		for b.bytes > bytesMax { // give up the newest third
			slices.SortFunc(b.versions, byTime)
			// Cut between two timestamps, because a listing must have all versions of each
			// timestamp that it covers. The rest of the scan ignores the timestamps above the cut.
			b.listedTo = b.versions[len(b.versions)*2/3].ts - 1
			n := len(b.between(b.after, b.listedTo))
			for _, v := range b.versions[n:] {
				b.bytes -= v.memory()
			}
			b.versions = slices.Delete(b.versions, n, len(b.versions))
		}
	}
	slices.SortFunc(b.versions, byTime)
	return wrapError("listing changes", it.Error())
}

// between returns the listed versions in (after, upTo].
func (b *backlog) between(after, upTo kv.Timestamp) []backlogVersion {
	count := func(ts kv.Timestamp) int {
		return sort.Search(len(b.versions), func(i int) bool { return b.versions[i].ts > ts })
	}
	return b.versions[count(after):count(upTo)]
}

// takeBacklog keeps the oldest of the versions from a backlog, until the page is full.
func (c *changeScan) takeBacklog(rest []backlogVersion) error {
	lookups := 0
	for len(rest) > 0 && rest[0].ts <= c.upTo {
		var named []backlogVersion
		room := max(c.bytes-c.size, c.size-c.bytes)
		for ; len(rest) > 0 && rest[0].ts <= c.upTo && room >= 0; rest = rest[1:] {
			v := &rest[0]
			room -= int(v.size) + c.overhead
			if v.copied() {
				if _, err := c.keepStored(v.key(), v.ts, v.data[v.keyBytes:]); err != nil {
					return err
				}
				continue
			}
			named = append(named, *v)
			lookups++
			// The page ends with this timestamp. The loop still takes its remaining versions,
			// because a page never separates the versions of one timestamp.
			if lookups == pageLookupsMax && v.ts < c.upTo {
				c.upTo = v.ts
				c.dropped = true
			}
		}
		if err := c.lookUpNamed(named); err != nil {
			return err
		}
		c.drop()
	}
	return nil
}

// lookUpNamed looks up versions, which are sorted by timestamp. It does so in key order, so that it
// reads no block twice.
func (c *changeScan) lookUpNamed(all []backlogVersion) error {
	if len(all) == 0 {
		return nil
	}
	it, err := c.r.clone(&pebble.IterOptions{
		LowerBound:      c.lo,
		UpperBound:      c.hi,
		PointKeyFilters: filters(versionsBetween(all[0].ts-1, all[len(all)-1].ts)),
	})
	if err != nil {
		return err
	}
	defer c.r.closeIterator(it)
	slices.SortFunc(all, func(x, y backlogVersion) int {
		return cmp.Or(bytes.Compare(x.data, y.data), cmp.Compare(y.ts, x.ts))
	})
	var ek []byte
	for _, v := range all {
		if c.r.yield != nil {
			c.r.yield()
		}
		ek = appendDataKey(ek[:0], v.key(), v.ts)
		if v.ts <= c.upTo {
			found := it.SeekGE(ek)
			if found && compareKeys(it.Key(), ek) == 0 {
				_, err = c.keep(it, v.key(), v.ts)
			}
		}
		if err = cmp.Or(err, wrapError("reading changes", it.Error())); err != nil {
			return err
		}
	}
	return nil
}
