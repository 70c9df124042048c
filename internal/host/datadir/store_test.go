package datadir

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/kvd-db/kvd/internal/node"
	"github.com/kvd-db/kvd/kv"
)

func sampleStore() Store {
	return Store{
		StoreID: 1, Nonce: 2, Cluster: 3, Node: 4, Incarnation: 5, Support: time.Second, Formatted: true, Address: "127.0.0.1:1",
		Founders: []kv.NodeInfo{{ID: 4, Nonce: 2, Address: "127.0.0.1:1", Locality: "zone=a", Core: true}},
		Peers:    []kv.NodeInfo{{ID: 7, Nonce: 8, Address: "127.0.0.1:2", Replaced: true}},
	}
}

func TestStoreSurvivesTheDisk(t *testing.T) {
	path := t.TempDir()
	d, err := Open(Options{Path: path})
	if err != nil {
		t.Fatal(err)
	}
	if !d.fresh || d.Current().IsMember() || d.Current().Support != SupportDefault {
		t.Errorf("a new store is %+v", d.Current())
	}
	want := sampleStore()
	want.Formatted = false
	if err := d.Update(func(s *Store) { *s = want }); err != nil {
		t.Fatal(err)
	}
	d.Close()
	d, err = Open(Options{Path: path})
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	if got := d.Current(); d.fresh || !reflect.DeepEqual(*got, want) {
		t.Errorf("read back %+v, want %+v", got, want)
	}
}

func TestStoreIsMarkedForVersions(t *testing.T) {
	s := sampleStore()
	raw := encodeStore(&s)
	if f := binary.BigEndian.Uint32(raw[len(storeMagic):]); f != storeFormatFirst {
		t.Errorf("a store that is not marked has format %d: the first release cannot open it", f)
	}
	s.Versions = node.Versions{Marked: kv.VersionNewest, Reached: kv.VersionOldest}
	raw = encodeStore(&s)
	if f := binary.BigEndian.Uint32(raw[len(storeMagic):]); f != StoreFormat {
		t.Errorf("a marked store has format %d: the first release would open it", f)
	}
	if got, err := decodeStore(raw); err != nil || !reflect.DeepEqual(got, s) {
		t.Errorf("read back %+v, %v", got, err)
	}
	s.Marked = kv.VersionNewest + 1
	if _, err := decodeStore(encodeStore(&s)); kv.KindOf(err) != kv.Denied || !strings.Contains(err.Error(), "run the newer kvd") {
		t.Errorf("the store of a newer version: %v", err)
	}
}

func TestStoreNoticesEveryFlippedBit(t *testing.T) {
	s := sampleStore()
	s.Versions = node.Versions{Marked: kv.VersionNewest, Reached: kv.VersionNewest}
	raw := encodeStore(&s)
	for i := range len(raw) * 8 {
		bad := append([]byte(nil), raw...)
		bad[i/8] ^= 1 << (i % 8)
		if _, err := decodeStore(bad); err == nil {
			t.Fatalf("bit %d flipped, and nobody noticed", i)
		}
	}
}

func TestDirectoryRefusals(t *testing.T) {
	newer := encodeStore(&Store{StoreID: 1, Nonce: 1, Support: 1})
	binary.BigEndian.PutUint32(newer[len(storeMagic):], StoreFormat+1)
	newer = binary.BigEndian.AppendUint32(newer[:len(newer)-4], crc32.Checksum(newer[:len(newer)-4], castagnoli))
	formatted := sampleStore()
	other := sampleStore()
	other.Formatted = false
	for name, c := range map[string]struct {
		prepare func(dir string)
		kind    kv.Kind
		says    string
	}{
		"newer":   {func(dir string) { write(t, dir, StoreName, newer) }, kv.Denied, "run the newer kvd"},
		"damaged": {func(dir string) { write(t, dir, StoreName, []byte("KVDSTOREnonsense, really")) }, kv.Corruption, "is damaged"},
		"lost log": {func(dir string) {
			write(t, dir, StoreName, encodeStore(&formatted))
			write(t, dir, LogDirName+"/lost+found/x", nil) // a new disk in place of the old one
			write(t, dir, LogDirName+"/end", nil)
		}, kv.Corruption, "has lost its log"},
		"lost state": {func(dir string) {
			write(t, dir, StoreName, encodeStore(&formatted))
			write(t, dir, LogDirName+"/0000000000000001.log", nil)
			write(t, dir, StateDirName+"/lost+found/x", nil)
		}, kv.Corruption, "has lost its state"},
		"foreign":   {func(dir string) { write(t, dir, StateDirName+"/CURRENT", nil) }, kv.Corruption, "state/CURRENT"},
		"whose":     {func(dir string) { write(t, dir, LogDirName+"/x", nil) }, kv.Corruption, "owner cannot be identified"},
		"support":   {func(dir string) { write(t, dir, StoreName, encodeStore(&other)) }, kv.Invalid, "remove support-duration"},
		"no folder": {func(dir string) { write(t, filepath.Dir(dir), filepath.Base(dir), nil) }, kv.Invalid, "--data"},
	} {
		t.Run(name, func(t *testing.T) {
			dir := filepath.Join(t.TempDir(), "data")
			c.prepare(dir)
			_, err := Open(Options{Path: dir, Support: 42 * time.Second})
			if kv.KindOf(err) != c.kind || !strings.Contains(err.Error(), c.says) || !strings.Contains(err.Error(), dir) {
				t.Errorf("got %v, want one of kind %s that names %s and says %q", err, c.kind, dir, c.says)
			}
		})
	}
}

// Disks of their own have folders of the file system in them, and snapshots and waste bins come from elsewhere.
func TestLitterIsNoStore(t *testing.T) {
	dir := t.TempDir()
	for _, in := range []string{"", LogDirName, StateDirName} {
		for _, name := range []string{"lost+found/x", ".Trash-0/x", ".snapshot/hourly/log", ".nfs0001"} {
			write(t, dir, filepath.Join(in, name), nil)
		}
	}
	for range 2 {
		d, err := Open(Options{Path: dir})
		if err != nil {
			t.Fatal(err)
		}
		d.Close()
	}
}

func TestDirectoryInUse(t *testing.T) {
	dir := t.TempDir()
	d, err := Open(Options{Path: dir})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := Open(Options{Path: dir}); kv.KindOf(err) != kv.Unavailable || !strings.Contains(err.Error(), "in use by process") {
		t.Errorf("opened twice: %v", err)
	}
	for _, f := range []*os.File{d.lock.file, d.lock.dir} {
		inherited, err := syscall.Dup(int(f.Fd())) // as in a child process that is starting
		if err != nil {
			t.Fatal(err)
		}
		defer syscall.Close(inherited)
	}
	d.Close()
	d, err = Open(Options{Path: dir})
	if err != nil {
		t.Fatalf("after close: %v", err)
	}
	defer d.Close()
	if err := os.Remove(d.File(lockName)); err != nil {
		t.Fatal(err)
	}
	for range 2 { // the first attempt creates the file again
		if _, err := Open(Options{Path: dir}); kv.KindOf(err) != kv.Unavailable {
			t.Errorf("opened twice after the lock file was deleted: %v", err)
		}
	}
}

func TestDirectoryLockedByAWrapper(t *testing.T) {
	wrapper, err := os.Open(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	defer wrapper.Close()
	if err := tryLock(wrapper); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		d, err := Open(Options{Path: wrapper.Name()})
		if err != nil {
			t.Fatal(err)
		}
		d.Close()
	}
}

func TestPlaceCheck(t *testing.T) {
	for _, name := range []string{"", StoreName, LogDirName, StateDirName} {
		base := t.TempDir()
		d, err := Open(Options{Path: base + "/missing/../data"})
		if err != nil {
			t.Fatal(err)
		}
		defer d.Close()
		write(t, base, "data/log/file", nil)
		write(t, base, "data/state/file", nil)
		check := d.PlaceCheck()
		updated := d.Update(func(s *Store) { s.Incarnation++ })
		if err := errors.Join(updated, os.Remove(d.File(lockName)), check(), os.Rename(d.File(name), base+"/old")); err != nil {
			t.Fatal(err)
		}
		if err := check(); err == nil || !strings.Contains(err.Error(), d.File(name)+" was") {
			t.Errorf("after %q was moved: %v", name, err)
		}
		if name != StoreName {
			if err := os.CopyFS(d.File(name), os.DirFS(base+"/old")); err != nil {
				t.Fatal(err)
			}
			if check() == nil {
				t.Errorf("a copy passes for %q", name)
			}
		}
	}
}

func write(t *testing.T, dir, name string, content []byte) {
	t.Helper()
	path := filepath.Join(dir, name)
	if err := os.MkdirAll(filepath.Dir(path), 0o750); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, content, 0o640); err != nil {
		t.Fatal(err)
	}
}

func FuzzDecodeStore(f *testing.F) {
	s := sampleStore()
	f.Add(encodeStore(&s))
	f.Add(encodeStore(&Store{StoreID: 1, Nonce: 1, Support: 1}))
	f.Add([]byte(storeMagic))
	f.Fuzz(func(t *testing.T, b []byte) {
		s, err := decodeStore(b)
		if err != nil {
			if kv.KindOf(err) != kv.Corruption && kv.KindOf(err) != kv.Denied {
				t.Fatalf("refused with %v", err)
			}
			return
		}
		if again, err := decodeStore(encodeStore(&s)); err != nil || !reflect.DeepEqual(s, again) {
			t.Fatalf("%+v became %+v, %v", s, again, err)
		}
	})
}

func TestCurrentDoesNotWaitForAnUpdate(t *testing.T) {
	d, err := Open(Options{Path: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	// The change stands for a sync that hangs: both happen while the update holds its lock.
	err = d.Update(func(s *Store) {
		s.Incarnation = 7
		read := make(chan uint64, 1)
		go func() { read <- d.Current().Incarnation }()
		select {
		case got := <-read:
			if got != 0 {
				t.Errorf("incarnation %d is visible before it is durable", got)
			}
		case <-time.After(time.Minute):
			t.Error("Current waits for the update")
		}
	})
	if got := d.Current().Incarnation; err != nil || got != 7 {
		t.Errorf("incarnation %d after the update (error: %v)", got, err)
	}
}
