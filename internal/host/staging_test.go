package host

import (
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/kvd-db/kvd/internal/fairqueue"
	"github.com/kvd-db/kvd/internal/wal"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/replication"
)

// Another partition overtakes a large append, its own partition does not, and closing the writer
// loses nothing that was waiting.
func TestLargeAppendIsOvertaken(t *testing.T) {
	options := wal.Options{FS: wal.OSFS{}, Dir: t.TempDir(), StoreID: 1, SegmentBytes: 1 << 20}
	log, _, err := wal.Create(options)
	if err != nil {
		t.Fatal(err)
	}
	var order []string
	d := &disk{
		log: log, fail: func(err error) { t.Error(err) }, logger: hclog.NewNullLogger(), metrics: &newMetrics().disk,
		stored: func(s stored) {
			for _, a := range s.appends {
				for _, e := range a.Log.Entries {
					order = append(order, fmt.Sprint(a.Partition(), "/", e.Index))
				}
			}
		},
	}
	if err := startDisk(d, filepath.Join(t.TempDir(), "probe")); err != nil {
		t.Fatal(err)
	}
	entry := func(p kv.PartitionID, i kv.LogIndex, bytes int) diskWork {
		return diskWork{append: &replication.Append{
			Sync: true, Log: wal.Append{Group: p, Entries: []wal.Entry{{Index: i, Term: 1, Data: make([]byte, bytes)}}},
		}}
	}
	const large = 3 << 20
	d.work.put(create(1), create(2), entry(1, 2, large), entry(1, 3, 10), entry(2, 2, 10), entry(2, 3, large))
	d.close()
	if got, want := fmt.Sprint(order), "[2/2 1/2 1/3 2/3]"; got != want || d.load() != 0 {
		t.Errorf("entries were stored in the order %s, want %s; %d bytes are still counted", got, want, d.load())
	}
	if err := log.Close(); err != nil {
		t.Fatal(err)
	}
	log, found, err := wal.Open(options)
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	if len(found.Damage) > 0 || found.Find(1).View.LastIndex() != 3 || found.Find(2).View.LastIndex() != 3 {
		t.Errorf("after reopening: damage %v, groups %v", found.Damage, found.Groups)
	}
}

// On a disk with slow syncs, staging would delay the other partitions more than an ordinary write.
func TestSlowSyncsAreNotStaged(t *testing.T) {
	d := newTestDisk(t)
	for sync, want := range map[time.Duration]fairqueue.Kind{time.Millisecond: fairqueue.Large, time.Second: fairqueue.Small} {
		idle := &disk{log: d.log}
		idle.health.started = time.Now()
		for range 8 {
			w := idle.health.begin(100)
			w.since -= sync
			idle.health.end(w, true)
		}
		a := &replication.Append{Log: wal.Append{Group: 1, Entries: []wal.Entry{{Data: make([]byte, 64<<20)}}}}
		if got, _ := idle.classify(diskWork{append: a}); got != want {
			t.Errorf("with syncs of %v the append is of kind %d, want %d", sync, got, want)
		}
	}
}

// The work that waited behind a large append is not written as one batch of unlimited size.
func TestHeldWorkIsWrittenInBatches(t *testing.T) {
	d := newTestDisk(t)
	d.work.close() // the test takes the place of the writer
	d.work.mu.Lock()
	d.work.max = 2 * create(1).bytes()
	d.work.mu.Unlock()
	if !d.doInBatches([]diskWork{create(1), create(2), create(3)}) {
		t.Fatal(<-d.failed)
	}
	if first, second := <-d.stored, <-d.stored; len(first.appends) != 2 || len(second.appends) != 1 {
		t.Errorf("the batches have %d and %d appends, want 2 and 1", len(first.appends), len(second.appends))
	}
}
