package activity

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/kvd-db/kvd/kv"
)

func TestRatesCountRecentSuccesses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var trend Trend
		go trend.Run(t.Context(), func() int64 { return 0 })
		time.Sleep(time.Millisecond)
		// load sends ten writes a second, and checks the rates at its end.
		load := func(d time.Duration, failure *kv.Error, wantReads, wantWrites float64) {
			t.Helper()
			for range d / (100 * time.Millisecond) {
				trend.Answered(true, failure, time.Millisecond)
				time.Sleep(100 * time.Millisecond)
			}
			reads, writes := trend.Rates()
			if max(reads-wantReads, wantReads-reads, writes-wantWrites, wantWrites-writes) > 0.1 {
				t.Errorf("with the error %v: %v reads and %v writes a second", failure, reads, writes)
			}
		}
		load(Interval+time.Second, nil, 0, 10) // the last seconds span two intervals
		load(3*time.Second, &kv.Error{Kind: kv.Timeout}, 0, 0)
		load(3*time.Second, &kv.Error{Kind: kv.Expectation}, 10, 0)
	})
}

func TestOnlyTheTakenBranchWrites(t *testing.T) {
	q := &kv.Request{Revisioned: &kv.RevisionedRequest{Transaction: &kv.Transaction{
		Then: []kv.Operation{{Put: &kv.RevisionPut{}}}, Else: []kv.Operation{{Range: &kv.Range{}}},
	}}}
	for _, succeeded := range []bool{false, true} {
		if Writes(q, &kv.Response{Revisioned: &kv.RevisedAnswer{Succeeded: succeeded}}) != succeeded {
			t.Errorf("wrong if the comparisons hold: %t", succeeded)
		}
	}
	if Writes(&kv.Request{Revisioned: &kv.RevisionedRequest{Lease: &kv.LeaseRequest{List: true}}}, &kv.Response{}) {
		t.Error("a listing of leases counts as a write")
	}
}
