package host

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/kvd-db/kvd/internal/wal"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/replication"
)

// slowRemoval blocks the removal of segment files until resume is closed.
type slowRemoval struct {
	wal.FS
	began  chan string
	resume chan struct{}
}

func (f slowRemoval) Remove(path string) error {
	if strings.HasSuffix(path, ".log") {
		f.began <- path
		<-f.resume
	}
	return f.FS.Remove(path)
}

// Appends continue while a released segment is removed, and the log survives a kill at that point.
func TestAppendsDoNotWaitForRemoval(t *testing.T) {
	mem := wal.NewMemFS()
	fs := slowRemoval{mem, make(chan string, 10), make(chan struct{})}
	options := wal.Options{FS: fs, Dir: "log", StoreID: 1, SegmentBytes: 64 << 10}
	log, _, err := wal.Create(options)
	if err != nil {
		t.Fatal(err)
	}
	written := make(chan stored, 1)
	d := &disk{
		log: log, fail: func(err error) { t.Error(err) }, logger: hclog.NewNullLogger(), metrics: &newMetrics().disk,
		stored: func(s stored) { written <- s },
	}
	if err := startDisk(d, filepath.Join(t.TempDir(), "probe")); err != nil {
		t.Fatal(err)
	}
	defer d.close()
	defer close(fs.resume)
	write := func(w diskWork) uint64 {
		d.work.put(w)
		return newestSegment((<-written).positions)
	}
	entry := func(i kv.LogIndex, bytes int) diskWork {
		return diskWork{append: &replication.Append{
			Sync: true, Log: wal.Append{Group: 1, Entries: []wal.Entry{{Index: i, Term: 1, Data: make([]byte, bytes)}}},
		}}
	}
	write(create(1))
	write(entry(2, 100<<10)) // its segment is too large to become a spare
	write(entry(3, 100<<10))
	d.work.put(diskWork{release: write(diskWork{append: replication.MarkAppend(
		1, wal.Mark{Kind: wal.MarkCreate, Replica: 2, Index: 3, Term: 1}, &wal.HardState{Term: 1, Commit: 3},
	)})})
	removed := <-fs.began
	write(entry(4, 10))

	options.FS = mem.Clone()
	reopened, found, err := wal.Open(options)
	if err != nil {
		t.Fatal(err)
	}
	defer reopened.Close()
	if len(found.Damage) > 0 || found.Find(1).View.LastIndex() != 4 {
		t.Errorf("after a kill: damage %v, groups %v", found.Damage, found.Groups)
	}
	if _, err := options.FS.Open(removed); err == nil {
		t.Errorf("%s is still there after the recovery", removed)
	}
}
