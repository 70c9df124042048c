package datadir

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/kvd-db/kvd/internal/durable"
	"github.com/kvd-db/kvd/internal/wal"
	"github.com/kvd-db/kvd/kv"
)

func TestInventory(t *testing.T) {
	for name, c := range map[string]struct {
		change func(log wal.FS, path string) error
		lost   bool
	}{
		"released":  {wal.FS.Remove, false},
		"recycled":  {func(log wal.FS, p string) error { return log.Rename(p, p+".spare") }, false},
		"grown":     {func(_ wal.FS, p string) error { return os.Truncate(p, 100) }, false},
		"deleted":   {func(_ wal.FS, p string) error { return os.Remove(p) }, true},
		"truncated": {func(_ wal.FS, p string) error { return os.Truncate(p, 0) }, true},
		"replaced":  {func(_ wal.FS, p string) error { return durable.WriteFile(p, []byte("records")) }, true},
		"copied up": {copyUp, false},
	} {
		var v Inventory
		dir := t.TempDir()
		path := filepath.Join(dir, "0000000000000001.log")
		if err := errors.Join(os.WriteFile(path, []byte("records"), 0o600), c.change(v.LogFS(dir), path)); err != nil {
			t.Fatal(err)
		}
		if err := v.Check(); (kv.KindOf(err) == kv.Denied) != c.lost {
			t.Errorf("a segment that was %s: %v", name, err)
		}
	}
}

// copyUp imitates an overlay filesystem, which replaces a file of a lower layer with a copy when it
// is opened for writing.
func copyUp(log wal.FS, path string) error {
	if err := durable.WriteFile(path, []byte("records")); err != nil {
		return err
	}
	f, err := log.Open(path)
	if err != nil {
		return err
	}
	return f.Close()
}

func TestInventoryIsCheckedInBatches(t *testing.T) {
	var v Inventory
	dir := t.TempDir()
	for i := range 2 * checkFilesMax {
		path := filepath.Join(dir, fmt.Sprint(i))
		if err := os.WriteFile(path, nil, 0o600); err != nil {
			t.Fatal(err)
		}
		v.Track(path, true)
	}
	if err := os.Remove(filepath.Join(dir, "7")); err != nil {
		t.Fatal(err)
	}
	for pass := range 10 {
		if first, second := v.Check(), v.Check(); (first == nil) == (second == nil) {
			t.Fatalf("pass %d must report the file once: %v, %v", pass, first, second)
		}
	}
	reports := 0
	for range 2 * checkFilesMax / checkFilesFew {
		if v.CheckFew() != nil {
			reports++
		}
	}
	if reports != 1 {
		t.Fatalf("a pass of an idle node reported the file %d times", reports)
	}
}

// TestInventoryFollowsGrowth covers files that are empty when they are added, like a manifest.
func TestInventoryFollowsGrowth(t *testing.T) {
	var v Inventory
	path := filepath.Join(t.TempDir(), "MANIFEST-000001")
	if err := os.WriteFile(path, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	v.Track(path, true)
	if err := errors.Join(os.Truncate(path, 100), v.Check(), os.Truncate(path, 99)); err != nil {
		t.Fatal(err)
	}
	if err := v.Check(); kv.KindOf(err) != kv.Denied {
		t.Fatalf("a file that has grown and was then shortened: %v", err)
	}
}

func TestRenumberedInodeIsNamed(t *testing.T) {
	var v Inventory
	path := filepath.Join(t.TempDir(), "000001.sst")
	err := durable.WriteFile(path, []byte("keys"))
	v.Track(path, true)
	if err := errors.Join(err, durable.WriteFile(path, []byte("keys"))); err != nil {
		t.Fatal(err)
	}
	if err := v.Check(); err == nil || !strings.Contains(err.Error(), "renumbers inodes") {
		t.Errorf("got %v", err)
	}
}
