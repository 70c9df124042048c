package mvcc

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/kvd-db/kvd/kv"
)

// Batches that commit during the pauses of a large one are visible before it, and damage neither
// its versions nor its rows.
func TestBatchesCommitDuringPauses(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	e, err := Open(Options{Dir: "state", FS: NewMemFS(), CacheBytes: 1 << 20, MemTableBytes: 16 << 20})
	must(err)
	defer e.Close()
	largeKey, smallKey, row := kv.MakeKey(1, []byte("large")), kv.MakeKey(2, []byte("small")), kv.MakeKey(1, []byte("row"))
	get := func(k kv.Key) []byte {
		r, err := e.NewReader()
		must(err)
		defer r.Close()
		v, _, err := r.Get(k, MaxTimestamp)
		must(err)
		return bytes.Clone(v.Value)
	}
	large, pauses := e.NewBatch(), 0
	large.SetPause(func() {
		pauses++
		small, value := e.NewBatch(), fmt.Append(nil, pauses)
		must(small.Put(smallKey, kv.Timestamp(pauses), kv.TxID{}, value))
		must(small.Commit())
		if !bytes.Equal(get(smallKey), value) || len(get(largeKey)) > 0 {
			t.Errorf("in pause %d, the small batch is not visible or the large one is", pauses)
		}
	})
	value := bytes.Repeat([]byte("0123456789"), pauseBytes/2)
	must(large.PutRow(row, []byte("first")))
	must(large.Put(largeKey, 1, kv.TxID{}, value))
	must(large.PutRow(row, []byte("last")))
	must(large.Commit())
	if pauses < 4 || !bytes.Equal(get(largeKey), value) {
		t.Errorf("there were %d pauses, want at least 4 and an intact value", pauses)
	}
	r, err := e.NewReader()
	must(err)
	defer r.Close()
	if got, _, err := r.Row(row); err != nil || string(got) != "last" {
		t.Errorf("the row is %q: %v", got, err)
	}
}
