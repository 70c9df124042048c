package load

import (
	"context"
	"encoding/json"
	"errors"
	"math"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// reports returns the text, the JSON and the HTML of a result.
func reports(t *testing.T, r *Result) (text, document, page string) {
	t.Helper()
	var b strings.Builder
	path := filepath.Join(t.TempDir(), "r")
	encoded, err := json.Marshal(r)
	if err = errors.Join(err, r.WriteText(&b), r.WriteHTML(path)); err != nil {
		t.Fatal(err)
	}
	html, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return b.String(), string(encoded), string(html)
}

func wantWarning(t *testing.T, r *Result, part string) {
	t.Helper()
	if !strings.Contains(strings.Join(r.Warnings, "\n"), part) {
		t.Errorf("the warnings %q lack %q", r.Warnings, part)
	}
}

func TestFailuresDecideTheVerdict(t *testing.T) {
	for every, want := range map[int]string{1: VerdictFailed, 50: VerdictFailed, 200: VerdictOK} {
		for _, rate := range []float64{0, 500} {
			synctest.Test(t, func(t *testing.T) {
				s, calls := newTestTarget(time.Millisecond), 0
				s.getErr = func(time.Duration) error {
					calls++
					if calls%every == 0 {
						return kv.Errorf(kv.Unavailable, "no leader")
					}
					return nil
				}
				r := mustRun(t, s, Options{Workload: "get", Keys: 10, Workers: 1, Rate: rate, Duration: 2 * time.Second})
				if r.Verdict != want {
					t.Errorf("one in %d fails at the rate %v: %s, want %s", every, rate, r.Verdict, want)
				}
				wantWarning(t, r, "operations failed")
			})
		}
	}
	rare := Result{Total: Total{Ops: 1000, Errors: 2}, Operations: []Operation{{Ops: 1000}, {Kind: "insert", Errors: 2}}}
	if !strings.Contains(rare.Failure(), "insert") {
		t.Errorf("all inserts failed, but the failure is %q", rare.Failure())
	}
}

func TestUnmeasuredFiguresAreMarked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := Options{Workload: "get", Keys: 10, Workers: 1, Duration: 2 * time.Second}
		good := mustRun(t, newTestTarget(time.Millisecond), o)
		s := newTestTarget(time.Millisecond)
		s.getErr = func(time.Duration) error { return context.DeadlineExceeded }
		bad := mustRun(t, s, o)
		text, document, page := reports(t, bad)
		if strings.Contains(text+page, "0.000") || strings.Count(page, "<polyline") != 1 || !strings.Contains(text, "size not measured") {
			t.Errorf("a run without a success shows latencies:\n%s%s", text, page)
		}
		for _, field := range []string{"p50_ms", "mean_ms", "value_bytes", "us_per_op"} {
			if strings.Contains(document, field) {
				t.Errorf("a run without a success has %s: %s", field, document)
			}
		}
		compared, err := json.Marshal(Compare(good, bad))
		if err != nil || !strings.Contains(string(compared), `"b":null,"ratio":null`) || strings.Contains(string(compared), `"ratio":0`) {
			t.Errorf("%s, %v", compared, err)
		}
		bank := mustRun(t, newTestTarget(time.Millisecond), Options{Workload: "bank", Operations: 3})
		if s := bank.Settings; s.Keys != 0 || s.ValueBytes != 0 || s.Workers != 3 || s.DurationS > 1 {
			t.Errorf("three transfers have the settings %+v", s)
		}
	})
}

func TestSizesAreThoseThatWereRead(t *testing.T) {
	for workload, want := range map[string]string{
		"get": "50-byte values", "scan": "50-byte values", "ycsb-f": "50-byte to 900-byte", "tx": "50-byte to 900-byte",
	} {
		synctest.Test(t, func(t *testing.T) {
			s, o := newTestTarget(time.Millisecond), Options{Workload: workload, Keys: 20, ValueBytes: 50, Workers: 2}
			loaded, err := Load(t.Context(), s, o)
			if err != nil || loaded.Values != (Sizes{Count: 20, Bytes: 1000, Min: 50, Max: 50}) || s.calls.Load() != 20 {
				t.Fatalf("%+v after %d calls, %v", loaded, s.calls.Load(), err)
			}
			o.SkipLoad, o.ValueBytes, o.Operations = true, 900, 30
			r := mustRun(t, s, o)
			if !strings.Contains(r.Settings.Subject, want) || r.Settings.ValueBytes >= 900 || r.Total.Read.Min != 50 {
				t.Errorf("%s: %+v, %+v", workload, r.Settings, r.Total.Values)
			}
			wantWarning(t, r, "read 50-byte")
		})
	}
}

func TestInsertsAlwaysCreateKeys(t *testing.T) {
	for _, o := range []Options{{Workload: "ycsb-d"}, {Workload: "ycsb-d", Ordered: true}, {Workload: "ycsb-e", Ordered: true}} {
		synctest.Test(t, func(t *testing.T) {
			s, puts, want := newTestTarget(time.Millisecond), 0, int64(10)
			s.onPut = func([]byte, []byte) (bool, error) {
				puts++
				if puts%3 == 0 { // leaves holes
					return false, kv.Errorf(kv.Unavailable, "no leader")
				}
				return false, nil
			}
			o.Keys, o.Workers, o.Operations = 10, 1, 500
			if _, err := Load(t.Context(), s.Memory, o); err != nil {
				t.Fatal(err)
			}
			o.SkipLoad = true
			for round := range 3 {
				r := mustRun(t, s, o)
				want += r.Total.Written.Count
				if r.Total.Written.Count == 0 || *r.Stored != want || r.Violations > 0 {
					t.Fatalf("%s, round %d: %d records, want %d: %q", o.Workload, round, *r.Stored, want, r.ViolationExamples)
				}
				if round > 0 {
					wantWarning(t, r, "earlier runs")
				}
			}
		})
	}
}

// A target that keeps up is not saturated, however the arrivals fall and however slow each is.
func TestOpenLoopIsJudgedByItsSchedule(t *testing.T) {
	for seed := range uint64(6) {
		synctest.Test(t, func(t *testing.T) {
			o := Options{Workload: "get", Keys: 1, Rate: 20, Poisson: true, Seed: seed, Duration: 2 * time.Second, Warmup: time.Second}
			o.Operations = 10 * int(seed%2)
			r := mustRun(t, newTestTarget(300*time.Millisecond), o)
			if r.Verdict != VerdictOK || r.Generator.PlannedOps != r.Total.Ops || o.Operations > 0 && r.Total.Ops != 10 {
				t.Errorf("seed %d: %s, %d operations, %+v", seed, r.Verdict, r.Total.Ops, r.Generator)
			}
		})
	}
	synctest.Test(t, func(t *testing.T) {
		o := Options{Workload: "get", Keys: 1, Rate: 40, Duration: 10 * time.Second, Warmup: -1}
		s := newTestTarget(0)
		s.delay = func(since time.Duration) time.Duration {
			if since > 9700*time.Millisecond {
				return 400 * time.Millisecond
			}
			return time.Millisecond
		}
		if r := mustRun(t, s, o); r.Verdict != VerdictOK || r.Total.Latency.P99MS < 399 {
			t.Errorf("a stall at the end: %s, with a p99 of %v ms", r.Verdict, r.Total.Latency.P99MS)
		}
	})
	for _, o := range []Options{{Duration: 2 * time.Second, Warmup: 2 * time.Second}, {Operations: 200}} {
		synctest.Test(t, func(t *testing.T) {
			o.Workload, o.Keys, o.Workers, o.Rate = "get", 1, 1, 1000
			r := mustRun(t, newTestTarget(10*time.Millisecond), o)
			if r.Verdict != VerdictSaturated || !near(r.Total.OpsPerSecond, 100, 1) || r.Total.LongestGapMS > 10 {
				t.Errorf("a target for 100 op/s: %s, %v op/s, gap %v ms", r.Verdict, r.Total.OpsPerSecond, r.Total.LongestGapMS)
			}
		})
	}
}

// A stall counts in full although it outlasts the run, and the checks after the run give up.
func TestTargetThatStopsAnswering(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newTestTarget(0)
		s.delay = func(since time.Duration) time.Duration {
			if since > time.Second {
				return time.Hour
			}
			return time.Millisecond
		}
		r := mustRun(t, s, Options{Workload: "put", Keys: 500, Workers: 1, Duration: 2 * time.Second, Warmup: -1})
		if !near(r.Total.LongestGapMS, 10_000, 5) || time.Since(s.began) > time.Minute {
			t.Errorf("gap of %v ms, and the run took %v", r.Total.LongestGapMS, time.Since(s.began))
		}
		wantWarning(t, r, "not read back")
	})
}

func TestResultOfTheLastRelease(t *testing.T) {
	path := filepath.Join(t.TempDir(), "r")
	const saved = `{"verdict":"OK","settings":{"workload":"bank","keys":100000,"value_bytes":100},
		"total":{"ops":0,"errors":300,"latency":{"count":0,"p50_ms":0}},"resources":{"client_cpu_us_per_op":9000}}`
	if err := os.WriteFile(path, []byte(saved), 0o600); err != nil {
		t.Fatal(err)
	}
	r, err := ReadFile(path)
	if err != nil || r.Verdict != VerdictFailed || r.Settings.Keys != 0 || r.Resources != nil {
		t.Fatalf("%+v, %v", r, err)
	}
	if row := Compare(resultOf([]float64{5}, 1), r).Rows[1]; !math.IsNaN(row.B) || !math.IsNaN(row.Ratio) {
		t.Errorf("%+v, want no latency and no ratio", row)
	}
}
