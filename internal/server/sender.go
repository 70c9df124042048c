package server

import (
	"time"

	"github.com/kvd-db/kvd/internal/access"
	"github.com/kvd-db/kvd/internal/wire"
	"github.com/kvd-db/kvd/kv"
)

// keptBytesMax is the largest buffer that a busy stream keeps between batches. An idle stream keeps
// none, because the buffer is not charged to the memory budget.
const keptBytesMax = 96 << 10

// send is the loop of the sending goroutine. It sends ready replies and heartbeats, and expires
// requests, until the stream ends.
func (s *stream) send(received <-chan *kv.Error, stop <-chan struct{}) *kv.Error {
	tick := time.NewTicker(heartbeat)
	defer tick.Stop()
	var buf []byte
	quiet := false // nothing was sent since the last tick
	err := s.heartbeat()
	drain, draining := s.server.drain.begun, false
	for err == nil {
		if draining && s.idle() {
			return errDraining
		}
		select {
		case <-drain:
			drain, draining = nil, true
			s.expire(time.Now(), s.caller.Load().Rights())
		case err := <-received:
			return err
		case <-stop:
			return kv.Errorf(kv.Closed, "the node is closing")
		case <-s.wake:
			quiet = false
			s.server.port.Pacing.YieldForBatch() // let other goroutines queue their replies first, as the router does
			if buf, err = s.flush(buf); err == nil {
				buf, err = s.sendPart(buf)
			}
		case <-tick.C:
			now, rights := time.Now(), s.caller.Load().Rights()
			if unknown := rights.Known(); unknown == nil {
				s.sender.known = now
			} else if now.Sub(s.sender.known) > unauthenticatedTimeout {
				return unknown
			}
			s.expire(now, rights)
			// Flush grouped replies that are still waiting for a slow member of their group. If
			// they waited longer than a tick, the client would consider them lost.
			if buf, err = s.flush(buf); err == nil && quiet {
				err = s.heartbeat()
			}
			quiet = true
		}
		if quiet || cap(buf) > keptBytesMax {
			wire.Recycle(buf)
			buf = nil
		}
	}
	return nil // the connection is closed
}

// heartbeat sends a batch without frames. It carries the newest observed timestamp and shows that
// the node is alive.
func (s *stream) heartbeat() error { return s.sendBatch(wire.AppendHead(nil, 0)) }

// flush sends all ready replies, in batches of about wire.BatchBytes.
func (s *stream) flush(buf []byte) ([]byte, error) {
	s.mu.Lock()
	s.inFlight.ready, s.sender.replies = s.sender.replies[:0], s.inFlight.ready
	s.mu.Unlock()
	if len(s.sender.replies) == 0 {
		return buf, nil
	}
	var err error
	sent, reserved, rights := 0, 0, s.caller.Load().Rights()
	buf = wire.AppendHead(wire.Grow(buf[:0], s.sender.lastBytes), 0)
	for i := range s.sender.replies {
		r := &s.sender.replies[i]
		if len(buf) >= wire.BatchBytes {
			if err = s.sendBatch(buf); err != nil {
				break
			}
			buf = wire.AppendHead(buf[:0], 0)
		}
		if r.permit != nil {
			r.response, r.err = rights.Review(*r.permit, r.response, r.err)
			r.err = s.server.errorFor(rights, r.err)
		}
		var whole bool
		buf, whole = s.appendReply(buf, r)
		if whole {
			sent, reserved = sent+1, reserved+r.reserved
		} else {
			r.charges = nil // now owned by the longReply
		}
	}
	if err == nil {
		err = s.sendBatch(buf)
	}
	s.mu.Lock()
	// Replies count against the limits and the budget until they have been sent (rule M3), so a
	// client that does not read cannot make the node collect responses without bound.
	s.inFlight.active -= sent
	s.inFlight.reserved -= reserved
	s.mu.Unlock()
	for i := range s.sender.replies {
		s.release(s.sender.replies[i].charges)
	}
	clear(s.sender.replies)
	s.sender.lastBytes = min(len(buf), wire.BatchBytes)
	return buf, err
}

// appendReply appends the frame of a reply. whole is false if the reply will be sent in parts
// instead.
func (s *stream) appendReply(b []byte, r *reply) (_ []byte, whole bool) {
	if r.err != nil {
		return wire.AppendError(b, r.id, r.err), true
	}
	size := wire.ResponseBytes(r.response)
	if size > wholeBytesMax {
		return s.appendLong(b, r)
	}
	return wire.AppendResponse(wire.Grow(b, size), r.id, r.response), true
}

// sendBatch sends one batch. It reads the backend's observed timestamp only now, when all replies
// in the batch are complete, so that the timestamp is at least as new as any of them.
func (s *stream) sendBatch(frames []byte) error {
	wire.SetObserved(frames, s.backend.Observed())
	return s.transport.Send(frames)
}

// expire fails requests that are past their deadline, pending reads whose grant was revoked, and
// long polls during a drain. It also cancels them in the backend. It leaves a write whose grant was
// revoked alone, because the write may still commit, and a denial would claim that it had no
// effect.
func (s *stream) expire(now time.Time, rights *access.Rights) {
	over := map[*streamRequest]*kv.Error{}
	s.mu.Lock()
	for id, o := range s.inFlight.waiting {
		var err *kv.Error
		if now.After(o.deadline) {
			err = kv.Errorf(kv.Timeout, "the deadline passed before the response was ready")
		} else if o.Request.IsLongPoll() && s.server.drain.hasBegun() {
			err = errDraining
		} else if !o.permit.Request.Writes() {
			err = rights.Recheck(o.permit)
		}
		if err != nil {
			delete(s.inFlight.waiting, id)
			over[o] = err
		}
	}
	s.mu.Unlock()
	for o, err := range over {
		s.replyWithError(o.id, err)
		o.cancel()
	}
}
