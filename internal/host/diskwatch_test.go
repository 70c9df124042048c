package host

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/kvd-db/kvd/internal/wal"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/replication"
)

// TestLargeWritesMayTakeLonger than small ones, which hang as soon as ever; how much longer the disk has shown.
func TestLargeWritesMayTakeLonger(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := diskHealth{started: time.Now()}
		hangsAfter := func(bytes int64) time.Duration {
			h.begin(bytes)
			defer h.writing.Store(nil)
			for took := time.Duration(0); ; took += time.Millisecond {
				if w, _ := h.hanging(); w != nil {
					return took - time.Millisecond
				}
				time.Sleep(time.Millisecond)
			}
		}
		write := func(bytes int64, took time.Duration) {
			w := h.begin(bytes)
			time.Sleep(took)
			h.end(w, true)
		}
		const bytes = 16 << 20
		small, large := hangsAfter(4<<10), hangsAfter(bytes)
		if small > syncSlow+time.Millisecond || large < time.Second || hangsAfter(kv.CommitBytesMax) < 4*time.Second {
			t.Errorf("a small write hangs after %v, a large one after %v", small, large)
		}
		for range 50 {
			write(32<<20, 50*time.Millisecond)
		}
		fast := hangsAfter(bytes)
		for range 50 {
			write(32<<20, time.Second)
		}
		slow := hangsAfter(bytes)
		if fast >= large || slow <= large || hangsAfter(1<<30) > syncSlow+paceSlackMax {
			t.Errorf("a large write hangs after %v on a fast disk, and after %v on a slow one", fast, slow)
		}
		write(32<<20, time.Second)
		if after := hangsAfter(4 << 10); after < time.Second {
			t.Errorf("beside what a large write leaves to do a small one hangs after %v", after)
		}
		time.Sleep(paceAfter)
		if again := hangsAfter(4 << 10); again > syncSlow+2*time.Millisecond {
			t.Errorf("on a slow disk a small write hangs after %v", again)
		}
		if w, _ := h.hanging(); w != nil {
			t.Error("nothing is written, and it hangs")
		}
	})
}

// TestEachStallIsSeen, though what has queued up during the one before was a large write.
func TestEachStallIsSeen(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := diskHealth{started: time.Now()}
		write := func(bytes int64, took time.Duration) (hangs bool) {
			w := h.begin(bytes)
			time.Sleep(took)
			hung, _ := h.hanging()
			h.end(w, true)
			return hung != nil
		}
		write(4<<10, time.Millisecond)
		pace := h.pace
		for stall := range 5 {
			if !write(2<<20, 5*time.Second) {
				t.Errorf("stall %d is not seen", stall)
			}
			for range 3 { // what has queued up
				if write(diskBatchBytesMax, time.Second) {
					t.Error("a large write hangs")
				}
			}
			if h.pace != pace {
				t.Errorf("after stall %d the pace is %.0f bytes a second, was %.0f", stall, h.pace, pace)
			}
			write(4<<10, time.Millisecond)
		}
		write(diskBatchBytesMax, time.Second)
		if write(4<<10, time.Second) {
			t.Error("beside what a large write leaves to do a small one hangs")
		}
		if h.pace == pace {
			t.Error("the pace of a large write does not count")
		}
	})
}

// TestMuchWaitsForTheLog: what has come while a write hung is more than one write may be.
func TestMuchWaitsForTheLog(t *testing.T) {
	d := newTestDisk(t)
	const partitions, each, most = 100, 10 << 10, 400 << 10 // too short to be staged
	d.work.mu.Lock()
	d.work.max = most
	d.work.mu.Unlock()
	var work []diskWork
	for p := range kv.PartitionID(partitions) {
		work = append(work, create(p+1), diskWork{append: &replication.Append{
			Sync: true, Log: wal.Append{Group: p + 1, Entries: []wal.Entry{{Index: 2, Term: 1, Data: make([]byte, each)}}},
		}})
	}
	d.work.put(work...)
	for appends, writes := 0, 0; appends < len(work); writes++ {
		select {
		case err := <-d.failed:
			t.Fatal(err)
		case s := <-d.stored:
			appends += len(s.appends)
			bytes := int64(0)
			for _, a := range s.appends {
				bytes += diskWork{append: a}.bytes()
			}
			if bytes > most || writes == 0 && bytes < most/2 {
				t.Errorf("write %d has %d bytes", writes, bytes)
			}
		}
	}
}
