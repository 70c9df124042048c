package load

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// One worker and a constant latency make a target whose capacity is exactly known. A run of 1 s
// can exceed that by 2% before its backlog reaches the limit.
func TestSweep(t *testing.T) {
	const limit = 20 * time.Millisecond
	for name, c := range map[string]struct {
		latency   time.Duration
		options   SweepOptions
		low, high float64
		says      string
	}{
		"upward":     {400 * time.Microsecond, SweepOptions{P99: limit}, 2380, 2550, "did not hold"},
		"downward":   {4 * time.Millisecond, SweepOptions{P99: limit}, 238, 255, "did not hold"},
		"impossible": {time.Millisecond, SweepOptions{P99: time.Microsecond}, 0, 0, "none"},
		"listed":     {4 * time.Millisecond, SweepOptions{P99: limit, Rates: []float64{400, 100, 200}}, 200, 200, "400 op/s did not"},
		"all hold":   {time.Millisecond, SweepOptions{P99: limit, Rates: []float64{100}}, 100, 100, "at least 100"},
	} {
		synctest.Test(t, func(t *testing.T) {
			o := Options{Workload: "get", Keys: 5, Workers: 1, Duration: time.Second}
			res, err := Sweep(t.Context(), newTestTarget(c.latency), o, c.options)
			if err != nil {
				t.Fatal(err)
			}
			var text strings.Builder
			if err := res.WriteText(&text); err != nil || res.Rate < c.low || res.Rate > c.high || !strings.Contains(text.String(), c.says) {
				t.Errorf("%s: %v, want %v to %v and %q:\n%s", name, err, c.low, c.high, c.says, &text)
			}
			for i, s := range res.Steps {
				if s.Result.Settings.Loaded != (i == 0) {
					t.Errorf("%s: run %d has the load phase %v", name, i, s.Result.Load)
				}
			}
		})
	}
}

func TestSweepRefusesTooFewOperations(t *testing.T) {
	err := SweepOptions{P99: time.Second, Rates: []float64{100, 9}}.Validate(Options{})
	if err == nil || !strings.Contains(err.Error(), "too few for a 99th percentile") {
		t.Errorf("90 operations got %v", err)
	}
}

func TestSweepWarnsOfARunThatFellShort(t *testing.T) {
	r := &Result{Outcome: Outcome{Verdict: VerdictOK}, Total: Total{Ops: sweepOpsMin - 1}}
	new(SweepResult).add(r)
	if len(r.Warnings) != 1 || !strings.Contains(r.Warnings[0], "too few for a 99th percentile") {
		t.Errorf("the warnings are %q", r.Warnings)
	}
}

func TestSweepEndsEarly(t *testing.T) {
	const later = 1500 * time.Millisecond // in the second run
	for name, spoil := range map[string]func(Record, context.CancelFunc) (Record, error){
		"invalid":     func(Record, context.CancelFunc) (Record, error) { return Record{}, nil },
		"failing":     func(Record, context.CancelFunc) (Record, error) { return Record{}, errors.New("down") },
		"interrupted": func(r Record, cancel context.CancelFunc) (Record, error) { cancel(); return r, nil },
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			s := newTestTarget(time.Millisecond)
			s.onGet = func(r Record) (Record, error) {
				if time.Since(s.began) > later {
					return spoil(r, cancel)
				}
				return r, nil
			}
			o := Options{Workload: "get", Keys: 5, Workers: 1, Duration: time.Second}
			res, err := Sweep(ctx, s, o, SweepOptions{P99: time.Second, Rates: []float64{100, 200, 300, 400}})
			if len(res.Steps) == 4 || (res.Rate == 0) != (name == "invalid") || res.Rate > 100 ||
				(err != nil) != (name == "interrupted") || res.Interrupted != (err != nil) {
				t.Errorf("%s: %+v, %v", name, res, err)
			}
			if failed := res.Steps[len(res.Steps)-1].Result.Errors; name == "failing" && !strings.Contains(failed[0].Example, "down") {
				t.Errorf("the errors lack their message: %+v", failed)
			}
		})
	}
}
