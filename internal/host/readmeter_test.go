package host

import (
	"testing"
	"time"

	"github.com/kvd-db/kvd/internal/node"
	"github.com/kvd-db/kvd/internal/resource/memory"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
	"github.com/kvd-db/kvd/partition/view"
)

// rowsLook is a short read that keeps rows of one size.
type rowsLook struct {
	rows, rowBytes int
	runs           int
	last           func() // called before the last row, unless it is nil
}

func (*rowsLook) Length() view.Length { return view.Short }

func (*rowsLook) ExecuteCached(*view.Task, mvcc.Newest) (*view.Result, bool) { return nil, false }

func (x *rowsLook) Execute(_ *view.Task, r *mvcc.Reader) *view.Result {
	x.runs++
	for i := 1; i <= x.rows; i++ {
		if i == x.rows && x.last != nil {
			x.last()
		}
		if err := r.Keep(i * x.rowBytes); err != nil {
			return view.Failed(err)
		}
	}
	return &view.Result{}
}

func emptyEngine(t *testing.T) *mvcc.Engine {
	e, err := mvcc.Open(mvcc.Options{Dir: "state", FS: mvcc.NewMemFS(), CacheBytes: 1 << 20, MemTableBytes: 4 << 20})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = e.Close() })
	return e
}

func TestShortReadsDoNotWaitForLargeValues(t *testing.T) {
	done := make(chan *node.Read, 4)
	r := &readers{engine: emptyEngine(t), now: NewClock().Now, done: func(all []readDone) {
		for _, d := range all {
			done <- d.read
		}
	}}
	startReaders(r)
	defer r.close()

	// The large read comes first in the chunk, and cannot finish until all others have.
	others := make(chan struct{})
	large := &rowsLook{rows: 100, rowBytes: shortBytesMax / 4, last: func() {
		select {
		case <-others:
		case <-r.ending.Done():
		}
	}}
	oneValue, small := &rowsLook{rows: 1, rowBytes: 4 * shortBytesMax}, &rowsLook{rows: 100, rowBytes: 100}
	forLoop := &rowsLook{rows: large.rows, rowBytes: large.rowBytes}
	work := []readWork{{read: &node.Read{Task: &view.Task{Look: forLoop}}}}
	for _, x := range []*rowsLook{large, oneValue, small} {
		work = append(work, readWork{read: &node.Read{Task: &view.Task{Look: x}}, request: &openRequest{submission: &kv.Submission{}}})
	}
	r.put(work)
	for i := range work {
		if i == len(work)-1 {
			close(others)
		}
		select {
		case read := <-done:
			if read.Result.Err != nil {
				t.Errorf("a read failed: %v", read.Result.Err)
			}
		case <-time.After(time.Minute):
			t.Fatalf("only %d reads finished beside the large one", i)
		}
	}
	if large.runs != 2 || oneValue.runs != 1 || small.runs != 1 || forLoop.runs != 1 {
		t.Errorf("the large read ran %d times, want 2; the others ran %d, %d and %d times, want once", large.runs, oneValue.runs, small.runs, forLoop.runs)
	}
}

// pageLook returns a page of rows without calling Keep.
type pageLook struct {
	rowsLook
	run func()
}

func (x *pageLook) Execute(*view.Task, *mvcc.Reader) *view.Result {
	x.run()
	return &view.Result{Response: &kv.Response{Rows: []kv.Row{{Value: make([]byte, x.rowBytes)}}}}
}

func TestEachReadOfAChunkIsChargedBeforeTheNext(t *testing.T) {
	const reads, pageBytes = 4, 1 << 20
	done := make(chan []readDone, reads)
	r := &readers{engine: emptyEngine(t), memory: memory.New(256 << 20), now: NewClock().Now, done: func(d []readDone) { done <- d }}
	startReaders(r)
	defer r.close()
	var work []readWork
	for i := range int64(reads) {
		x := &pageLook{rowsLook: rowsLook{rowBytes: pageBytes}, run: func() {
			if used := r.memory.Usage().Used[memory.Page]; used < i*pageBytes {
				t.Errorf("after %d pages, only %d bytes are charged", i, used)
			}
		}}
		work = append(work, readWork{read: &node.Read{Task: &view.Task{Look: x}}, request: &openRequest{submission: &kv.Submission{Request: &kv.Request{}}}})
	}
	r.put(work)
	if chunk := <-done; len(chunk) != reads {
		t.Errorf("the chunk has %d reads, want %d", len(chunk), reads)
	}
}

func TestReadOfKeysWaitsForItsExpectedSize(t *testing.T) {
	const rowBytes = 1 << 20
	b := memory.New(256 << 20)
	other := b.Open(memory.Bulk)
	if err := other.Grow(b.Max()); err != nil {
		t.Fatal(err)
	}
	task := &view.Task{Read: &kv.Read{Keys: make([]kv.Key, 20)}}
	var m readMeter
	m.begin(b, &readWork{read: &node.Read{Task: task}, request: &openRequest{submission: &kv.Submission{}}, large: true}, nil)
	for i := range task.Read.Keys {
		if m.Keep((i+1)*rowBytes) != nil {
			break
		}
	}
	if need := memory.RowCost(len(task.Read.Keys) * rowBytes); m.want < need || m.want > need*5/4 {
		t.Errorf("the read waits for %d bytes, but needs %d", m.want, need)
	}
	// The last value is much larger than the others, so the estimate was too low.
	m.work.waited = true
	m.begin(b, m.work, nil)
	m.rows = int64(len(task.Read.Keys))
	if total := 21 * rowBytes; m.Keep(total) == nil || m.want < 2*memory.RowCost(total) {
		t.Errorf("the second wait is for only %d bytes", m.want)
	}
}
