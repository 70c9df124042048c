package main

import (
	"runtime"
	"testing"
	"time"

	"github.com/kvd-db/kvd/internal/pace"
)

func TestProcessorsFollowBulkWork(t *testing.T) {
	currentSlice := func() time.Duration {
		slice, _ := threadSlice()
		return slice
	}
	usual, usualSlice := runtime.GOMAXPROCS(0), currentSlice()
	if !needsSpareProcessors() {
		t.Skipf("GOMAXPROCS is %d, and is left alone on this machine", usual)
	}
	defer followBulkWork()()
	await := func(want int, slice time.Duration, work func()) {
		t.Helper()
		for end := time.Now().Add(time.Minute); runtime.GOMAXPROCS(0) != want || currentSlice() != slice; time.Sleep(time.Millisecond) {
			if work(); time.Now().After(end) {
				t.Fatalf("GOMAXPROCS is %d and the time slice %v, want %d and %v", runtime.GOMAXPROCS(0), currentSlice(), want, slice)
			}
		}
	}
	bulk := pace.Bulk(time.Sleep)
	await(bulkProcessors, min(bulkSlice, usualSlice), func() { bulk.Transferred(4 << 20) })
	await(usual, usualSlice, func() {})
}
