package revision

import (
	"runtime"
	"testing"

	"github.com/kvd-db/kvd/kv"
)

func liveHeapBytes() int {
	var m runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&m)
	return int(m.HeapAlloc)
}

// TestRingMemoryIsBounded adds changes that point into much larger requests.
func TestRingMemoryIsBounded(t *testing.T) {
	for _, c := range []struct{ requestBytes, valueBytes, requests int }{{8, 1, 5 * ringItemsMax}, {1 << 20, 1, 100}, {2 << 20, 300 << 10, 50}} {
		var r ring
		before := liveHeapBytes()
		for i := range c.requests {
			request := make([]byte, c.requestBytes)
			x := kv.KeyValue{Key: request[:5], Value: request[5:][:c.valueBytes]}
			r.add(kv.Revision(i+1), []change{{KeyValue: x, previous: previous{known: true, value: &x}}}, nil, RecentBytesMaxDefault)
		}
		if used := liveHeapBytes() - before; used > RecentBytesMaxDefault {
			t.Errorf("%d changes from requests of %d bytes take %d bytes", c.requests, c.requestBytes, used)
		}
		if kept := min(c.requests, ringItemsMax); r.entries.Len() != kept || int(r.from) != c.requests-kept {
			t.Errorf("of %d revisions, the ring has %d after revision %d", c.requests, r.entries.Len(), r.from)
		}
	}
}

func TestRingCopiesRevisionsUpToALimit(t *testing.T) {
	for size, wantShared := range map[int]bool{ringCopyBytesMax - 1: false, ringCopyBytesMax: true} {
		x := kv.KeyValue{Key: kv.Key("k"), Value: make([]byte, size)}
		copies, bytes := copyChanges([]change{{KeyValue: x}})
		if shared := &copies[0].Value[0] == &x.Value[0]; shared != wantShared || bytes != size+1 {
			t.Errorf("a value of %d bytes: shared is %v, and %d bytes are counted", size, shared, bytes)
		}
	}
}
