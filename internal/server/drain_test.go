package server

import (
	"testing"
	"time"

	"github.com/kvd-db/kvd/internal/wire"
	"github.com/kvd-db/kvd/kv"
)

// TestStreamDrain: a request in flight gets its response, a long poll and a new request get an error
// that clients retry, and then the stream ends.
func TestStreamDrain(t *testing.T) { overBoth(t, testStreamDrain) }

func testStreamDrain(t *testing.T, r *rig) {
	read := readOf("a")
	r.ask(1, time.Minute, read)
	inFlight := within(t, r.backend.taken)
	r.ask(2, time.Minute, &kv.Request{Partition: 2, Revisioned: &kv.RevisionedRequest{Changes: &kv.Changes{Keys: kv.Keys{Key: read.Read.Keys[0]}, Wait: time.Minute}}})
	poll := within(t, r.backend.taken)
	drained := make(chan struct{})
	go func() {
		defer close(drained)
		r.server.Drain(t.Context())
	}()
	if err := r.refused(2); err.Kind != kv.Unavailable || within(t, r.backend.canceled) != poll {
		t.Errorf("the long poll ended with %v", err)
	}
	r.ask(3, time.Minute, read)
	if err := r.refused(3); err.Kind != kv.Unavailable || len(r.backend.taken) > 0 {
		t.Errorf("a new request ended with %v", err)
	}
	inFlight.Caller.Answer(&kv.Response{}, nil)
	if f := within(t, r.replies); f.ID != 1 || f.Type != wire.FrameResponse {
		t.Errorf("the reply is %+v", f)
	}
	within(t, r.ended)
	within(t, drained)
}
