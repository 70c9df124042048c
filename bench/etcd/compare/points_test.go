package main

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"math"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/kvd-db/kvd/internal/load"
	"github.com/kvd-db/kvd/internal/load/ycsb"
	"github.com/kvd-db/kvd/kv"
)

// Every point is valid: its workloads and keyspaces exist, its comparisons refer to existing
// contenders, and their texts state the placement of the leaders.
func TestPoints(t *testing.T) {
	for _, p := range points {
		if p.trial == nil && (!slices.Contains(load.Workloads(), p.workload) || p.workers < 1) || len(p.comparisons) == 0 {
			t.Errorf("%s: workload %q with %d workers and %d comparisons", p.name, p.workload, p.workers, len(p.comparisons))
		}
		for _, c := range p.contenders {
			if c.side == "kvd" {
				if c.variant.asEtcd() != (c.connections > 0) {
					t.Errorf("%s, %s: variant %q with %d etcd connections", p.name, c.label, c.variant, c.connections)
				}
				if _, err := schemeOf(c.space, 1000); err != nil {
					t.Errorf("%s, %s: %v", p.name, c.label, err)
				}
			}
		}
		for _, c := range p.contenders {
			if p.trial != nil {
				continue
			}
			o := load.Options{Workload: cmp.Or(c.workload, p.workload), Workers: p.workers, Tx: p.txOptions(c)}.WithDefaults()
			if err := o.Validate(); err != nil {
				t.Errorf("%s, %s: %v", p.name, c.label, err)
			}
		}
		for _, v := range p.comparisons {
			if v.of == v.to || v.of >= len(p.contenders) || v.to >= len(p.contenders) ||
				strings.HasSuffix(v.text, ", spread") != (p.contenders[v.of].variant == variantSpread) {
				t.Errorf("%s: comparison %+v", p.name, v)
			}
		}
	}
}

func TestChoose(t *testing.T) {
	both := []string{"etcd", "kvd"}
	speed, err := choose("", both)
	if err != nil || len(speed) != len(speedPoints) || speed[0].name != "put64" {
		t.Errorf("%d points, %v; want the %d of speed", len(speed), err, len(speedPoints))
	}
	second, err := choose("transactions", both)
	if err != nil || len(second) != 15 || second[0].name != "tx2one" || second[14].name != "ycsb-f" {
		t.Errorf("%v, %v; want the fifteen points of transactions", second, err)
	}
	cloud, err := choose("cloud", both)
	if err != nil || len(cloud) != len(cloudPoints) || cloud[0].name != "cloudput1" {
		t.Errorf("%v, %v; want the points of cloud", cloud, err)
	}
	etcd, err := choose("etcd", both)
	if err != nil || len(etcd) != 13 || etcd[0].name != "etcd-put64" || etcd[1].name != "etcd-put256" {
		t.Errorf("%v, %v; want the thirteen points of etcd", etcd, err)
	}
	if all, err := choose("transactions,speed,cloud,etcd,scans,large,costs", both); err != nil || len(all) != len(points) {
		t.Errorf("%d points, %v; want all %d", len(all), err, len(points))
	}
	if mixed, err := choose("transactions,put64", both); err != nil || len(mixed) != 16 || mixed[0].name != "put64" {
		t.Errorf("%v, %v; want a point and a group", mixed, err)
	}
	two, err := choose("scan100,put1", both)
	if err != nil || len(two) != 2 || two[0].name != "put1" || two[1].name != "scan100" {
		t.Errorf("%v, %v; want put1 and scan100 in the order of the table", two, err)
	}
	if _, err := choose("put64,put65", both); err == nil || !strings.Contains(err.Error(), "put65") {
		t.Errorf("%v; want an error that names put65", err)
	}
}

// Without etcd the points that compare kvd with itself keep their comparisons, with the indexes
// of the contenders that are left.
func TestOnly(t *testing.T) {
	left, err := choose("put64,put1scan", []string{"kvd"})
	if err != nil || len(left) != 2 {
		t.Fatalf("%v, %v", left, err)
	}
	if len(left[0].contenders) != 1 || len(left[0].comparisons) != 0 {
		t.Errorf("put64 without etcd: %+v", left[0])
	}
	if v := left[1].comparisons; len(left[1].contenders) != 2 || len(v) != 1 || v[0].of != 1 || v[0].to != 0 {
		t.Errorf("put1scan without etcd: %+v", left[1])
	}
	if points[4].comparisons[0].of != 3 {
		t.Error("the table itself was changed")
	}
	if left, err = choose("partitions", []string{"etcd"}); err != nil || len(left) != 0 {
		t.Errorf("partitions without kvd: %v, %v", left, err)
	}
}

func TestOldNames(t *testing.T) {
	for _, list := range []string{
		"door",
		"doorput64,doorput256,doorget64,doorupdate64,doorwatched64,doorput1,doorscan100,doorwatch,doorleases,doorput6416k,doorput25616k,doorlist,doorstore",
	} {
		chosen, err := choose(list, []string{"kvd"})
		if err != nil || !slices.EqualFunc(chosen, namesOf(groupEtcd), func(p point, name string) bool { return p.name == name }) {
			t.Errorf("%s selects %d points, %v; want the group etcd", list, len(chosen), err)
		}
	}
}

func TestStanding(t *testing.T) {
	for r, want := range map[[2]float64]string{
		{1.01, 2}: "ahead", {1, 2}: "tie", {0.9, 1.1}: "tie", {0.5, 1}: "tie", {0.5, 0.99}: "behind", {math.NaN(), math.NaN()}: "not measured",
	} {
		if got := standing(r[0], r[1]); got != want {
			t.Errorf("%v: %q, want %q", r, got, want)
		}
	}
}

func outcomeOf(name string, rounds ...[]figures) outcome {
	p, _ := choose(name, []string{"etcd", "kvd"})
	o := outcome{point: p[0], rounds: rounds, errors: make([]int64, len(rounds))}
	for _, r := range rounds {
		o.medians = append(o.medians, medians(r))
	}
	return o
}

// Cross-partition transactions are compared with etcd for throughput, and with kvd's
// single-partition transactions for CPU time.
func TestCrossingPoint(t *testing.T) {
	o := outcomeOf("tx2cross",
		[]figures{{opsPerSecond: 1000, serverCPUMicros: 900}},
		[]figures{{opsPerSecond: 1900, serverCPUMicros: 700, attemptsPerTx: 1.25}},
		[]figures{{opsPerSecond: 900}},
		[]figures{{opsPerSecond: 4000, serverCPUMicros: 400}})
	rows := comparisonTable([]outcome{o}).rows
	if len(rows) != 3 || rows[0][5] != "ahead" || rows[1][5] != "behind" || rows[2][3] != "1.75" || rows[2][5] != "" {
		t.Errorf("%q", rows)
	}
	if p := o.point; p.txOptions(p.contenders[1]).Cross != 1 || p.txOptions(p.contenders[3]).Cross != 0 {
		t.Errorf("%+v", p.contenders)
	}
	var text bytes.Buffer
	writeText(&text, o)
	if !strings.Contains(text.String(), "1.25") {
		t.Errorf("attempts are not shown:\n%s", &text)
	}
}

func TestComparisonTable(t *testing.T) {
	good := outcomeOf("put64",
		[]figures{{opsPerSecond: 1000}, {opsPerSecond: 2000}, {opsPerSecond: 1100}},
		[]figures{{opsPerSecond: 5000}, {opsPerSecond: 6000}, {opsPerSecond: 5500}})
	good.errors[1] = 2
	bad := outcomeOf("put1")
	bad.failure = errors.New("broken")
	got := comparisonTable([]outcome{good, bad}).rows
	want := [][]string{
		{"Puts/s, 64 workers", "5500", "1100", "5", "3–5", "ahead; 2 errors on kvd"},
		{"Put p50 in ms, 1 worker", "-", "-", "-", "-", "FAILED"},
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("%q, want %q", got, want)
	}
}

func TestMarkdown(t *testing.T) {
	d := &benchmark{settings: settings{rounds: 1, seconds: 2, keys: 3, network: &network{}}, errors: errorCounts{}}
	d.errors.add(errorKey{"put64", "kvd", "update", "timeout"}, 3, "it took | too\nlong")
	d.errors.add(errorKey{"put64", "kvd", "update", "timeout"}, 4, "another")
	text := d.markdownText("about\n", []outcome{outcomeOf("put64", []figures{{opsPerSecond: 1000, deviceBytes: nan}}, []figures{{opsPerSecond: 2000}})})
	for _, want := range []string{"| Puts/s, 64 workers | 2000 | 1000 | 2 |", "| kvd | 2000 | 2 |", "| Workload | kvd | etcd |", "| put64 | kvd | update | timeout | 7 | it took / too long |"} {
		if !strings.Contains(text, want) {
			t.Errorf("there is no %q in\n%s", want, text)
		}
	}
}

func TestKeys(t *testing.T) {
	for space, want := range map[string]int{spaceHash1: 1, spaceHash16: 16, hashSpace(300): 300, spaceRange8: 0, spaceEtcd: 0} {
		if got := bucketsOf(space); got != want {
			t.Errorf("%s has %d hash partitions, want %d", space, got, want)
		}
	}
	splits := evenSplits(8, 1000)
	if len(splits) != 7 || !slices.IsSortedFunc(splits, bytes.Compare) || !bytes.Equal(splits[3], ycsb.AppendKey(nil, 500, ycsb.Ordered)) {
		t.Errorf("splits are %q", splits)
	}
}

func TestParseFlags(t *testing.T) {
	s, err := parse([]string{"-rounds", "5", "-sides", "kvd"})
	if err != nil || s.rounds != 5 || s.seconds != 10 || !slices.Equal(s.sides, []string{"kvd"}) {
		t.Errorf("%+v, %v", s, err)
	}
	if s.points != "" || s.delay != 0 {
		t.Errorf("the default points are %q, with a delay of %v", s.points, s.delay)
	}
	if s, err = parse([]string{"-delay", "0.5ms"}); err != nil || s.points != groupCloud || s.delay != 500*time.Microsecond {
		t.Errorf("-delay 0.5ms measures %q with a delay of %v, %v", s.points, s.delay, err)
	}
	if s, err = parse([]string{"-delay", "0.5ms", "-points", "put64"}); err != nil || s.points != "put64" {
		t.Errorf("points that are named become %q, %v", s.points, err)
	}
	for _, bad := range [][]string{
		{"x"},
		{"-rounds", "0"},
		{"-sides", "redis"},
		{"-sides", ""},
		{"-keys", "1"},
		{"-seconds", "-1"},
		{"-bad-day", "-failover", "1"},
		{"-failover", "1", "-rows", "freeze"},
		{"-partitions", "5000"},
		{"-delay", "0.5"},
		{"-delay", "-1ms"},
		{"-delay", "1s"},
		{"-scale", "0"},
		{"-only", "native"},
		{"-tables", "f", "-only", "nothing"},
		{"-tables", "f", "-rounds", "30"},
	} {
		if _, err := parse(bad); err == nil {
			t.Errorf("%q is accepted", bad)
		}
	}
}

// A run includes only the sides that it needs, and PostgreSQL only if it is installed.
func TestSelectSides(t *testing.T) {
	all := []string{"etcd", "kvd", "postgres"}
	for _, c := range []struct {
		name, points, postgres string
		failovers              int
		want                   []string
		contenders             int // of the last point
		says                   bool
	}{
		{"speed", "", "/bin/sh", 0, []string{"etcd", "kvd"}, 3, false},
		{"one", "putsbesidescan", "/bin/sh", 0, []string{"kvd"}, 2, false},
		{"bank", "bank100", "/bin/sh", 0, []string{"kvd", "postgres"}, 4, false},
		{"bank alone", "bank100", "/does/not/exist", 0, []string{"kvd"}, 3, true},
		{"none asked for", "put1", "/does/not/exist", 0, []string{"etcd", "kvd"}, 2, false},
		{"failover", "", "/does/not/exist", 3, []string{"etcd", "kvd"}, 0, false},
	} {
		var message strings.Builder
		s := settings{points: c.points, postgres: c.postgres, sides: all, modes: modes{failovers: c.failovers, badDay: c.failovers > 0}}
		chosen, err := s.selectSides(&message)
		if err != nil || !slices.Equal(s.sides, c.want) || strings.Contains(message.String(), "skipped") != c.says || strings.Count(message.String(), "\n") > 1 {
			t.Errorf("%s: %v, %v, message %q", c.name, s.sides, err, message.String())
		}
		if n := len(chosen); (n > 0) != (c.contenders > 0) || n > 0 && len(chosen[n-1].contenders) != c.contenders {
			t.Errorf("%s: %+v", c.name, chosen)
		}
	}
}

// A comparison with PostgreSQL has no standing.
func TestReportedPoint(t *testing.T) {
	p, err := choose("bank100", []string{"kvd", "postgres"})
	if err != nil || len(p) != 1 {
		t.Fatalf("%v, %v", p, err)
	}
	o := outcome{point: p[0], errors: make([]int64, 4)}
	for _, f := range []figures{{opsPerSecond: 1000, p99MS: 5}, {opsPerSecond: 2000, p99MS: 20}, {}, {}} {
		o.rounds, o.medians = append(o.rounds, []figures{f}), append(o.medians, f)
	}
	got := comparisonTable([]outcome{o}).rows
	if len(got) != 5 || !slices.Equal(got[1][1:], []string{"2000", "1000", "2", "2–2", ""}) ||
		!slices.Equal(got[3][1:], []string{"20", "5", "4", "4–4", ""}) {
		t.Errorf("%q", got)
	}
}

func TestErrorKind(t *testing.T) {
	etcd, kvd := newErrorRecorder(&etcdTarget{}), newErrorRecorder(&kvdTarget{})
	for _, c := range []struct {
		of   *errorRecorder
		err  error
		want string
	}{
		{etcd, rpctypes.ErrLeaderChanged, "unavailable"},
		{etcd, context.DeadlineExceeded, "timeout"},
		{etcd, errors.New("x"), "other"},
		{kvd, kv.Errorf(kv.Unavailable, "no quorum"), "unavailable"},
		{kvd, load.ErrNotFound, "not found"},
	} {
		if got := c.of.ErrorKind(c.err); got != c.want {
			t.Errorf("%v is %q, want %q", c.err, got, c.want)
		}
	}
	_ = kvd.ErrorKind(kv.Errorf(kv.Unavailable, "later"))
	if got := kvd.message("unavailable"); !strings.Contains(got, "no quorum") {
		t.Errorf("the first error said %q", got)
	}
}
