package main

import (
	"bytes"
	"runtime/debug"
	"strings"
	"testing"

	"github.com/kvd-db/kvd/kv"
)

// TestCachesFollowTheMemoryLimit: what nobody has set fits under the limit, and nothing else changes.
func TestCachesFollowTheMemoryLimit(t *testing.T) {
	usual, err := layersOf(t, "", nil, "--data", "d")
	if err != nil {
		t.Fatal(err)
	}
	for _, limit := range []string{"160MiB", "400MiB", "1GiB", "1000000001", "64GiB"} {
		l, err := layersOf(t, "", nil, "--data", "d", "--memory-limit", limit)
		if err != nil {
			t.Fatal(err)
		}
		c, err := l.build()
		if err != nil {
			t.Fatal(err)
		}
		if need := ownBytes(c) + engineBytes(c); need > c.memoryLimit {
			t.Errorf("with a limit of %s a node takes %s", limit, kv.FormatBytes(need))
		}
		for _, s := range settings {
			was, is := usual.merged.String(s.key), l.merged.String(s.key)
			if _, follows := memoryShares[s.key]; s.key != memoryLimit && was != is && (!follows || limit == "64GiB" || l.source[s.key] != memoryLimit) {
				t.Errorf("with a limit of %s %s is %s, from %s; it was %s", limit, s.key, is, l.source[s.key], was)
			}
		}
	}
}

// TestMemoryLimitTooSmall: what somebody has set stays, and if it does not fit the node starts, says so, and does not
// spend its time looking for garbage.
func TestMemoryLimitTooSmall(t *testing.T) {
	l, err := layersOf(t, "cache-bytes = \"300MiB\"\n", nil, "--data", "d", "--memory-limit", "256MiB", "--memtable-bytes", "0")
	if err != nil {
		t.Fatal(err)
	}
	c, err := l.build()
	if err != nil {
		t.Fatal(err)
	}
	if s := c.host.Storage; s.CacheBytes != 300<<20 || s.MemTableBytes != 8<<20 {
		t.Errorf("the cache has %d bytes, a memtable %d", s.CacheBytes, s.MemTableBytes)
	}
	t.Setenv("GOGC", "")
	t.Setenv("GOMEMLIMIT", "")
	limit, percent := debug.SetMemoryLimit(-1), debug.SetGCPercent(100)
	defer debug.SetMemoryLimit(limit)
	defer debug.SetGCPercent(percent)
	var said bytes.Buffer
	tuneMemory(c, newLogger(c, &said))
	if !strings.Contains(said.String(), "memory-limit is less than the node needs") || !strings.Contains(said.String(), "cache-bytes=300MiB") {
		t.Errorf("the log says %q", said.String())
	}
	want := ownBytes(c) - programBytes
	if !engineOffHeap {
		want += engineBytes(c)
	}
	if got := debug.SetMemoryLimit(-1); got != want {
		t.Errorf("the collector's limit is %d, not %d", got, want)
	}
}
