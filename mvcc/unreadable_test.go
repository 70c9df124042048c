package mvcc

import (
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvd-db/kvd/kv"
)

// readFaults is a filesystem whose tables and blob files cannot be opened or read.
type readFaults struct {
	vfs.FS
	suffix string       // of the files concerned
	open   atomic.Value // errorBox: of the next attempts to open one
	read   atomic.Value // errorBox: of the next reads
	times  atomic.Int64 // so many of them fail; negative: all
}

type errorBox struct{ error }

func (fs *readFaults) next(v *atomic.Value, path string) error {
	b, _ := v.Load().(errorBox)
	if b.error == nil || !strings.HasSuffix(path, fs.suffix) || fs.times.Load() == 0 {
		return nil
	}
	fs.times.Add(-1)
	return b.error
}

func (fs *readFaults) Open(path string, opts ...vfs.OpenOption) (vfs.File, error) {
	if err := fs.next(&fs.open, path); err != nil {
		return nil, &os.PathError{Op: "open", Path: path, Err: err}
	}
	f, err := fs.FS.Open(path, opts...)
	return readFaultFile{f, path, fs}, err
}

type readFaultFile struct {
	vfs.File
	path string
	fs   *readFaults
}

func (f readFaultFile) ReadAt(p []byte, off int64) (int, error) {
	if err := f.fs.next(&f.fs.read, f.path); err != nil {
		return 0, err
	}
	return f.File.ReadAt(p, off)
}

// reads are all ways in which a store is read, each with its name.
func reads(e *Engine) map[string]func() error {
	span := kv.Span{Start: kv.Key("a"), End: kv.Key("z")}
	with := func(do func(*Reader) error) func() error {
		return func() error {
			r, err := e.NewReader()
			if err != nil {
				return err
			}
			defer r.Close()
			return do(r)
		}
	}
	return map[string]func() error{
		"a key": with(func(r *Reader) error { _, _, err := r.get(kv.Key("key007"), MaxTimestamp, false); return err }),
		"a scan": with(func(r *Reader) error {
			_, _, _, err := r.Scan(ScanArgs{Span: span, Timestamp: MaxTimestamp})
			return err
		}),
		"backwards": with(func(r *Reader) error {
			_, _, _, err := r.Scan(ScanArgs{Span: span, Timestamp: MaxTimestamp, Reverse: true})
			return err
		}),
		"a digest":  with(func(r *Reader) error { _, err := r.Digest(span, 0, MaxTimestamp, nil); return err }),
		"the state": func() error { _, err := e.Replicas(); return err },
		"garbage": func() error {
			_, err := e.CollectGarbage(GCArgs{Span: span, Threshold: 1 << 20, Full: true})
			return err
		},
		"a measure": func() error { _, err := e.Measure(span, 1); return err },
		"a copy": func() error {
			_, err := e.ExportSnapshot(SnapshotArgs{Partition: 4, Span: span}, func([]byte) error { return nil })
			return err
		},
	}
}

// fillTables makes a store with a replica, and closes it: nothing of it is in memory.
func fillTables(t *testing.T, valueBytes int) *MemFS {
	t.Helper()
	mem := NewMemFS()
	e := openTest(t, Options{FS: mem, Deterministic: true})
	rng := rand.New(rand.NewPCG(1, 2))
	for i := range 40 {
		v := make([]byte, valueBytes)
		for j := range v {
			v[j] = byte(rng.Uint32())
		}
		put(t, e, fmt.Sprintf("key%03d", i%20), kv.Timestamp(i+1), v)
	}
	b := e.NewBatch()
	must(t, b.SetReplicaState(4, &ReplicaState{Replica: 1, Descriptor: kv.Descriptor{Partition: 4, Span: kv.Span{Start: kv.Key("a"), End: kv.Key("z")}}}))
	must(t, b.Commit())
	must(t, e.Close())
	return mem
}

// TestWhatCannotBeReadIsDamage, whatever the disk calls it, and whoever reads.
func TestWhatCannotBeReadIsDamage(t *testing.T) {
	for _, fault := range []error{syscall.EIO, syscall.ENXIO, syscall.EBADMSG, syscall.ENODEV, io.EOF, io.ErrUnexpectedEOF} {
		fs := &readFaults{FS: fillTables(t, 100), suffix: ".sst"}
		fs.times.Store(-1)
		e := openTest(t, Options{FS: fs, Deterministic: true, CacheBytes: 1}) // nothing stays in memory
		fs.read.Store(errorBox{fault})
		for what, read := range reads(e) {
			if err := read(); kv.KindOf(err) != kv.Corruption {
				t.Errorf("%v while reading %s: kind %v, %v", fault, what, kv.KindOf(err), err)
			}
		}
		if err := e.Health(); kv.KindOf(err) != kv.Corruption {
			t.Errorf("%v: the store's health is %v", fault, err)
		}
		must(t, e.Abandon())
	}
}

// TestTooFewDescriptorsAreNoDamage: a table is asked for again, and if that does not help nobody calls it damaged.
func TestTooFewDescriptorsAreNoDamage(t *testing.T) {
	for _, fault := range []error{syscall.EMFILE, syscall.ENFILE, syscall.ENOMEM} {
		fs := &readFaults{FS: fillTables(t, 100), suffix: ".sst"}
		e := openTest(t, Options{FS: fs})
		fs.open.Store(errorBox{fault})
		fs.times.Store(3)
		if v, ok := get(t, e, "key007", MaxTimestamp); !ok || len(v.Value) != 100 {
			t.Errorf("%v: the value is gone", fault)
		}
		must(t, e.Health())
		must(t, e.Abandon())
	}
	if err := wrapError("reading", &os.PathError{Op: "open", Path: "x.sst", Err: syscall.EMFILE}); kv.KindOf(err) != kv.Unavailable {
		t.Errorf("a table that cannot be opened for want of descriptors: %v", err)
	}
}

// TestDamagedBlobFileIsDamage, which Pebble must not report: it would end the process.
func TestDamagedBlobFileIsDamage(t *testing.T) {
	harms := map[string]func(fs *readFaults, path string, size int64){
		"is gone":           func(fs *readFaults, path string, _ int64) { must(t, fs.Remove(path)) },
		"cannot be read":    func(fs *readFaults, _ string, _ int64) { fs.read.Store(errorBox{syscall.EIO}) },
		"cannot be opened":  func(fs *readFaults, _ string, _ int64) { fs.open.Store(errorBox{syscall.EIO}) },
		"has a bad end":     func(fs *readFaults, path string, size int64) { must(t, FlipBit(fs.FS.(*MemFS), path, 8*size-100)) },
		"has a bad index":   func(fs *readFaults, path string, size int64) { must(t, FlipBit(fs.FS.(*MemFS), path, 8*(size-45))) },
		"has a bad block":   func(fs *readFaults, path string, _ int64) { must(t, FlipBit(fs.FS.(*MemFS), path, 8*1000)) },
		"has lost its rest": func(fs *readFaults, path string, size int64) { truncate(t, fs.FS.(*MemFS), path, size/2) },
	}
	for what, harm := range harms {
		fs := &readFaults{FS: fillTables(t, 5000), suffix: ".blob"}
		fs.times.Store(-1)
		names, err := fs.List(testDir)
		must(t, err)
		harmed := 0
		for _, name := range names {
			if isBlob(name) {
				path := fs.PathJoin(testDir, name)
				i, err := fs.Stat(path)
				must(t, err)
				harm(fs, path, i.Size())
				harmed++
			}
		}
		if harmed == 0 {
			t.Fatalf("there is no blob file among %v", names)
		}
		e, err := Open(Options{Dir: testDir, FS: fs, Deterministic: true})
		if err != nil { // Pebble looks whether all files are there
			if kv.KindOf(err) != kv.Corruption {
				t.Errorf("a blob file that %s: %v", what, err)
			}
			continue
		}
		r, err := e.NewReader()
		must(t, err)
		if rows, _, _, err := r.Scan(ScanArgs{Timestamp: MaxTimestamp}); kv.KindOf(err) != kv.Corruption {
			t.Errorf("a blob file that %s: %d rows were read, %v", what, len(rows), err)
		}
		r.Close()
		if err := e.Health(); kv.KindOf(err) != kv.Corruption {
			t.Errorf("a blob file that %s: the store's health is %v", what, err)
		}
		must(t, e.Abandon())
	}
}

func truncate(t *testing.T, fs *MemFS, path string, size int64) {
	t.Helper()
	f, err := fs.Open(path)
	must(t, err)
	b := make([]byte, size)
	_, err = f.ReadAt(b, 0)
	must(t, err)
	must(t, f.Close())
	f, err = fs.Create(path, vfs.WriteCategoryUnspecified)
	must(t, err)
	_, err = f.Write(b)
	must(t, errors.Join(err, f.Sync(), f.Close()))
}
