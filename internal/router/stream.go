package router

import (
	"cmp"
	"context"
	"errors"
	"io"
	"os"
	"runtime"
	"time"

	"google.golang.org/grpc/status"

	"github.com/kvd-db/kvd/internal/transport/dial"
	"github.com/kvd-db/kvd/internal/transport/identity"
	"github.com/kvd-db/kvd/internal/wire"
	"github.com/kvd-db/kvd/kv"
)

// run opens a stream whenever frames are queued and no stream is open, until the link is closed.
func (l *link) run() {
	for l.waitForWork() {
		l.serve()
	}
	l.fail(l.router.whyClosed())
	// Close fails only if the connection is already closed.
	_ = l.conn.Close()
}

// waitForWork blocks until frames are queued. It returns false once the link is closed.
func (l *link) waitForWork() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	for len(l.queue.batches) == 0 && !l.ended {
		l.work.Wait()
	}
	return !l.ended
}

// stream transports batches. One goroutine sends and another receives.
type stream interface {
	// Send sends a batch. It does not retain the buffer.
	Send(batch []byte) error
	// SendFrom sends a batch of n bytes that it reads from r.
	SendFrom(r io.Reader, n int) error
	// RecvPooled returns the next batch. Replies may alias it only if it is not pooled.
	RecvPooled() (batch []byte, pooled bool, err error)
}

// serve opens one stream, runs it until it closes, and then fails the pending calls.
func (l *link) serve() {
	ctx, cut := context.WithCancel(l.router.stop)
	defer cut()
	stream, err := l.dial(ctx, cut)
	if err != nil {
		why := l.route.explain(notConnected(l.address, err))
		l.router.log.Debug("cannot connect to node", "node", l.address, "error", why)
		l.fail(why)
		return
	}
	heartbeat := l.begin(cut)
	sender := make(chan struct{})
	go func() {
		defer close(sender)
		l.send(ctx, stream)
	}()
	why := l.receive(stream)
	cut()
	l.spare.Store(time.Now().Add(spareAfterFailure).UnixNano())
	l.mu.Lock()
	l.watchdog.cut = nil
	l.work.Broadcast() // wake the sender
	l.mu.Unlock()
	heartbeat.Stop()
	// The sender must stop before fail divides the attempts into lost and refused ones. Otherwise
	// it could still send a request that is reported as not executed.
	<-sender
	if l.router.stop.Err() == nil {
		l.router.log.Debug("a stream ended; retrying the requests that were in flight",
			"node", l.address, "error", why)
	}
	l.fail(why)
}

// begin registers a new stream, which cut closes. The returned timer sends heartbeats while the
// link is idle, because a node disconnects clients that send nothing.
func (l *link) begin(cut func()) (heartbeat *time.Timer) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.watchdog.cut = cut
	l.watchdog.received = time.Now()
	l.watchdog.missing = false
	if l.ended {
		cut()
	}
	heartbeat = time.AfterFunc(wire.PulseEvery, func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		if l.watchdog.cut == nil {
			return
		}
		if len(l.queue.batches) == 0 {
			l.queue.tail(0).last = l.lastID
			l.work.Signal()
		}
		heartbeat.Reset(wire.PulseEvery)
	})
	return heartbeat
}

func notConnected(address string, err error) *kv.Error {
	if e := kv.AsError(err); e != nil && e.What == identity.Mark {
		return e
	}
	if why := dial.Unresolved(address); why != nil {
		return kv.Errorf(kv.Unavailable, "no connection to %s: %v", address, why)
	}
	if errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded) ||
		errors.Is(err, os.ErrDeadlineExceeded) {
		return kv.Errorf(kv.Unavailable, "no connection to %s within %v", address, connectMax)
	}
	if err == nil { // gRPC does not report the cause
		return kv.Errorf(kv.Unavailable, "no connection to %s", address)
	}
	return kv.Errorf(kv.Unavailable, "no connection to %s: %v", address, quotable(err))
}

// quotable converts the error of a connection to an argument of kv.Errorf. A node's error stays a
// kv.Error, so that its remedy is left out if a write was in flight.
func quotable(err error) error {
	if errors.As(err, new(*kv.Error)) || wire.Answered(err) {
		return wire.FromStatus(err)
	}
	return errors.New(status.Convert(err).Message())
}

// send sends batches until the stream's context ends.
func (l *link) send(ctx context.Context, stream stream) {
	first := l.router.proof().AppendFrame(wire.AppendHead(nil, 0))
	if where := l.router.config.Locality; where != "" {
		first = wire.AppendLocality(first, where)
	}
	if l.router.config.Local != nil {
		first = wire.AppendOwner(first, "")
	}
	if stream.Send(wire.AppendAcceptParts(wire.AppendAnnouncement(first))) != nil {
		return // the receiver reports the error
	}
	var sent *batch
	busySince := time.Now()
	for {
		l.mu.Lock()
		if sent != nil {
			l.queue.recycle(sent)
		}
		for len(l.queue.batches) == 0 && ctx.Err() == nil {
			l.work.Wait()
			busySince = time.Now()
		}
		if ctx.Err() != nil {
			l.mu.Unlock()
			return
		}
		l.mu.Unlock()
		// Send rarely blocks, so a batch would seldom hold more than one request. Yield, so that
		// runnable goroutines can add theirs first.
		runtime.Gosched()
		l.mu.Lock()
		l.refuseStale(l.queue.batches[0], busySince)
		sent = l.queue.take()
		withdrawn := sent.upload != nil && l.pending[sent.upload.id] == nil
		l.mu.Unlock()
		var err error
		if sent.upload == nil {
			err = stream.Send(sent.frames)
		} else if !withdrawn {
			err = stream.SendFrom(sent.upload, sent.upload.bytes)
		}
		if err != nil {
			return // the receiver reports the error
		}
	}
}

// receive delivers replies until the stream closes, and returns the cause.
func (l *link) receive(stream stream) *kv.Error {
	var taken []taken
	l.assembling = map[uint64]*wire.Assembly{}
	defer clear(l.assembling)
	for {
		m, pooled, err := stream.RecvPooled()
		if err != nil {
			return kv.Errorf(kv.Unavailable, "the connection to %s was closed: %v", l.address, quotable(err))
		}
		b, bad := wire.OpenBatch(m)
		if bad != nil {
			return l.undecodable(bad)
		}
		if b.Observed != 0 {
			l.router.observe(b.Observed)
		}
		taken, bad = l.takePending(&b, taken[:0])
		// takePending has removed these calls from l.pending, so nothing else will give them a
		// result. They all get theirs, even if a later frame of the batch closes the stream.
		for i := range taken {
			t := &taken[i]
			if t.part.Left > 0 {
				bad = cmp.Or(l.assemble(t), bad)
			} else if pooled {
				t.delivery.copyBody(t.call.borrows)
			}
			if t.call != nil {
				bad = cmp.Or(bad, l.retryIfRotated(&t.delivery))
				t.call.delivered <- t.delivery
			}
		}
		clear(taken)
		if pooled {
			recycle(m)
		}
		if bad != nil {
			return bad
		}
	}
}

// undecodable returns the error that closes a stream after a malformed batch. Its kind is not
// Invalid, which would tell the requests in flight that they had no effect.
func (l *link) undecodable(bad *kv.Error) *kv.Error {
	return kv.Errorf(kv.Unavailable, "%s sent a batch that cannot be decoded: %s", l.address, bad.Quote())
}

// taken is a reply, or a part of one, together with the call that waits for it.
type taken struct {
	call     *ClientCall // nil if more parts follow
	delivery delivery
	id       uint64
	part     wire.Part // zero if the reply arrived whole
}

// takePending matches all replies in a batch to their calls, locking l.mu once. An error closes the
// stream.
func (l *link) takePending(b *wire.Batch, to []taken) ([]taken, *kv.Error) {
	now := time.Now()
	l.heard.Store(now.UnixNano())
	l.mu.Lock()
	defer l.mu.Unlock()
	l.watchdog.received = now
	l.watchdog.missing = false
	l.dropAbandonedParts()
	for {
		f, ok := b.Next()
		if !ok && b.Err() != nil {
			return to, l.undecodable(b.Err())
		}
		if !ok {
			return to, nil
		}
		if f.ID == 0 && f.Type == wire.FrameError {
			return to, l.closedByNode(wire.DecodeError(f.Body))
		}
		c := l.pending[f.ID]
		if c == nil {
			continue // the call was abandoned
		}
		if f.Type == wire.FramePart {
			t, bad := l.takePart(c, f, now)
			if bad != nil {
				return to, l.undecodable(bad)
			}
			to = append(to, t)
			continue
		}
		delete(l.pending, f.ID)
		how := responded
		if f.Type != wire.FrameResponse {
			how = errored
		}
		to = append(to, taken{call: c, delivery: delivery{how: how, body: f.Body}})
	}
}
