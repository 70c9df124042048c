package wal

import (
	"bytes"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"testing"

	"github.com/kvd-db/kvd/internal/testkit/testenv"
	"github.com/kvd-db/kvd/kv"
)

// writeStaged stages the first append of a batch. The appends of other groups overtake it, either
// before or after it is filled.
func (w *world) writeStaged(batch []Append) error {
	a := batch[0]
	if a.Mark.Kind != MarkNone {
		return w.write(batch, true)
	}
	others := slices.DeleteFunc(batch, func(o Append) bool { return o.Group == a.Group })
	s, early := w.log.Stage(&a), w.rng.IntN(2) == 0
	defer s.abandon()
	if early {
		s.Fill(func() {})
	}
	if len(others) > 0 {
		if err := w.write(others, w.rng.IntN(2) == 0); err != nil {
			return err
		}
	}
	if err := w.maintainPrepared(); err != nil {
		return err
	}
	if !early {
		s.Fill(func() {})
	}
	return w.writeWith([]Append{a}, true, func() ([][]Position, error) { return w.log.WriteStaged(s) })
}

func (w *world) maintainPrepared() error {
	if w.rng.IntN(2) == 0 {
		return nil
	}
	return w.log.PrepareNext()
}

// Staged appends survive a crash after any disk operation, also when writes fail.
func TestCrashWhileStaging(t *testing.T) {
	testenv.Long(t)
	seeds := uint64(6)
	if testing.Short() {
		seeds = 2
	}
	for seed := range seeds {
		w := newWorld(seed+1, 5)
		w.staging, w.failing = true, seed%2 == 1
		if err := w.crashEverywhere(seed+1, 50); err != nil {
			t.Fatal(err)
		}
	}
}

// WriteStaged writes only headers if the record is still in the right position, and the whole
// append if it is not.
func TestStagedWrite(t *testing.T) {
	create := func(g kv.PartitionID) Append { return Append{Group: g, Mark: Mark{Kind: MarkCreate, Replica: 1}} }
	entries := func(g kv.PartitionID, sizes ...int) Append {
		a := Append{Group: g, HardState: &HardState{Term: 1}}
		for i, n := range sizes {
			a.Entries = append(a.Entries, Entry{Index: kv.LogIndex(i + 1), Term: 1, Data: bytes.Repeat([]byte{byte(i + 1)}, n)})
		}
		return a
	}
	for _, c := range []struct {
		name      string
		overtaker Append
		inPlace   bool
	}{
		{"a small write overtakes", entries(2, 10), true},
		{"a group is added", create(3), false},
		{"the log enters another segment", entries(2, SegmentBytesMin), false},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := newWorld(1, 3)
			must := func(err error) {
				t.Helper()
				if err != nil {
					t.Fatal(err)
				}
			}
			must(w.create())
			must(w.write([]Append{create(1), create(2)}, true))
			large := entries(1, 0, 3*stageStepBytes+1, 7)
			if small := entries(1, 100); !w.log.WorthStaging(&large) || w.log.WorthStaging(&small) {
				t.Fatal("only the large append is worth staging")
			}
			s, pauses := w.log.Stage(&large), 0
			s.Fill(func() { pauses++ })
			if pauses < 8 {
				t.Errorf("Fill paused %d times", pauses)
			}
			must(w.write([]Append{c.overtaker}, true))
			file := s.file
			must(w.writeWith([]Append{large}, true, func() ([][]Position, error) { return w.log.WriteStaged(s) }))
			if got := w.log.end.segment.file == file; got != c.inPlace {
				t.Errorf("the staged file became a segment: %v, want %v", got, c.inPlace)
			}
			if names, _ := w.fs.List(w.opt.Dir); slices.Contains(names, stageName) {
				t.Error("the staged file is left behind")
			}
			w.fs.Crash(w.rng, CrashLose)
			must(w.open())
		})
	}
}

// On a real filesystem, most steps of a staged file are written with direct I/O.
func TestStepsBypassTheCache(t *testing.T) {
	file, err := OSFS{}.Create(filepath.Join(t.TempDir(), stageName))
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	want := make([]byte, 5*stageStepBytes+100)
	_, _ = rand.NewChaCha8([32]byte{}).Read(want)
	w := stepWriter{file: file, fault: &fault{}, pause: func() {}, uncached: 4 * stageStepBytes, step: make([]byte, 0, stageStepBytes)}
	for piece := range slices.Chunk(want, stageStepBytes*3/2+1) {
		w.write(piece)
	}
	w.flush()
	got := make([]byte, len(want))
	if _, err := file.ReadAt(got, 0); err != nil || w.failed || !bytes.Equal(got, want) || w.crc != checksum(0, want) {
		t.Errorf("the file or its checksum differs from what was written (failed: %v; %v)", w.failed, err)
	}
}
