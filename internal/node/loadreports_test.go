package node

import (
	"maps"
	"testing"
	"time"

	"github.com/kvd-db/kvd/internal/core"
	"github.com/kvd-db/kvd/kv"
)

// loads reports the nodes' CPU utilization. It returns the newest load
// report of the partition's leader.
func (f *followed) loads() **core.LoadReport {
	newest := new(*core.LoadReport)
	for _, n := range f.nodes {
		n.InUse(f.now, 300)
	}
	f.lose = func(m *Message) bool {
		if m.LoadReport != nil && len(m.LoadReport.Partitions) > 0 {
			*newest = m.LoadReport
		}
		return false
	}
	return newest
}

// TestLoadReports checks that the core learns a partition's request rate, and that the reports omit
// the partition once it is idle.
func TestLoadReports(t *testing.T) {
	f := newFollowed(t)
	newest := f.loads()
	for range 300 {
		f.put("v")
		f.run(10 * time.Millisecond)
	}
	r := *newest
	if r == nil || r.CPU != 300 || r.OracleLatency == 0 || len(r.Partitions) != 1 {
		t.Fatalf("the load of 3 s is reported as %+v", r)
	}
	if x := r.Partitions[0]; x.Partition != f.p || x.Requests < 20 || x.Requests > 100 || x.TimestampRequests != x.Requests {
		t.Errorf("a put in at least 10 ms is reported as %+v", x)
	}
	f.run(15 * time.Second)
	*newest = nil
	f.run(5 * time.Second)
	if *newest != nil {
		t.Errorf("after 15 s without requests this is reported: %+v", *newest)
	}
}

// TestWritersAreCounted checks each locality's share of all writes, which include those of clients
// that report no locality.
func TestWritersAreCounted(t *testing.T) {
	for name, x := range map[string]struct {
		writes map[string]int // in a second
		shares map[string]int
	}{
		"one place":                       {map[string]int{"region=a,zone=1": 10}, map[string]int{"region=a,zone=1": 1000}},
		"three places":                    {map[string]int{"region=a": 10, "region=b,zone=1": 6, "region=b,zone=2": 4}, map[string]int{"region=a": 500, "region=b,zone=1": 300, "region=b,zone=2": 200}},
		"some do not say where they are":  {map[string]int{"region=a": 10, "": 30}, map[string]int{"region=a": 250}},
		"nobody says where it is":         {map[string]int{"": 5}, map[string]int{}},
		"nobody writes, and nobody reads": {nil, map[string]int{}},
	} {
		t.Run(name, func(t *testing.T) {
			var d demand
			for l, n := range x.writes {
				for range n {
					d.request(&kv.Request{Locality: l, Commit: &kv.Commit{Writes: make([]kv.Write, 1)}})
					d.request(&kv.Request{Locality: "region=reader", Read: &kv.Read{}})
				}
			}
			d.measure(kv.Instant(time.Second))
			got := map[string]int{}
			for _, w := range d.writers.shares(d.writes) {
				got[w.Locality] = w.Share
			}
			if !maps.Equal(got, x.shares) {
				t.Errorf("writes come from %v, want %v", got, x.shares)
			}
		})
	}
	var d demand
	for i := range 100 {
		d.request(&kv.Request{Locality: string(rune('a' + i)), Commit: &kv.Commit{Writes: make([]kv.Write, 1)}})
	}
	if n := len(d.writers); n > writersMax {
		t.Errorf("%d localities are counted, %d at most are wanted", n, writersMax)
	}
	for range 30 {
		d.measure(kv.Instant(time.Second))
	}
	if n := len(d.writers); n > 0 {
		t.Errorf("after 30 s without writes %d localities are counted", n)
	}
}

// TestPartsAreCountedOnce checks that a participant counts a transaction as one timestamp request,
// whichever messages it receives for it.
func TestPartsAreCountedOnce(t *testing.T) {
	for name, x := range map[string]struct {
		asked    []*kv.Request
		requests int64
	}{
		"prepared":    {[]*kv.Request{{Prepare: &kv.Prepare{}}, {Resolve: &kv.Resolve{}}}, 2},
		"in parallel": {[]*kv.Request{{Prepare: &kv.Prepare{InMemory: true}}, {Stage: &kv.Stage{}}}, 2},
	} {
		var d demand
		for _, q := range x.asked {
			d.request(q)
		}
		if d.requests.count != x.requests || d.timestamps.count != 1 {
			t.Errorf("%s: %d requests and %d timestamp requests are counted, want %d and 1", name, d.requests.count, d.timestamps.count, x.requests)
		}
	}
}

// TestManualMoveIsReported checks that the core is notified of an administrator's leader move, even
// if the leader is already on that node, and before the host has first measured the CPU utilization.
func TestManualMoveIsReported(t *testing.T) {
	f := newFollowed(t)
	told := 0
	f.lose = func(m *Message) bool {
		if m.LeaderMoved != nil && m.LeaderMoved.Partition == f.p {
			told++
		}
		return false
	}
	for want, to := range []int{f.leader, f.other} {
		f.tell(f.leader, &kv.AdminRequest{MoveLeader: &kv.MoveLeader{Partition: f.p, To: kv.NodeID(to + 1)}})
		f.run(50 * time.Millisecond)
		if told != want+1 {
			t.Errorf("the core was notified %d times, want %d", told, want+1)
		}
	}
}

func TestLoadReportsHaveTheCapacity(t *testing.T) {
	f := newFollowed(t)
	newest := f.loads()
	for _, n := range f.nodes {
		n.Capacity(f.now, 1500)
	}
	for range 100 {
		f.put("v")
		f.run(10 * time.Millisecond)
	}
	d := kv.NewDecoder("load report", appendLoadReport(nil, *newest))
	if got := decodeLoadReport(d).Capacity; got != 1500 || d.Finish() != nil {
		t.Errorf("the capacity is %d, want 1500: %v", got, d.Finish())
	}
}
