package server

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kvd-db/kvd/access"
	"github.com/kvd-db/kvd/client/router"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/wire"
)

// requestsSlab is how many requests are allocated at once.
const requestsSlab = 16

// streamRequest is one request of a stream, from its frame to its answer.
type streamRequest struct {
	kv.Submission
	frame     wire.Op
	permit    access.Permit
	stream    *stream
	id        uint64
	deadline  time.Time
	reserved  int // bytes
	charges   charges
	group     *streamRequest // the first of those that are answered together; nil: it stands alone
	groupLeft int            // in the first: how many are not answered yet; guarded by the stream's mu
}

// reply is one answer on its way to the sender.
type reply struct {
	id       uint64
	reserved int
	charges  *charges
	permit   *access.Permit // nil: the backend has not made this answer
	response *kv.Response
	err      *kv.Error
}

// stream is one client's stream.
type stream struct {
	server    *Server
	backend   router.Backend
	caller    atomic.Pointer[access.Caller] // only the first batch can change it
	transport transport
	wake      chan struct{} // of one: something is ready
	held      atomic.Int64  // bytes charged for its short requests and all its responses

	mu       sync.Mutex
	inFlight inFlight

	receiver receiver
	sender   sender
}

// inFlight is what is under way; guarded by mu.
type inFlight struct {
	waiting  map[uint64]*streamRequest // those whose answer the client waits for
	ready    []reply
	long     []*longReply // being sent in parts, in the order of their turns
	active   int          // requests that the backend has, and replies not yet sent
	reserved int          // bytes of all these
	ended    bool
	parts    bool // the client accepts responses in parts
}

// receiver is what only the receiving goroutine touches.
type receiver struct {
	streamOrigin streamOrigin
	slab         []streamRequest
	upload       upload
	now          time.Time      // when the present message came
	rights       *access.Rights // of the caller then
	locality     string         // of the client, if it has said
	in           []*kv.Submission
	group        *streamRequest // the first of those that are answered together, while more are to come
}

// sender is what only the sending goroutine touches.
type sender struct {
	replies []reply
	known   time.Time // when the caller was last found to be a user
}

// transport is what a stream goes over. One goroutine receives, one sends.
type transport interface {
	// Recv gives a batch in memory of its own, which requests alias; io.EOF when the client has gone.
	Recv(meter) ([]byte, error)
	// Send is done with the memory when it returns.
	Send(batch []byte) error
}

func newStream(server *Server, over transport, e streamOrigin) *stream {
	s := &stream{
		server: server, backend: server.backend, transport: over, wake: make(chan struct{}, 1),
		inFlight: inFlight{waiting: map[uint64]*streamRequest{}}, receiver: receiver{streamOrigin: e}, sender: sender{known: time.Now()},
	}
	s.caller.Store(&e.caller)
	return s
}

// serve is the life of a stream: this goroutine sends. It ends when the client or the
// connection does, or the server closes; Recv must end then, and received is closed once it has and all
// that was left is cancelled.
func serve(server *Server, over transport, e streamOrigin) (received <-chan struct{}, err *kv.Error) {
	s := newStream(server, over, e)
	ended := make(chan *kv.Error, 1)
	left := make(chan []*streamRequest, 1)
	done := make(chan struct{})
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	go func() {
		defer close(done)
		ended <- s.receive(meter{s, ctx})
		for _, o := range <-left { // only now is all of it submitted: before that, nothing could be cancelled
			s.backend.Cancel(&o.Submission)
		}
	}()
	err = s.send(ended, server.stop)
	left <- s.end()
	return done, err
}

// end makes later answers go nowhere, and returns what is still in the backend.
func (s *stream) end() []*streamRequest {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.inFlight.ended = true
	left := make([]*streamRequest, 0, len(s.inFlight.waiting))
	for _, o := range s.inFlight.waiting {
		left = append(left, o)
	}
	clear(s.inFlight.waiting)
	for _, r := range s.inFlight.ready {
		s.release(r.charges)
	}
	for _, r := range s.inFlight.long {
		s.release(r.charges)
	}
	s.inFlight.ready, s.inFlight.long = nil, nil
	return left
}

// receive takes requests in until the client or the connection ends, which is no error, or it
// says what cannot be understood.
func (s *stream) receive(meter meter) (bad *kv.Error) {
	defer s.receiver.upload.end()
	e := s.receiver.streamOrigin
	m, err := e.first, error(nil)
	if m == nil {
		m, err = s.transport.Recv(meter)
	}
	if err == nil {
		if e.caller, bad = s.server.callerOfBatch(e, m); bad != nil {
			return bad
		}
		s.caller.Store(&e.caller)
	}
	for first := true; err == nil; first = false {
		if bad = s.handleBatch(m, first); bad != nil {
			return bad
		}
		m, err = s.transport.Recv(meter)
	}
	errors.As(err, &bad)
	return bad
}

// takeBatch handles the frames of a batch, which may be the first of the stream.
func (s *stream) handleBatch(m []byte, first bool) *kv.Error {
	b, bad := wire.OpenBatch(m)
	if bad != nil {
		return bad
	}
	s.receiver.now, s.receiver.rights = time.Now(), s.caller.Load().Rights()
	defer s.receiver.upload.end()
	defer s.submit()
	for ; ; first = false {
		switch f, ok := b.Next(); {
		case !ok:
			s.receiver.group = nil
			return b.Err()
		case f.Type != wire.FrameToken:
			s.handleFrame(f)
		case !first:
			return kv.Errorf(kv.Invalid, "a token must be the first frame of a stream")
		}
	}
}

// take handles one frame. Requests are gathered for submit.
func (s *stream) handleFrame(f wire.Frame) {
	switch f.Type {
	case wire.FrameRequest, wire.FrameTogether:
		o := s.newRequest(f.ID)
		s.joinGroup(o, f.Type == wire.FrameTogether)
		err := s.receiver.upload.refusal
		if err == nil {
			err = wire.DecodeRequest(f.Body, &o.frame)
		}
		if err == nil {
			err = checkLimits(&o.frame.Request)
		}
		if err == nil {
			o.permit, err = s.server.permit(s.receiver.rights, &o.frame.Request)
		}
		if err == nil {
			err = s.charge(o, len(f.Body))
		}
		o.frame.Request.Locality = s.receiver.locality
		if err = s.admit(o, len(f.Body), err); err == nil {
			s.receiver.in = append(s.receiver.in, &o.Submission)
		} else {
			s.release(&o.charges)
		}
	case wire.FrameCancel:
		if l := f.Locality(); l != "" {
			s.receiver.locality = l
			return
		}
		if f.AcceptsParts() {
			s.acceptParts()
			return
		}
		s.submit() // it may be in the same batch
		s.cancelLong(f.ID)
		if o := s.removeWaiting(f.ID); o != nil {
			s.backend.Cancel(&o.Submission)
		}
	default:
		s.replyWithError(f.ID, kv.Errorf(kv.Invalid, "a client sends no frame of type %d", f.Type))
	}
}

// joinGroup puts a request among those that are answered together. More follow, or it is the last one.
func (s *stream) joinGroup(o *streamRequest, more bool) {
	if o.group = s.receiver.group; o.group == nil && more {
		o.group = o
	}
	if s.receiver.group = nil; more {
		s.receiver.group = o.group
	}
}

func (s *stream) newRequest(id uint64) *streamRequest {
	var o *streamRequest
	if s.receiver.upload.admitted() { // a slab would keep its body in memory after the reply
		o = new(streamRequest)
	} else {
		if len(s.receiver.slab) == 0 {
			s.receiver.slab = make([]streamRequest, requestsSlab)
		}
		o, s.receiver.slab = &s.receiver.slab[0], s.receiver.slab[1:]
	}
	o.stream, o.id = s, id
	o.Request, o.Caller = &o.frame.Request, o
	return o
}

// admit counts a request in, or answers it with the error.
func (s *stream) admit(o *streamRequest, n int, bad *kv.Error) *kv.Error {
	timeout := o.frame.Timeout
	if timeout == 0 {
		timeout = kv.RequestTimeoutDefault
	}
	o.deadline = s.receiver.now.Add(timeout)
	o.reserved = n + responseReservation(&o.frame.Request)
	s.mu.Lock()
	switch {
	case bad != nil:
	case s.inFlight.ended:
		s.mu.Unlock()
		return kv.Errorf(kv.Closed, "the stream has ended")
	case s.server.drain.hasBegun():
		bad = errDraining
	case s.inFlight.waiting[o.id] != nil:
		bad = kv.Errorf(kv.Invalid, "id %d names a request that is under way", o.id)
	case s.inFlight.active >= OpsInFlightMax:
		bad = kv.Errorf(kv.Unavailable, "%d requests of this stream are under way: wait for some of them", OpsInFlightMax)
	case s.inFlight.reserved+o.reserved > InFlightBytesMax && s.inFlight.active > 0:
		bad = kv.Errorf(kv.Unavailable, "requests and answers of this stream take more than %d bytes: wait for some of them", InFlightBytesMax)
	default:
		s.inFlight.waiting[o.id] = o
		if o.group != nil {
			o.group.groupLeft++
		}
		s.inFlight.active++
		s.inFlight.reserved += o.reserved
	}
	s.mu.Unlock()
	if bad != nil {
		s.replyWithError(o.id, bad)
	}
	return bad
}

// submit hands over what was gathered.
func (s *stream) submit() {
	if len(s.receiver.in) == 0 {
		return
	}
	s.backend.Submit(s.receiver.in)
	clear(s.receiver.in)
	s.receiver.in = s.receiver.in[:0]
}

// forget takes a request out of those that the client waits for.
func (s *stream) removeWaiting(id uint64) *streamRequest {
	s.mu.Lock()
	defer s.mu.Unlock()
	o := s.inFlight.waiting[id]
	delete(s.inFlight.waiting, id)
	return o
}

// groupComplete reports whether nothing that is answered together with a request is still to come. It runs
// under mu, once for each that the backend answers.
func (o *streamRequest) groupComplete() bool {
	if o.group == nil {
		return true
	}
	o.group.groupLeft--
	return o.group.groupLeft <= 0
}

// Answer implements kv.Caller.
func (o *streamRequest) Answer(a *kv.Response, err *kv.Error) {
	s := o.stream
	s.chargeResponse(o, a)
	s.mu.Lock()
	wake := o.groupComplete() || err != nil
	if s.inFlight.waiting[o.id] != o || s.inFlight.ended { // canceled, late, or nobody is there
		s.inFlight.active--
		s.inFlight.reserved -= o.reserved
		s.release(&o.charges)
	} else {
		delete(s.inFlight.waiting, o.id)
		s.inFlight.ready = append(s.inFlight.ready, reply{id: o.id, reserved: o.reserved, charges: &o.charges, permit: &o.permit, response: a, err: err})
	}
	s.mu.Unlock()
	if wake {
		s.wakeSender()
	}
}

// answerAt answers a request that the backend never saw.
func (s *stream) replyWithError(id uint64, err *kv.Error) {
	s.mu.Lock()
	s.inFlight.active++ // until it is sent
	s.inFlight.ready = append(s.inFlight.ready, reply{id: id, err: err})
	s.mu.Unlock()
	s.wakeSender()
}

func (s *stream) wakeSender() {
	select {
	case s.wake <- struct{}{}:
	default:
	}
}
