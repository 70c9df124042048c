package cadence

import (
	"context"
	"testing"
	"time"
)

const never = 1000 * time.Hour

func TestPeriodsEndTogether(t *testing.T) {
	for _, c := range []struct{ elapsed, period, end time.Duration }{
		{0, 250, 250}, {249, 250, 250}, {250, 250, 500}, {751, 250, 1000}, {503, 500, 1000}, {7, 1000, 1000},
	} {
		if end := c.elapsed + remaining(c.elapsed, c.period); end != c.end {
			t.Errorf("%+v: the wait ends at %d", c, end)
		}
	}
}

func TestWait(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	if !Wait(ctx, time.Millisecond) {
		t.Error("the period did not end")
	}
	if cancel(); Wait(ctx, never) {
		t.Error("the cancellation was not reported")
	}
}

func TestWaitFor(t *testing.T) {
	occurred := make(chan struct{})
	close(occurred)
	for name, c := range map[string]struct {
		event      chan struct{}
		busy, idle time.Duration
		runs       bool
	}{
		"an event ends the idle period":      {occurred, time.Millisecond, never, true},
		"the idle period ends by itself":     {nil, time.Millisecond, 2 * time.Millisecond, true},
		"the busy period needs an event":     {nil, time.Millisecond, never, false},
		"an event waits for the busy period": {occurred, never, never, false},
		"the longer period applies":          {nil, never, time.Millisecond, false},
	} {
		done := make(chan struct{})
		if !c.runs {
			time.AfterFunc(20*time.Millisecond, func() { close(done) })
		}
		if got := WaitFor(done, c.event, c.busy, c.idle); got != c.runs {
			t.Errorf("%s: got %v", name, got)
		}
	}
}
