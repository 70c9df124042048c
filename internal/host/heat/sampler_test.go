package heat

import (
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// start is the beginning of an interval at both resolutions.
const start = int64(1000 * time.Hour)

func after(d time.Duration) int64 { return start + int64(d) }

func get(key string) *kv.Request { return &kv.Request{Read: &kv.Read{Keys: []kv.Key{kv.Key(key)}}} }

func TestEachKindOfRequest(t *testing.T) {
	a, b := kv.Key("a"), kv.Key("b")
	revise := func(then ...kv.Operation) kv.Request {
		return kv.Request{Revisioned: &kv.RevisionedRequest{Transaction: &kv.Transaction{Then: then}}}
	}
	readA, putB := kv.Operation{Range: &kv.Range{Keys: kv.Keys{Key: a}}}, kv.Operation{Put: &kv.RevisionPut{Key: b}}
	for name, c := range map[string]struct {
		request kv.Request
		want    string
	}{
		"get":           {kv.Request{Read: &kv.Read{Keys: []kv.Key{a, b}}}, "read a b"},
		"get of no key": {kv.Request{Read: &kv.Read{}}, ""},
		"scan":          {kv.Request{Scan: &kv.Scan{Span: kv.Span{Start: a, End: b}}}, "read a"},
		"watch":         {kv.Request{Scan: &kv.Scan{Feed: &kv.Feed{}}}, ""},
		"transaction":   {kv.Request{Commit: &kv.Commit{Writes: []kv.Write{{Key: a}}, Parts: []kv.Part{{}, {Writes: []kv.Write{{Key: b}}}}}}, "write a b"},
		"validation":    {kv.Request{Commit: &kv.Commit{}}, ""},
		"range":         {kv.Request{Revisioned: &kv.RevisionedRequest{Range: readA.Range}}, "read a"},
		"revise":        {revise(readA, putB), "write b"},
		"nested":        {revise(kv.Operation{Transaction: &kv.Transaction{Else: []kv.Operation{putB}}}), "write b"},
		"only ranges":   {revise(readA), "read a"},
		"no operation":  {revise(), ""},
	} {
		var s Sampler
		for range KeysMax {
			s.Add(start, &c.request)
		}
		got := ""
		for _, sample := range s.Samples(start, Fine, KeysMax) {
			slices.Sort(sample.Keys)
			got += map[bool]string{false: "read ", true: "write "}[sample.Write] + strings.Join(slices.Compact(sample.Keys), " ")
		}
		if got != c.want {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}

func TestCountsAllAndKeepsAFairFew(t *testing.T) {
	var s Sampler
	for _, key := range []string{"early", strings.Repeat("late", 100)} {
		var group sync.WaitGroup
		for range 4 {
			group.Go(func() {
				for range 5000 {
					s.Add(start, get(key))
				}
			})
		}
		group.Wait()
	}
	sample := s.Samples(after(10*time.Second), Fine, 1<<20)[0]
	if sample.PerSecond != 8000 || len(sample.Keys) != KeysMax {
		t.Errorf("%v a second with %d keys", sample.PerSecond, len(sample.Keys))
	}
	counts := map[int]int{} // by length
	for _, key := range sample.Keys {
		counts[len(key)]++
	}
	if min(counts[len("early")], counts[KeyBytesMax]) < KeysMax/4 { // eight standard deviations
		t.Errorf("keys by length: %v", counts)
	}
	if unfinished := s.Samples(after(10*time.Second), Coarse, 3)[0]; unfinished.PerSecond != 4000 || len(unfinished.Keys) != 3 {
		t.Errorf("after ten seconds of a minute: %+v", unfinished)
	}
}

func TestOldIntervalsGo(t *testing.T) {
	var s Sampler
	s.Add(start, get("replaced"))
	s.Add(after(5*time.Second), get("old"))
	s.Add(after(5*time.Minute), get("new"))
	for r, want := range map[Resolution][]string{Fine: {"new"}, Coarse: {"new", "old", "replaced"}} {
		keys := map[string]bool{}
		for _, sample := range s.Samples(after(6*time.Minute), r, KeysMax) {
			for _, key := range sample.Keys {
				keys[key] = true
			}
		}
		if got := slices.Sorted(maps.Keys(keys)); !slices.Equal(got, want) {
			t.Errorf("intervals of %v: %v, want %v", r.Interval(), got, want)
		}
	}
}

// BenchmarkAdd is the cost at 50,000 requests a second.
func BenchmarkAdd(b *testing.B) {
	var s Sampler
	q := get("users/0000012345")
	for now := start; b.Loop(); now += int64(20 * time.Microsecond) {
		s.Add(now, q)
	}
}
