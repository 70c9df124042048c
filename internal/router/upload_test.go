package router

import (
	"context"
	"errors"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// steppedStream reads one step of an upload for each value on steps.
type steppedStream struct {
	sentOnly
	steps chan struct{}
	ctx   context.Context
	read  int
}

func (s *steppedStream) SendFrom(r io.Reader, n int) error {
	for step := make([]byte, uploadStepBytes); n > 0; {
		select {
		case <-s.steps:
		case <-s.ctx.Done():
		}
		m, err := r.Read(step)
		if s.read, n = s.read+m, n-m; err != nil && !errors.Is(err, io.EOF) {
			return err
		}
	}
	return nil
}

// uploadSteps is the number of steps in which submitUpload's commit is read.
const uploadSteps = 2*uploadBytesMin/uploadStepBytes + 1

func startSender(t *testing.T) (*link, *steppedStream) {
	l := newIdleLink()
	l.router = &Router{}
	l.watchdog.armed = true // the tests check the deadlines of attempts themselves
	ctx, cut := context.WithCancel(t.Context())
	s := &steppedStream{steps: make(chan struct{}), ctx: ctx}
	l.watchdog.cut = cut
	go l.send(ctx, s)
	t.Cleanup(l.close)
	return l, s
}

func submitUpload(t *testing.T, l *link) *ClientCall {
	w := kv.Write{Kind: kv.WritePut, Key: key, Value: make([]byte, uploadBytesMin)}
	c := newClientCall()
	c.end.at = time.Now().Add(time.Hour)
	if err := l.submit(c, &kv.Request{Commit: &kv.Commit{Writes: []kv.Write{w, w}}}, time.Now(), 0); err != nil {
		t.Fatal(err)
	}
	synctest.Wait()
	return c
}

func (s *steppedStream) advance(steps int) {
	for range steps {
		s.steps <- struct{}{}
	}
	synctest.Wait()
}

func TestUploadAbandonedHalfway(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, s := startSender(t)
		sent, partial, queued := submitUpload(t, l), submitUpload(t, l), submitUpload(t, l)
		s.advance(uploadSteps + 3)
		read := s.read
		if how := l.abandon(partial); how != withdrawn || s.ctx.Err() == nil {
			t.Errorf("the attempt's state is %d, and the stream's error %v; want it withdrawn and the stream closed", how, s.ctx.Err())
		}
		if synctest.Wait(); s.read != read {
			t.Errorf("%d bytes were read after the caller had returned", s.read-read)
		}
		l.fail(errClosed())
		if a, b := <-sent.delivered, <-queued.delivered; a.how != lost || b.how != refused {
			t.Errorf("the complete upload ended as %d and the queued one as %d, want lost and refused", a.how, b.how)
		}
	})
}

func TestUploadAbandonedBeforeOrAfterKeepsTheStream(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, s := startSender(t)
		first, second, third := submitUpload(t, l), submitUpload(t, l), submitUpload(t, l)
		if how := l.abandon(second); how != withdrawn {
			t.Errorf("a queued upload's state is %d, want withdrawn", how)
		}
		s.advance(2 * uploadSteps)
		if want := first.at.batch.bytes() + third.at.batch.bytes(); s.read != want || l.queue.bytes != 0 {
			t.Errorf("%d bytes were sent and %d are queued, want %d and 0", s.read, l.queue.bytes, want)
		}
		if how := l.abandon(third); how != inFlight || s.ctx.Err() != nil {
			t.Errorf("a complete upload's state is %d, and the stream's error %v; want it in flight and no error", how, s.ctx.Err())
		}
	})
}

func TestUploadDoesNotTimeOutWhileItProgresses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, s := startSender(t)
		c := submitUpload(t, l)
		for range uploadSteps {
			time.Sleep(attemptTimeoutMin / 2)
			if s.advance(1); time.Until(c.at.until) != attemptTimeoutMin {
				t.Fatalf("after a step, the attempt times out in %v", time.Until(c.at.until))
			}
		}
	})
}

// The node would work on a request that states its whole timeout, although most of that has passed.
func TestRequestThatWaitedBehindOthersIsRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, s := startSender(t)
		submitUpload(t, l)
		stale := submitUpload(t, l)
		time.Sleep(20 * time.Minute)
		fresh := submitUpload(t, l)
		s.advance(uploadSteps)
		if len(stale.delivered) == 0 || len(fresh.delivered) > 0 {
			t.Fatalf("the stale request has %d results, and the fresh one %d", len(stale.delivered), len(fresh.delivered))
		}
		if d := <-stale.delivered; d.how != refused || !d.err.Overloaded() || s.ctx.Err() != nil {
			t.Errorf("the result is %+v, and the stream's error %v", d, s.ctx.Err())
		}
	})
}
