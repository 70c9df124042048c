package snapshot

import (
	"bytes"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"go.etcd.io/bbolt"

	"github.com/kvd-db/kvd/kv"
)

// written finishes a file, and gives what its users get.
func (w *Writer) written(t *testing.T, compacted kv.Revision) string {
	t.Helper()
	var b bytes.Buffer
	err := w.Finish(compacted, 7, 2)
	if err == nil {
		err = w.Send(func(int64) io.Writer { return &b })
	}
	if err != nil {
		t.Fatal(err)
	}
	return write(t, b.Bytes())
}

// TestWriter: what was written is read again, in order, and bbolt finds nothing wrong with it.
func TestWriter(t *testing.T) {
	below := t.TempDir()
	w, err := Create(below, "x-")
	if err != nil {
		t.Fatal(err)
	}
	w.base.memoryBytes = 1 << 10 // many runs
	const keys = 3000
	want := make([]string, 0, keys+2)
	random := rand.New(rand.NewPCG(1, 2))
	for i := range keys {
		at := kv.Revision(2 + i/3) // three at each revision
		want = append(want, fmt.Sprintf("%d k%d=%s created %d version 1 lease 0", at, i, strings.Repeat("v", i%100), at))
	}
	for _, i := range random.Perm(keys) {
		at := kv.Revision(2 + i/3)
		if err := w.Base(&kv.KeyValue{Key: fmt.Appendf(nil, "k%d", i), Value: bytes.Repeat([]byte("v"), i%100), CreateRevision: at, ModRevision: at, Version: 1}); err != nil {
			t.Fatal(err)
		}
	}
	large := bytes.Repeat([]byte("large"), 1<<20)
	for _, c := range []kv.Change{
		{KeyValue: kv.KeyValue{Key: kv.Key("k0"), ModRevision: 5000}, Deleted: true},
		{KeyValue: kv.KeyValue{Key: kv.Key("k1"), Value: large, CreateRevision: 5000, ModRevision: 5000, Version: 1, Lease: -3}},
	} {
		if err := w.Change(&c); err != nil {
			t.Fatal(err)
		}
	}
	want = append(want, "5000 k0 deleted", fmt.Sprintf("5000 k1=%s created 5000 version 1 lease -3", large))
	if err := w.Lease(&kv.LeaseState{ID: -3, TTL: 1500 * time.Millisecond}); err != nil {
		t.Fatal(err)
	}
	want = append(want, "lease -3 2s", "compacted 4000, checked false, {Members:0 Alarms:0 Users:0 Roles:0}", "")
	path := w.written(t, 4000)
	text, err := list(path)
	got := strings.Split(text, "\n")
	sortWithinRevisions(got[:min(keys, len(got))])
	sortWithinRevisions(want[:keys])
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("%v: %d lines; want %d", err, len(got), len(want))
	}
	checkByBolt(t, path)
	w.Close()
	if left, err := os.ReadDir(below); err != nil || len(left) != 0 {
		t.Errorf("%v are left, %v", left, err)
	}
}

// sortWithinRevisions orders lines of equal revisions, which stay where they are.
func sortWithinRevisions(lines []string) {
	revision := func(s string) string { r, _, _ := strings.Cut(s, " "); return r }
	for from := 0; from < len(lines); {
		to := from + 1
		for to < len(lines) && revision(lines[to]) == revision(lines[from]) {
			to++
		}
		slices.Sort(lines[from:to])
		from = to
	}
}

func checkByBolt(t *testing.T, path string) {
	t.Helper()
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{ReadOnly: true})
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	if err := db.View(func(tx *bbolt.Tx) error {
		for err := range tx.Check() {
			t.Error(err)
		}
		return nil
	}); err != nil {
		t.Error(err)
	}
}

// TestWriterWithoutRoom: a file that cannot be written says why, and leaves nothing.
func TestWriterWithoutRoom(t *testing.T) {
	if _, err := Create(filepath.Join(t.TempDir(), "none"), "x-"); err == nil || !strings.Contains(err.Error(), "no such file") {
		t.Errorf("%v", err)
	}
}
