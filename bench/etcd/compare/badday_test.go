package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
)

func atSecond(s float64) time.Time { return time.Unix(0, int64(s*1e9)) }

func between(from, to float64) span { return span{atSecond(from), atSecond(to)} }

func TestObserveFindsRepeatedAndLostWrites(t *testing.T) {
	timeout := errors.New("timeout")
	for _, c := range []struct {
		name                string
		requests            []request
		applied             int
		twice, lost, failed int
	}{
		{name: "acknowledged", requests: []request{{}}, applied: 1},
		{name: "applied twice", requests: []request{{}}, applied: 2, twice: 1},
		{name: "found its own key", requests: []request{{wrong: true}}, applied: 1, twice: 1},
		{name: "gone", requests: []request{{}}, lost: 1},
		{name: "missed by two reads", requests: []request{{}, {read: true, wrong: true}, {read: true, wrong: true}}, applied: 1, lost: 1},
		{name: "failed and not applied", requests: []request{{err: timeout}}, failed: 1},
		{name: "failed and applied", requests: []request{{err: timeout}}, applied: 1, failed: 1},
		{name: "failed and applied twice", requests: []request{{err: timeout}}, applied: 2, twice: 1, failed: 1},
	} {
		o := observe(c.requests, map[int]int{0: c.applied}, span{}, nil)
		if o.twice != c.twice || o.lost != c.lost || o.failedWrites != c.failed || o.writes != 1 {
			t.Errorf("%s: %v", c.name, o.cells())
		}
	}
}

func TestObserveGroupsErrors(t *testing.T) {
	o := observe([]request{
		{err: errors.New("node 2 at 127.0.0.1:2001 | silent for 1.5s")},
		{err: errors.New("node 13 at 127.0.0.1:31 | silent for 300ms")},
		{read: true, err: errors.New("no leader")},
		{read: true},
	}, nil, span{}, nil)
	want := map[string]int{"write: node N at N / silent for N": 2, "read: no leader": 1}
	if !maps.Equal(o.errors, want) || o.reads != 2 || o.failedReads != 1 {
		t.Errorf("%d of %d reads failed, with the errors %v", o.failedReads, o.reads, o.errors)
	}
}

func TestObserveLatencies(t *testing.T) {
	o := observe([]request{
		{span: between(0, 2)}, // warm-up
		{span: between(3, 3.25)},
		{span: between(14, 18)}, // begins within the time allowed for recovery
		{span: between(16, 16.125)},
		{span: between(17, 17.5), err: errors.New("timeout")},
		{span: between(17, 27), read: true},
	}, nil, between(1, 10), []span{between(10, 20)})
	if o.p99Before != 250 || o.p99After != 500 || o.slowest != 4 {
		t.Errorf("p99 %v ms before and %v ms after, the slowest write %v s", o.p99Before, o.p99After, o.slowest)
	}
}

func TestProgressDuring(t *testing.T) {
	var acks []time.Time
	for _, s := range []float64{1, 12, 13, 14, 21, 22, 40} {
		acks = append(acks, atSecond(s))
	}
	// The gaps are at the start of the first fault, at the end of the second, and throughout the
	// third.
	gaps, rate := progressDuring([]span{between(10, 15), between(20, 29), between(30, 36)}, acks)
	if !slices.Equal(gaps, []float64{2, 6, 7}) || rate != 0.25 {
		t.Errorf("gaps %v at %v writes a second", gaps, rate)
	}
}

func TestChangesPerMinute(t *testing.T) {
	before, after := map[kv.PartitionID]uint64{1: 9, 2: 2, 3: 2}, map[kv.PartitionID]uint64{1: 10, 2: 5, 4: 20}
	if got := changesPerMinute(before, after, 30*time.Second); got != 6 {
		t.Errorf("%v changes a minute, want 6", got)
	}
}

func situationNamed(t *testing.T, name string) *situation {
	t.Helper()
	chosen, err := chooseSituations([]string{name})
	if err != nil {
		t.Fatal(err)
	}
	return chosen[0]
}

// goodDay returns an observation without failures.
func goodDay(s *situation, side, client string) observation {
	return observation{
		row: row{s, side, client}, writes: 100, reads: 10, changes: 2, throughput: 50,
		gaps: []float64{0.5, 1}, p99Before: 5, p99After: 10, resumed: []float64{1, 2, 3},
	}
}

func TestObservationCheck(t *testing.T) {
	for i, c := range []struct {
		name   string
		change func(o *observation)
		fails  bool
	}{
		{"tenth-2", func(o *observation) { o.failedReads, o.changes = 1, 9 }, false},
		{"tenth-2", func(o *observation) { o.failedWrites = 1 }, true},
		{"tenth-2", func(o *observation) { o.side, o.failedWrites = "etcd", 1 }, false},
		{"tenth-2", func(o *observation) { o.writes = 0 }, true},
		{"freeze", func(o *observation) { o.twice = 1 }, true},
		{"kill", func(o *observation) { o.lost = 1 }, true},
		{"rolling", func(o *observation) { o.failedReads = 1 }, true},
		{"restart", func(o *observation) { o.resumed = []float64{1, 2, math.Inf(1)} }, true},
		{"restart", func(o *observation) { o.side, o.failure = "etcd", errors.New("no start") }, true},
	} {
		o := goodDay(situationNamed(t, c.name), "kvd", clientKvd)
		c.change(&o)
		if err := o.check(); (err != nil) != c.fails {
			t.Errorf("case %d, %s: %v", i, c.name, err)
		}
	}
}

func TestBadDaySummary(t *testing.T) {
	s := situationNamed(t, "kill")
	all := []observation{goodDay(s, "etcd", clientEtcd), goodDay(s, "kvd", clientEtcd), goodDay(s, "kvd", clientKvd)}
	all[0].failedWrites, all[1].lost, all[2].failure = 7, 2, errors.New("no start")
	want := []string{"The leader is killed", "0/100 FAILED; FAILED", "7/100", "2 FAILED; FAILED", "0", "Longest gap, s", "1 FAILED; FAILED", "1"}
	if got := badDaySummary(all).rows; len(got) != 1 || !slices.Equal(got[0], want) {
		t.Errorf("%q, want %q", got, want)
	}
}

// One bad round among good ones decides the result.
func TestBadDayTables(t *testing.T) {
	good := goodDay(situationNamed(t, "busy"), "kvd", clientEtcd)
	bad := good
	bad.failedWrites, bad.changes, bad.throughput, bad.errors = 3, 7, 1, map[string]int{"write: timeout": 3}
	text := badDayTables([]observation{good, bad, good})
	for _, want := range []string{
		"| kvd | etcd's | 3 of 300 | 0 of 30 | 0, 0 | 7 | 50 | 1 (median of 6: 0.750) |",
		"| FAILED: 3 writes failed |",
		"| busy, kvd through etcd's client | 3 | write: timeout |",
	} {
		if strings.Count(text, want) != 1 {
			t.Errorf("%q is not once in:\n%s", want, text)
		}
	}
}

func TestPlanBadDay(t *testing.T) {
	for args, want := range map[string]string{
		"-rows kill":               "[kill/etcd/[etcd]] [kill/kvd/[etcd kvd]]",
		"-rows busy -parallel":     "[busy/etcd/[etcd]] [busy/kvd/[etcd kvd]]",
		"-rows restart -sides kvd": "[restart/kvd/[etcd]] [restart/kvd/[kvd]]",
		"-rows rolling,kill,tenth-2 -parallel -clients kvd -baseline old": "[tenth-2/kvd/[kvd]] [kill/kvd/[kvd] kill/baseline/[kvd] rolling/kvd/[kvd]]",
		"-rows nothing":            "",
		"-sides etcd -clients kvd": "",
	} {
		s, err := parse(strings.Fields("-bad-day -sides etcd,kvd " + args))
		if err != nil {
			t.Fatal(err)
		}
		batches, err := planBadDay(s)
		var got []string
		for _, batch := range batches {
			var runs []string
			for _, r := range batch {
				runs = append(runs, fmt.Sprintf("%s/%s/%v", r.situation.name, r.side, r.clients))
			}
			got = append(got, fmt.Sprint(runs))
		}
		if strings.Join(got, " ") != want || (err != nil) != (want == "") {
			t.Errorf("%s: %v, %v; want %s", args, got, err, want)
		}
	}
}

func TestFailoverIsTheKillRow(t *testing.T) {
	for args, rounds := range map[string]int{"": 1, "-rounds 2": 2, "-delay 0.5ms": 1, "-baseline old": 1} {
		s, err := parse(strings.Fields("-failover 20 -partitions 7 " + args))
		if err != nil || !s.badDay || s.paired() || !slices.Equal(s.rows, []string{"kill"}) || s.stops != 20 || s.rounds != rounds {
			t.Errorf("%q: %+v, %v", args, s, err)
		}
	}
}

func TestBadDayWithoutStrace(t *testing.T) {
	t.Setenv("PATH", t.TempDir())
	s, err := parse([]string{"-bad-day", "-rows", "leader-hung"})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := runBadDay(t.Context(), s, "", io.Discard); err == nil || !strings.Contains(err.Error(), "install strace") {
		t.Errorf("the error is %v", err)
	}
}

// forgetfulClient acknowledges every write and keeps none.
type forgetfulClient struct{ loadClient }

func (forgetfulClient) write(context.Context, int) (bool, error) { return false, nil }

func (forgetfulClient) read(context.Context, int) (int, error) { return 0, nil }

func TestLoadReadsItsNewestWrite(t *testing.T) {
	l := newTraffic("test", forgetfulClient{})
	l.read(t.Context())
	l.write(t.Context(), nil)
	l.read(t.Context())
	if first, last := l.done[0], l.done[2]; first.wrong || !last.wrong || last.number != 1 {
		t.Errorf("the requests are %+v", l.done)
	}
}

func TestServedSince(t *testing.T) {
	l := newTraffic("test", forgetfulClient{})
	fault := time.Now()
	old, _ := l.begin(false)
	fresh, _ := l.begin(false)
	old.from, fresh.from = fault.Add(-time.Second), fault.Add(time.Second)
	l.end(fresh, false, nil)
	if l.servedSince(fault) {
		t.Error("served while a request from before the fault is in flight")
	}
	l.end(old, false, nil)
	if !l.servedSince(fault) || l.servedSince(fault.Add(2*time.Second)) {
		t.Error("only a write that began after the fault counts")
	}
}

// Both forms of write reveal on a real etcd that they were applied twice.
func TestEtcdLoadClientRevealsRepeats(t *testing.T) {
	if testing.Short() {
		t.Skip("it starts etcd")
	}
	c := etcdLoadClient{startMember(t)}
	for i, n := range []int{1, 2, 3, 4, 3, 4} {
		if repeated, err := c.write(t.Context(), n); err != nil || repeated != (i == 5) {
			t.Errorf("write %d of key %d: repeated %t, %v", i, n, repeated, err)
		}
	}
	if got, err := c.readAll(t.Context()); err != nil || !maps.Equal(got, map[int]int{1: 1, 2: 1, 3: 2, 4: 1}) {
		t.Errorf("applied %v, %v", got, err)
	}
	for n, want := range map[int]int{3: 2, 5: 0} {
		if got, err := c.read(t.Context(), n); err != nil || got != want {
			t.Errorf("write %d was applied %d times, %v; want %d", n, got, err, want)
		}
	}
}
