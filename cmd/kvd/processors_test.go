package main

import (
	"runtime"
	"testing"
	"time"

	"github.com/kvd-db/kvd/internal/pace"
)

func TestProcessorsFollowBulkWork(t *testing.T) {
	usual := runtime.GOMAXPROCS(0)
	if !needsSpareProcessors() {
		t.Skipf("GOMAXPROCS is %d, and is left alone on this machine", usual)
	}
	defer followBulkWork()()
	await := func(want int, work func()) {
		t.Helper()
		for end := time.Now().Add(time.Minute); runtime.GOMAXPROCS(0) != want; time.Sleep(time.Millisecond) {
			if work(); time.Now().After(end) {
				t.Fatalf("GOMAXPROCS is %d, want %d", runtime.GOMAXPROCS(0), want)
			}
		}
	}
	bulk := pace.Bulk(time.Sleep)
	await(bulkProcessors, func() { bulk.Transferred(4 << 20) })
	await(usual, func() {})
}
