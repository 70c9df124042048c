package pace

import (
	"fmt"
	"math"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
)

const ms = time.Millisecond

func TestPolicy(t *testing.T) {
	const now = kv.Instant(time.Hour)
	for _, c := range []struct {
		name         string
		cpus, spare  float64
		owed         time.Duration // by the class, before a slice of 3 ms
		sample       sample
		pause, slice time.Duration
		spareAfter   float64
	}{
		{"idle CPUs", 2, 0.9, 40 * ms, sample{class: Scan}, 0, sliceMin, 1},
		{"a late yield", 1, 0.5 / spareDown, 0, sample{class: Scan, yielded: ms}, 6 * ms, sliceMin, 0.5},
		{"a prompt yield", 1, 0.25, 0, sample{class: Scan}, 10 * ms, sliceMin, 0.3},
		{"the minimum share", 2, spareMin, 0, sample{class: Commit, yielded: ms}, 10 * ms, sliceMin, spareMin},
		{"more CPUs", 4, spareMin, 0, sample{class: Commit, yielded: ms}, 5 * ms, sliceMin, spareMin},
		{"behind other workers", 2, spareMin, 20 * ms, sample{class: Commit, yielded: ms}, 30 * ms, sliceMin, spareMin},
		{"the longest pause", 2, spareMin, 48 * ms, sample{class: Scan, yielded: ms}, pauseMax, sliceMin, spareMin},
		{"a short pause is deferred", 2, spareMin, -9 * ms, sample{class: Commit, yielded: ms}, 0, sliceMin, spareMin},
		{"limited credit", 2, spareMin, -time.Minute, sample{class: Flush, yielded: ms}, 16 * ms, sliceMin, spareMin},
		{"urgency", 2, spareMin, 40 * ms, sample{class: Compaction, yielded: ms, urgency: 0.5}, 6 * ms, sliceMin, spareMin},
		{"a flush within a quota", 0.5, 1, 0, sample{class: Flush, urgency: 0.1, deferrable: true}, 40 * ms, sliceMin, 1},
		{"urgency within a quota", 0.5, 1, 0, sample{class: Compaction, urgency: 0.5, deferrable: true}, 12 * ms, sliceMin, 1},
		{"a client's work within a quota", 0.5, spareMin, 0, sample{class: Commit, yielded: ms}, 20 * ms, sliceMin, spareMin},
		{"starved CPUs", 2, spareMin, -time.Minute, sample{class: Commit, yielded: 7 * ms}, 0, 3 * ms, spareMin},
		{"starved CPUs and a debt", 2, spareMin, 20 * ms, sample{class: Commit, yielded: 7 * ms}, 30 * ms, sliceMin, spareMin},
		{"a stalled process", 64, spareMin, -time.Minute, sample{class: Commit, yielded: time.Minute}, 0, sliceMax, spareMin},
	} {
		p := policy{cpus: c.cpus, spare: c.spare}
		p.accounts[c.sample.class].until = now.Add(c.owed)
		c.sample.now, c.sample.worked = now, 3*ms
		pause, slice := p.next(c.sample, &account{now})
		if pause.Round(time.Microsecond) != c.pause || slice.Round(time.Microsecond) != c.slice || math.Abs(p.spare-c.spareAfter) > 1e-9 {
			t.Errorf("%s: pause %v, slice %v and estimate %v, want %v, %v and %v", c.name, pause, slice, p.spare, c.pause, c.slice, c.spareAfter)
		}
	}
}

func TestSharesMatchTheSpecification(t *testing.T) {
	rules, err := os.ReadFile("../../../docs/design/memory.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range classes {
		if row := fmt.Sprintf("| `%s` | %.3g%% |", c.name, 100*c.share); !strings.Contains(string(rules), row) {
			t.Errorf("rule M7 lacks the row %s", row)
		}
	}
	if sum := classes[Snapshot].share + classes[Flush].share + classes[Compaction].share; sum > 1.0/3 {
		t.Errorf("background work has the share %v, which leaves less than two thirds for requests", sum)
	}
}
