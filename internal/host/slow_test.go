package host

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/kvd-db/kvd/kv"
)

// TestSlowLogIsBounded in what it keeps and in what it logs, and logs no key.
func TestSlowLogIsBounded(t *testing.T) {
	var log strings.Builder
	l := &newMetrics().requests.slow
	l.open(time.Millisecond, hclog.New(&hclog.LoggerOptions{Output: &log}))
	const requests = 1000
	start := time.Now()
	for i := range requests {
		s := slowRequest(get(kv.PartitionID(i), bytes.Repeat([]byte("secret"), 100)), time.Second, nil, 0)
		s.UnixNanos = start.Add(time.Duration(i) * 2 * slowLineEvery / requests).UnixNano()
		l.add(s)
	}
	all := l.all()
	if last := all[len(all)-1]; len(all) != kv.SlowRequestsMax || last.Partition != requests-1 || len(last.Key) != slowKeyBytesMax {
		t.Errorf("%d are kept, the last is %+v", len(all), last)
	}
	if text := log.String(); strings.Count(text, "\n") != 2 || !strings.Contains(text, "not_logged=499") || strings.Contains(text, "secret") {
		t.Errorf("the log is:\n%s", text)
	}
}

// TestTimingIsForWhoAsks, and for the slow log; a watch is never slow.
func TestTimingIsForWhoAsks(t *testing.T) {
	m := &newMetrics().requests
	m.slow.open(time.Second, hclog.NewNullLogger())
	timing := &kv.Timing{Spent: kv.Spent{Draw: 7}}
	shared := &kv.Error{Kind: kv.Conflict, Timing: timing}
	for _, q := range []*kv.Request{{Read: &kv.Read{}}, {Read: &kv.Read{}, Trace: true}, {Scan: &kv.Scan{Feed: &kv.Feed{}}}} {
		var a countingCaller
		s, resp := &kv.Submission{Request: q, Caller: &a, Arrived: stopwatch().Add(-time.Minute)}, &kv.Response{Timing: timing}
		m.answer(s, resp, nil)
		m.answer(s, nil, shared)
		if (resp.Timing != nil) != q.Trace || (a.err.Load().Timing != nil) != q.Trace {
			t.Errorf("%+v was told %v and %v", q, resp.Timing, a.err.Load().Timing)
		}
	}
	if all := m.slow.all(); len(all) != 4 || all[0].Draw != 7 || all[1].Error != kv.Conflict {
		t.Errorf("slow are %+v", all)
	}
}
