package daemon

import (
	"bytes"
	"math"
	"runtime/debug"
	"strings"
	"testing"

	"github.com/kvd-db/kvd/kv"
)

// configOn returns the configuration of a node on a machine with the given memory.
func configOn(t *testing.T, machine int64, args ...string) *config {
	t.Helper()
	l, err := layersOf(t, "", nil, append([]string{"--data", "d", "--insecure"}, args...)...)
	if err == nil {
		l.deriveSizesOn(machine, math.MaxInt64)
	}
	if err != nil {
		t.Fatal(err)
	}
	c, err := l.build()
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// The caches and the budget fit under each limit, and a higher limit makes none of them smaller.
func TestCachesFollowTheMemoryLimit(t *testing.T) {
	var last *config
	for _, limit := range []string{"160MiB", "256MiB", "400MiB", "1000000001", "1GiB", "2GiB", "8GiB", "64GiB", "256GiB"} {
		c := configOn(t, 1<<40, "--memory-limit", limit)
		need := ownBytes(c) + engineBytes(c)
		if last != nil { // under the lowest limit, the budget's minimum of one value does not fit
			need += budgetBytes(c)
		}
		if need > c.memoryLimit {
			t.Errorf("with a limit of %s a node takes %s", limit, kv.FormatBytes(need))
		}
		if last != nil && (c.host.Storage.CacheBytes <= last.host.Storage.CacheBytes || budgetBytes(c) < budgetBytes(last)) {
			t.Errorf("a limit of %s leaves a budget of %d, and %+v", limit, budgetBytes(c), c.host.Storage)
		}
		last = c
	}
}

func TestCachesFollowTheMachine(t *testing.T) {
	const machine = 32 << 30
	for args, want := range map[string]int64{
		"--listen 192.0.2.1:7411":                     4032 << 20,
		"--listen localhost:7411":                     960 << 20,
		"--listen [::1]:7411 --cache-bytes 0MiB":      960 << 20,
		"--listen 192.0.2.1:7411 --cache-bytes 10MiB": 10 << 20,
		"--memory-limit 8GiB":                         1984 << 20,
		"--memory-limit 1TiB":                         8128 << 20,
	} {
		if got := configOn(t, machine, strings.Fields("--memory-limit 0 "+args)...).host.Storage.CacheBytes; got != want {
			t.Errorf("%s: the cache has %s, want %s", args, kv.FormatBytes(got), kv.FormatBytes(want))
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

func TestCachesFitUnderGOMEMLIMIT(t *testing.T) {
	for _, limit := range []string{"0", "8GiB"} {
		for _, heap := range []int64{1 << 20, 400 << 20, 1 << 30, 1 << 40} {
			l, err := layersOf(t, "", nil, "--data", "d", "--memory-limit", limit)
			if err != nil {
				t.Fatal(err)
			}
			l.deriveSizesOn(64<<30, heap)
			c, err := l.build()
			if err != nil {
				t.Fatal(err)
			}
			without := configOn(t, 64<<30, "--memory-limit", limit)
			if collectorLimit(c, 0) > max(heap*3/4, heapPlanMin) || engineBytes(c) > engineBytes(without) || budgetBytes(c) < budgetBytes(without) {
				t.Errorf("a limit of %s and GOMEMLIMIT=%d give a budget of %d, and %+v", limit, heap, budgetBytes(c), c.host.Storage)
			}
		}
	}
}

func TestCachesAboveGOMEMLIMITAreReported(t *testing.T) {
	defer func(n int64) { heapLimit = n }(heapLimit)
	heapLimit = 200 << 20
	t.Setenv("GOGC", "100")
	t.Setenv("GOMEMLIMIT", "200MiB")
	c := configOn(t, 64<<30, "--cache-bytes", "4GiB")
	var said bytes.Buffer
	tuneMemory(c, newLogger(c, &said))
	if !strings.Contains(said.String(), "GOMEMLIMIT is less than the node needs") {
		t.Errorf("the log says %q", said.String())
	}
}

func TestParentsLimitGivesNoMoreThanTheMachine(t *testing.T) {
	const machine = 64 << 30
	l, err := layersOf(t, "", nil, "--data", "d", "--insecure", "--listen", "192.0.2.1:7411")
	if err != nil {
		t.Fatal(err)
	}
	l.load(map[string]string{memoryLimit: "62GiB"}, fromParent)
	l.deriveSizesOn(machine, math.MaxInt64)
	c, err := l.build()
	if err != nil {
		t.Fatal(err)
	}
	if c.host.Storage.CacheBytes > machine/8 || budgetBytes(c) > machine/2 {
		t.Errorf("the budget is %d, with %+v", budgetBytes(c), c.host.Storage)
	}
}

func TestResizedGroupIsFollowed(t *testing.T) {
	t.Setenv("GOMEMLIMIT", "")
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(-1))
	c := configOn(t, 64<<30, "--memory-limit", "4GiB")
	var said bytes.Buffer
	g := &groupLimit{config: c, log: newLogger(c, &said)}
	g.current.Store(c.memoryLimit)
	for _, step := range []struct {
		limit, collector int64
		problems         int
	}{
		{3 << 30, collectorLimit(c, 3<<30), 1},
		{1 << 20, collectorLimit(c, 0), 1},
		{8 << 30, collectorLimit(c, 8<<30), 0},
		{0, math.MaxInt64, 0},
	} {
		g.observe(step.limit)
		g.observe(step.limit)
		if got := debug.SetMemoryLimit(-1); got != step.collector || len(g.problems()) != step.problems {
			t.Errorf("%+v: the collector's limit is %d, with the problems %v", step, got, g.problems())
		}
	}
	if n := strings.Count(said.String(), "memory limit changed"); n != 4 {
		t.Errorf("four changes were logged as %q", said.String())
	}
}
