package mvcc

import (
	"bytes"
	"testing"

	"github.com/cespare/xxhash/v2"

	"github.com/kvd-db/kvd/kv"
)

// TestRowsStandApart: a row has nothing to do with the versions of its key, nor with rows of other partitions.
func TestRowsStandApart(t *testing.T) {
	e := openTest(t, Options{FS: NewMemFS(), Deterministic: true})
	defer e.Close()
	k := kv.MakeKey(2, []byte("k"))
	b := e.NewBatch()
	must(t, b.Put(k, 5, kv.TxID{}, []byte("version")))
	must(t, b.PutRow(k, []byte("row")))
	must(t, b.PutRow(kv.MakeKey(3, []byte("k")), []byte("other")))
	must(t, b.Commit())
	r, err := e.NewReader()
	must(t, err)
	if v, ok, err := r.Row(k); err != nil || !ok || string(v) != "row" {
		t.Errorf("the row is %q, %v, %v", v, ok, err)
	}
	if _, ok, err := r.Row(kv.MakeKey(2, nil)); err != nil || ok {
		t.Errorf("a row that nobody wrote: %v, %v", ok, err)
	}
	r.Close()

	b = e.NewBatch()
	must(t, b.PutRow(kv.MakeKey(2, []byte("l")), nil))
	must(t, b.DeleteReplica(2, span(2)))
	for _, k := range []string{"k", "l"} {
		if _, ok, err := b.Row(kv.MakeKey(2, []byte(k))); err != nil || ok {
			t.Errorf("the row %s is there after its replica: %v, %v", k, ok, err)
		}
	}
	must(t, b.Commit())
	r, err = e.NewReader()
	must(t, err)
	defer r.Close()
	var left []string
	must(t, r.Rows(kv.Span{}, func(k kv.Key, v []byte) error {
		left = append(left, string(v))
		return nil
	}))
	if len(left) != 1 || left[0] != "other" {
		t.Errorf("left are %q", left)
	}
}

// TestSpansWithoutRowsAreAsBefore: nodes of version 7 know no rows. What they send and compare of other keyspaces stays the same, byte
// for byte; the hashes are those of that version.
func TestSpansWithoutRowsAreAsBefore(t *testing.T) {
	e, a := snapshotStore(t)
	chunks, _ := export(t, e, a)
	r, err := e.NewReader()
	must(t, err)
	defer r.Close()
	d, err := r.Digest(a.Span, 0, MaxTimestamp, nil)
	must(t, err)
	if sum := xxhash.Sum64(bytes.Join(chunks, nil)); sum != 0x4b64823deda71560 || d.Hash != 0x5399a0483b0a1619 {
		t.Errorf("the hash of a copy is %#x, the digest %#x", sum, d.Hash)
	}
}
