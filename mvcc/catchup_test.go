package mvcc

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"reflect"
	"testing"

	"github.com/kvd-db/kvd/internal/testkit/testenv"
	"github.com/kvd-db/kvd/kv"
)

// TestBacklogsChangeNoPage shows rule S20. Two feeds page through old and new views, while locks resolve
// late and garbage is collected. Every page must equal that of a plain scan of the same view. Only below
// the GC threshold, where feeds are rejected, may a backlog still have copies of deleted versions.
func TestBacklogsChangeNoPage(t *testing.T) {
	testenv.Long(t)
	backlogsChangeNoPage(t)
}

func backlogsChangeNoPage(t testing.TB) {
	for seed := range uint64(6) {
		e := openTest(t, Options{FS: NewMemFS(), Deterministic: true, BlockBytes: 512})
		cache, rng, span := &e.versionCache.backlogs, rand.New(rand.NewPCG(seed, 1)), measureSpan()
		cache.bytesMax = 8 << 10 << seed
		const newest = 1000
		var threshold kv.Timestamp
		write := func(n int) {
			b := e.NewBatch()
			for range n {
				k, ts := kv.MakeKey(7, fmt.Append(nil, rng.IntN(300))), threshold+1+kv.Timestamp(rng.IntN(newest))
				must(t, b.PutResolved(k, Version{Timestamp: ts, Value: make([]byte, rng.IntN(40)<<(6*(rng.IntN(8)/7))), Tombstone: rng.IntN(9) == 0}))
			}
			must(t, b.Commit())
		}
		write(1500)
		must(t, e.Flush())
		var views [2]*Reader
		at, pages, scans := [2]kv.Timestamp{0, newest / 3}, 0, 0
		for ; at[0] < newest; pages++ {
			switch rng.IntN(25) {
			case 0:
				write(1)
			case 1:
				threshold = max(threshold, at[0]+20)
				collectAll(t, e, GCArgs{Span: span, Threshold: threshold})
			}
			v, feed := &views[rng.IntN(2)], &at[rng.IntN(2)]
			if *v == nil || rng.IntN(2) == 0 {
				*v, _ = e.NewReader() // Close closes the views of a deterministic store
			}
			cached := changeScan{r: *v, after: *feed, bytes: 1 + rng.IntN(300)}
			plain, upTo := cached, *feed+1+kv.Timestamp(rng.IntN(30))
			got, complete, err := cached.read(span, upTo)
			must(t, err)
			all := cache.all
			cache.all = nil
			want, wantComplete, err := plain.read(span, upTo)
			cache.all = all
			if same := complete == wantComplete && reflect.DeepEqual(got, want); err != nil || !same && *feed >= threshold || cache.bytes > cache.bytesMax {
				t.Fatalf("seed %d, after %d: %v up to %d with %d cached bytes; want %v up to %d, %v", seed, *feed, got, complete, cache.bytes, want, wantComplete, err)
			}
			*feed, scans = complete, scans+min(cached.looked, 1)
		}
		for range backlogIdleMax + 1 {
			cache.age()
		}
		if scans > pages/3 || cache.bytes != 0 {
			t.Errorf("seed %d: %d of %d pages needed a scan, and %d bytes stay cached", seed, scans, pages, cache.bytes)
		}
		must(t, e.Close())
	}
}

// TestBacklogsServeUnlistedRevisions pages through revisions without change lists, as a snapshot leaves
// them. Listed revisions follow them or not.
func TestBacklogsServeUnlistedRevisions(t *testing.T) {
	const unlisted = 2000
	for _, listed := range []int{0, 100} {
		e := openTest(t, Options{FS: NewMemFS(), Deterministic: true, BlockBytes: 512})
		e.versionCache.backlogs.bytesMax = 1 << 20
		keys := rand.New(rand.NewPCG(1, 1)).Perm(unlisted + listed)
		key := func(ts kv.Timestamp) kv.Key { return kv.MakeKey(indexedKeyspace, fmt.Append(nil, keys[ts-1]%500)) }
		newest := kv.Timestamp(len(keys))
		for ts := kv.Timestamp(1); ts <= newest; ts++ {
			if ts > unlisted {
				e.EnableIndexes()
			}
			b := e.NewBatch()
			must(t, b.Put(key(ts), ts, kv.TxID{}, []byte("v")))
			must(t, b.Commit())
		}
		r, err := e.NewReader()
		must(t, err)
		at, looked := kv.Timestamp(0), 0
		for at < newest {
			c := changeScan{r: r, after: at, bytes: 200}
			page, complete, err := c.read(indexedSpan, newest)
			must(t, err)
			for _, x := range page {
				if at++; x.Timestamp != at || !bytes.Equal(x.Key, key(at)) {
					t.Fatalf("revision %d: got %q at %d", at, x.Key, x.Timestamp)
				}
			}
			if looked += c.looked; len(page) == 0 || complete != at {
				t.Fatalf("a page of %d changes ends at %d, but is complete up to %d", len(page), at, complete)
			}
		}
		if looked > 2*len(keys) {
			t.Errorf("the pages scanned %d versions of %d", looked, len(keys))
		}
		must(t, e.Close())
	}
}

// TestBacklogsBoundTheWorkOfAPage pages through a backlog that takes several listings, and asks for each page
// twice, as after a timeout. No page may scan the span, or look up more than pageLookupsMax versions.
func TestBacklogsBoundTheWorkOfAPage(t *testing.T) {
	const versions = 3 * pageLookupsMax * scannedPerLookup / 2
	for _, c := range []struct{ valueBytes, cacheBytes, pageVersions, wantVersions int }{
		{20, 1 << 20, 500, 500},
		{BlobValueBytesDefault, 1 << 20, pageLookupsMax * 5 / 4, pageLookupsMax},
	} {
		e := openTest(t, Options{FS: NewMemFS(), Deterministic: true})
		e.versionCache.backlogs.bytesMax = c.cacheBytes
		b := e.NewBatch()
		for i, k := range rand.New(rand.NewPCG(1, 1)).Perm(versions) {
			// Only the oldest versions are read, so the others can be empty.
			value := make([]byte, c.valueBytes*(1-min(i/(4*pageLookupsMax), 1)))
			must(t, b.PutResolved(kv.MakeKey(7, fmt.Appendf(nil, "%06d", k)), Version{Timestamp: kv.Timestamp(i + 1), Value: value}))
		}
		must(t, b.Commit())
		must(t, e.Flush())
		r, err := e.NewReader()
		must(t, err)
		read := func(after kv.Timestamp) (n, looked int) {
			x := changeScan{r: r, after: after, bytes: c.pageVersions * (kv.KeyspacePrefixBytes + 6 + c.valueBytes + 1)}
			page, complete, err := x.read(measureSpan(), versions)
			if must(t, err); complete != after+kv.Timestamp(len(page)) {
				t.Fatalf("%d changes after %d are complete up to %d", len(page), after, complete)
			}
			return len(page), x.looked
		}
		read(0) // announces the backlog
		for at := kv.Timestamp(0); at < 2*pageLookupsMax+1000; {
			first, looked := read(at)
			n, again := read(at)
			if looked+again > 0 || n != first || n < c.wantVersions || n > c.wantVersions*11/10 {
				t.Fatalf("values of %d bytes, after %d: pages of %d and %d versions scanned %d", c.valueBytes, at, first, n, looked+again)
			}
			at += kv.Timestamp(n)
		}
		must(t, e.Close())
	}
}

// TestSmallBacklogsLeaveRoom checks that the feeds of the expiry index, or announcements that nobody uses, do not
// shrink the listing of a large partition.
func TestSmallBacklogsLeaveRoom(t *testing.T) {
	c := backlogCache{bytesMax: 64 << 20, reserve: func(int) func() { return func() {} }}
	span := func(i int) kv.Span { return kv.Keyspace{ID: kv.KeyspaceID(i + 1)}.Span() }
	for i := range 20 {
		if c.announce(span(i), 1, 9, []int{100, 1_000_000}[i/16]); i >= 18 {
			continue
		}
		b, state := c.use(span(i), 1, 1, 0)
		if b == nil || i >= 16 && state.bytes < c.bytesMax*49/100 {
			t.Fatalf("backlog %d gets %d of %d bytes", i, state.bytes, c.bytesMax)
		}
		state.bytes, state.listedTo = min(state.bytes, 64*state.scanned), 9
		c.publish(b, &state)
	}
}
