package router

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/kvd-db/kvd/internal/wire"
	"github.com/kvd-db/kvd/kv"
)

func newIdleLink() *link {
	l := &link{address: "there", pending: map[uint64]*ClientCall{}}
	l.work.L = &l.mu
	return l
}

// TestPulse: an idle link says something in time, what it says is no request, and it stops with its stream.
func TestPulse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newIdleLink()
		l.lastID = 7
		heartbeat := l.begin(func() {})
		defer heartbeat.Stop()
		for range 3 {
			time.Sleep(wire.PulseEvery)
			synctest.Wait()
			l.mu.Lock()
			if n := len(l.queue.batches); n != 1 {
				t.Fatalf("%d batches wait", n)
			}
			b, err := wire.OpenBatch(l.queue.take().frames)
			if _, more := b.Next(); err != nil || more || l.queue.sentUpTo != 7 {
				t.Errorf("%v, frames %v, sent up to %d", err, more, l.queue.sentUpTo)
			}
			l.mu.Unlock()
		}
		l.mu.Lock()
		l.watchdog.cut = nil // the stream has ended
		l.mu.Unlock()
		time.Sleep(10 * wire.PulseEvery)
		synctest.Wait()
		if n := len(l.queue.batches); n != 0 {
			t.Errorf("%d batches wait for a stream that has ended", n)
		}
	})
}

// TestFarewell: an error frame of id 0 ends the stream, after the answers before it.
func TestFarewell(t *testing.T) {
	l := newIdleLink()
	c := &ClientCall{}
	l.pending[1] = c
	frames := wire.AppendResponse(wire.AppendHead(nil, 0), 1, &kv.Response{})
	frames = wire.AppendError(frames, 0, kv.Errorf(kv.Closed, "the node is closing"))
	b, bad := wire.OpenBatch(frames)
	if bad != nil {
		t.Fatal(bad)
	}
	taken, why := l.takePending(&b, nil)
	if len(taken) != 1 || taken[0].call != c || len(l.pending) != 0 {
		t.Errorf("%d answers were taken, %d are waited for", len(taken), len(l.pending))
	}
	if why == nil || why.Kind != kv.Unavailable || why.Message != "there closed the connection: the node is closing" {
		t.Errorf("%v", why)
	}
}

// endedStream is a stream that has ended with an error.
type endedStream struct {
	stream
	err error
}

func (s endedStream) RecvPooled() ([]byte, bool, error) { return nil, false, s.err }

// A node ends a gRPC stream with a status, whose remedy does not hold for the writes in flight.
func TestStatusOfStreamKeepsItsRemedyApart(t *testing.T) {
	const closed = "the connection to there was closed: unavailable"
	refusal := kv.Errorf(kv.Unavailable, "no memory").WithRemedy(": retry later")
	for cause, e := range map[string]*kv.Error{
		closed + ": no memory": refusal,
		closed:                 {Kind: kv.Unavailable, Message: refusal.Message}, // release 0.6.0
	} {
		why := newIdleLink().receive(endedStream{err: wire.Status(e)})
		if why.Message != closed+": no memory: retry later" || why.Cause != cause {
			t.Errorf("message %q, cause %q; want the cause %q", why.Message, why.Cause, cause)
		}
	}
}

// sentOnly is a stream that keeps what is sent.
type sentOnly struct {
	stream
	batches [][]byte
}

func (s *sentOnly) Send(batch []byte) error {
	s.batches = append(s.batches, slices.Clone(batch))
	return nil
}

// TestStreamsBeginWithTheLocality: if the client has one, in the batch that accepts parts.
func TestStreamsBeginWithTheLocality(t *testing.T) {
	over, cut := context.WithCancel(t.Context())
	cut()
	for _, locality := range []string{"", "region=a"} {
		l, s := newIdleLink(), &sentOnly{}
		l.router = &Router{config: Config{Locality: locality}}
		l.send(over, s)
		said := ""
		for _, m := range s.batches {
			b, err := wire.OpenBatch(m)
			f, ok := b.Next()
			if err != nil || !ok {
				t.Fatalf("%v, %v", err, b.Err())
			}
			said += f.Locality()
		}
		if said != locality || len(s.batches) != 1 {
			t.Errorf("a client in %q says %q in %d batches", locality, said, len(s.batches))
		}
	}
}
