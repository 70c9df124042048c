package main

import (
	"strings"
	"testing"
)

func TestCompareIdle(t *testing.T) {
	if got := compareIdle([]float64{9, 3, 4}, []float64{1, 2, 4}); !strings.HasSuffix(got, ": 1.50\n") {
		t.Errorf("%q, want the median ratio 1.50", got)
	}
	if got := compareIdle([]float64{1}, nil); got != "" {
		t.Errorf("%q without etcd", got)
	}
}

func TestParseHeap(t *testing.T) {
	got, err := parseHeap("heap profile: 1: 2\n# Alloc = 5\n# HeapAlloc = 4096\n# HeapSys = 8192\n")
	if err != nil || got != 4096 {
		t.Errorf("%d, %v; want 4096", got, err)
	}
	for _, bad := range []string{"", "# HeapAlloc = \n", "# HeapAlloc = x\n"} {
		if got, err := parseHeap(bad); err == nil {
			t.Errorf("%q gives %d, want an error", bad, got)
		}
	}
}
