package snapshot

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/kvd-db/kvd/kv"
)

// TestLargeRevisionIsSortedByRank adds more changes than the sorter keeps in memory, in reverse.
func TestLargeRevisionIsSortedByRank(t *testing.T) {
	const changes = 30
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	w, err := Create(t.TempDir(), "snapshot")
	check(err)
	defer w.Close()
	check(w.LargeRevision(2, func(add func(uint64, *kv.Change) error) error {
		for rank := changes - 1; rank >= 0; rank-- {
			x := kv.KeyValue{Key: fmt.Append(nil, rank), Value: make([]byte, pendingMax/8), ModRevision: 2, CreateRevision: 2, Version: 1}
			check(add(uint64(rank), &kv.Change{KeyValue: x, Deleted: rank%3 == 0}))
		}
		return nil
	}))
	check(w.Finish(0, 1, 1))
	var saved bytes.Buffer
	check(w.Send(func(int64) io.Writer { return &saved }))
	sum, path := sha256.Sum256(saved.Bytes()), filepath.Join(t.TempDir(), "saved")
	check(os.WriteFile(path, append(saved.Bytes(), sum[:]...), 0o600))
	f, err := Open(path)
	check(err)
	defer f.Close()
	rank := 0
	for c, err := range f.Changes() {
		check(err)
		if string(c.Key) != fmt.Sprint(rank) || c.Deleted != (rank%3 == 0) || c.ModRevision != 2 {
			t.Fatalf("change %d has the key %q and the revision %d (deleted: %t)", rank, c.Key, c.ModRevision, c.Deleted)
		}
		rank++
	}
	if rank != changes {
		t.Errorf("the file has %d changes, want %d", rank, changes)
	}
}
