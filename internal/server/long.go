package server

import (
	"slices"

	"github.com/kvd-db/kvd/internal/wire"
	"github.com/kvd-db/kvd/kv"
)

const (
	// wholeBytesMax is the largest response that is sent in one frame. It is large enough for a
	// full scan page.
	wholeBytesMax = 2 * kv.ScanPageBytesMax
	// partBytes is the size of one part of a large response, and so the most data that can delay
	// another reply.
	partBytes = 512 << 10
	// replyBytesMax is the largest response for a client that does not accept parts. It leaves
	// space for the other replies in the batch.
	replyBytesMax = wire.MessageBytesMax - 2*wire.BatchBytes
)

// longReply is a response that is being sent in parts. It counts as in flight until its last part.
type longReply struct {
	id       uint64
	reserved int
	charges  *charges
	body     *wire.LongResponse
	canceled bool // guarded by the stream's mu
}

func (s *stream) acceptParts() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.inFlight.parts = true
}

// appendLong is like appendReply, for a response that may be larger than wholeBytesMax.
func (s *stream) appendLong(b []byte, r *reply) (_ []byte, whole bool) {
	body := wire.NewLongResponse(r.response)
	s.mu.Lock()
	parts, limit := s.inFlight.parts, replyBytesMax
	if parts {
		limit = wire.ResponseBytesMax
	}
	fits := body.Left() <= limit
	if parts && fits {
		s.inFlight.long = append(s.inFlight.long,
			&longReply{id: r.id, reserved: r.reserved, charges: r.charges, body: body})
	}
	s.mu.Unlock()
	switch {
	case !fits:
		return wire.AppendError(b, r.id, tooLong(r.permit.Request, limit, body.Left())), true
	case !parts:
		return body.AppendWhole(b, r.id), true
	}
	s.wakeSender()
	return b, false
}

// tooLong returns the error that replaces a response too large to send. The request was executed,
// so a write must not get Limit, which would claim that it had no effect.
func tooLong(q *kv.Request, limit, length int) *kv.Error {
	if !q.Writes() || q.IsReadOnlyTransaction() {
		return kv.LimitError("bytes of one answer", int64(limit), int64(length), "request less data at a time")
	}
	return kv.Errorf(kv.Ambiguous, "the request was executed, but its response has %d bytes and this client accepts only %d: check what it changed before you repeat it", length, limit)
}

// sendPart sends the next part of one long reply, in round-robin order. Every client call thus sees
// progress, and the sender handles all other replies between two parts.
func (s *stream) sendPart(buf []byte) (_ []byte, err error) {
	s.mu.Lock()
	if len(s.inFlight.long) == 0 {
		s.mu.Unlock()
		return buf, nil
	}
	r := s.inFlight.long[0]
	canceled := r.canceled
	s.mu.Unlock()
	if !canceled {
		const headersBytes = 64 // of the batch and the frame
		buf = wire.Reserve(buf[:0], headersBytes+partBytes)
		buf = r.body.AppendPart(wire.AppendHead(buf, 0), r.id, partBytes)
		err = s.sendBatch(buf)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	// r is still the first reply, because only the sending goroutine changes the list.
	s.inFlight.long = slices.Delete(s.inFlight.long, 0, 1)
	if canceled || r.body.Left() == 0 {
		s.inFlight.active--
		s.inFlight.reserved -= r.reserved
		s.release(r.charges)
	} else {
		s.inFlight.long = append(s.inFlight.long, r)
	}
	if len(s.inFlight.long) > 0 {
		s.wakeSender()
	}
	return buf, err
}

// cancelLong stops sending the parts of the reply to request id, if there is such a reply.
func (s *stream) cancelLong(id uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, r := range s.inFlight.long {
		r.canceled = r.canceled || r.id == id
	}
}
