package main

import (
	"errors"
	"fmt"
	"math"
	"runtime"
	"slices"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kvd-db/kvd/kv"
)

func TestBoundsFlags(t *testing.T) {
	s, err := parse([]string{"-bounds", "-limits", "256MiB,2GiB", "-crowds", "3", "-rows", "get"})
	if err != nil || !slices.Equal(s.limits, []int64{256 << 20, 2 << 30}) || !slices.Equal(s.crowds, []int{3}) || !s.measures("get") || s.measures(rowAll) {
		t.Errorf("%+v, %v", s, err)
	}
	for _, bad := range []string{"-limits 0", "-limits much", "-crowds 1,", "-bad-day", "-tls", "-sides etcd", "-delay 1ms"} {
		if _, err := parse(strings.Fields("-bounds " + bad)); err == nil {
			t.Errorf("-bounds %s is accepted", bad)
		}
	}
}

func TestGuardKillsAboveTheLimit(t *testing.T) {
	c := startCluster(t, "echo ready to serve >&2; exec sleep 600")
	defer c.stop()
	if runtime.GOOS != "linux" {
		t.Skip("the test reads /proc")
	}
	p := c.processes[0]
	g := newGuard(t.Context())
	g.watch(math.MaxInt64, p)
	if err := g.stop(); err != nil || !p.child.Running() {
		t.Errorf("below the limit: %v, running %t", err, p.child.Running())
	}
	g = newGuard(t.Context())
	g.watch(1, p)
	<-g.ctx.Done()
	if err := g.stop(); !strings.Contains(err.Error(), "was killed") || p.child.Running() || g.peaks[p.name] == 0 {
		t.Errorf("above the limit: %v, running %t, peaks %v", err, p.child.Running(), g.peaks)
	}
}

func TestRetryable(t *testing.T) {
	for err, want := range map[error]bool{
		fmt.Errorf("commit: %w", kv.Errorf(kv.Unavailable, "busy")): true,
		rpctypes.ErrGRPCRequestTooManyRequests:                      true,
		rpctypes.ErrGRPCNoLeader:                                    true,
		kv.LimitError("bytes", 1, 2, "send less"):                   false,
		status.Error(codes.ResourceExhausted, "too large"):          false,
		errors.New("a wrong result"):                                false,
	} {
		if retryable(err) != want {
			t.Errorf("%v: retryable is %t", err, !want)
		}
	}
}

func TestBoundsTables(t *testing.T) {
	alone := pressureFigures{puts: []float64{2}, gets: []float64{1}}
	round := func(peak int64, put float64, done tally, ended error) boundsResult {
		return pressureResult("r", 100<<20, alone, pressureFigures{
			peaks: []int64{1 << 20, peak << 20, 2 << 20}, puts: []float64{put}, gets: []float64{math.Inf(1)},
			tallies: map[string]*tally{"get": &done}, ended: ended,
		})
	}
	got := boundsTables([]boundsResult{
		round(90, 4, tally{Begun: 3, Completed: 2}, nil),
		round(120, 8, tally{Begun: 5, Retryable: 4, Errors: map[string]int{"busy": 4}}, nil),
		round(100, 5, tally{Begun: 1, Refused: 1}, nil),
		round(110, 1, tally{Begun: 1}, errors.New("kvd1 has ended")),
	})
	for _, want := range []string{
		"| r | peak memory against the limit | 1, 120, 2 MiB in 0 s | 1.20 | 0.900–1.20 |",
		"| r | p99 of small puts against alone | 5 against 2 ms | 2.50 | 2–4 | FAILED in 1 of 4 rounds |",
		"| r | get | 10 | 2 | 4 | 1 | none in 2 of 4 rounds |",
		"| r | 1.20 | 5 against 2 ms | +Inf against 1 ms | get: 2 (none in 2 of 4 rounds) |",
		"| r | 4 | get: busy |",
	} {
		if strings.Count(got, want) != 1 {
			t.Errorf("want once: %s\ngot:\n%s", want, got)
		}
	}
}

func TestMemoryCheck(t *testing.T) {
	if err := (pressureFigures{peaks: []int64{1, 125, 1}}).check(100); err != nil {
		t.Error(err)
	}
	for _, f := range []pressureFigures{{peaks: []int64{1, 1, 126}}, {ended: errors.New("kvd1 has exited")}} {
		if f.check(100) == nil {
			t.Errorf("%+v passes with a limit of 100", f)
		}
	}
}
