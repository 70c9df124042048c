package host

import (
	"slices"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/kvd-db/kvd/internal/resource/memory"
	"github.com/kvd-db/kvd/kv"
)

type gatheredResponse chan *kv.Response

func (c gatheredResponse) Answer(a *kv.Response, _ *kv.Error) { c <- a }

// gatherOn submits a request across partitions to a loop that does not run. It responds to the first
// portions in the loop's place, where nil stands for an error, and leaves the others waiting.
func gatherOn(t *testing.T, q *kv.Request, responses ...*kv.Response) (_ *kv.Response, canceled int) {
	t.Helper()
	metrics := &requestMetrics{}
	metrics.register(prometheus.NewRegistry())
	box, done := newInbox(0, &budget{max: 100}, metrics), make(gatheredResponse, 2)
	if left := gatherAcross(loops{{inbox: box}}, metrics, []*kv.Submission{{Request: q, Caller: done}}); len(left) > 0 {
		t.Fatal("the request was not gathered")
	}
	var in inputs
	box.take(&in, nil)
	for i, a := range responses {
		if a == nil {
			metrics.answer(in.requests[i].Submission, nil, kv.Errorf(kv.NotLeader, "moved"))
		} else {
			metrics.answer(in.requests[i].Submission, a, nil)
		}
	}
	a := <-done
	for _, r := range in.requests[len(responses):] {
		metrics.answer(r.Submission, &kv.Response{Timestamp: 9}, nil)
	}
	if len(done) > 0 {
		t.Error("a late portion caused a second response")
	}
	var later inputs
	box.take(&later, nil)
	return a, len(later.cancels)
}

func TestOnlyCompleteResponsesProveEmptyPortions(t *testing.T) {
	q := &kv.Request{Partition: 1, Scan: &kv.Scan{Timestamp: 9, Across: make([]kv.Portion, 7)}}
	a, canceled := gatherOn(t, q,
		&kv.Response{Timestamp: 9},
		&kv.Response{Timestamp: 9, Rows: make([]kv.Row, 1)},
		&kv.Response{Timestamp: 9, Changes: make([]kv.Changed, 1)},
		&kv.Response{Timestamp: 9, Resume: kv.Key("k")},
		&kv.Response{Timestamp: 8}, // a feed that is complete only up to an earlier timestamp
		nil,
	)
	if want := []bool{false, true, true, true, true, true, true}; !slices.Equal(a.Found, want) || len(a.Rows) > 0 || canceled != 1 {
		t.Errorf("found %v with %d rows, and %d portions were canceled", a.Found, len(a.Rows), canceled)
	}
}

func TestReadAcrossPartitionsIsWholeOrEmpty(t *testing.T) {
	row := func(bytes int) *kv.Response {
		return &kv.Response{Timestamp: 9, Found: []bool{true}, Rows: []kv.Row{{Value: make([]byte, bytes)}}}
	}
	for name, c := range map[string]struct {
		second *kv.Response
		rows   int
	}{"whole": {row(1), 2}, "failed": {nil, 0}, "large": {row(memory.SmallBytesMax), 0}} {
		q := &kv.Request{Partition: 1, Read: &kv.Read{Timestamp: 9, Across: make([]kv.Portion, 2)}}
		if a, _ := gatherOn(t, q, row(1), c.second); len(a.Rows) != c.rows || len(a.Found) != c.rows {
			t.Errorf("%s: %d rows and %d results, want %d", name, len(a.Rows), len(a.Found), c.rows)
		}
	}
}
