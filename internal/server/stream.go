package server

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/peer"

	"github.com/kvd-db/kvd/internal/access"
	"github.com/kvd-db/kvd/internal/access/usage"
	"github.com/kvd-db/kvd/internal/router"
	"github.com/kvd-db/kvd/internal/transport/identity"
	"github.com/kvd-db/kvd/internal/transport/proof"
	"github.com/kvd-db/kvd/internal/wire"
	"github.com/kvd-db/kvd/kv"
)

// requestsSlab is the number of streamRequests in one allocation.
const requestsSlab = 16

// streamRequest tracks one request of a stream from its frame to its reply.
type streamRequest struct {
	kv.Submission
	frame    wire.Op
	permit   access.Permit
	stream   *stream
	id       uint64
	deadline time.Time
	reserved int // bytes counted toward InFlightBytesMax
	charges  charges
	group    *streamRequest // the first request of a group whose replies are sent together, or nil
	// groupLeft counts the pending replies of the group, in its first request. It is guarded by
	// stream.mu.
	groupLeft int

	client   *usage.Caller // nil if another node has metered the request
	keyspace kv.KeyspaceID
	delay    *delay // nil unless a limit delays the request
}

// reply is a result that is queued for the sending goroutine.
type reply struct {
	id       uint64
	reserved int
	charges  *charges
	permit   *access.Permit // nil if the reply did not come from the backend
	response *kv.Response
	err      *kv.Error
}

// stream serves one client's pipe connection or KV.Stream call.
type stream struct {
	server    *Server
	backend   router.Backend
	caller    atomic.Pointer[access.Caller] // only the first batch and proofs can change it
	transport transport
	wake      chan struct{} // capacity 1; signals that a reply is ready
	held      atomic.Int64  // bytes charged for the stream's small requests and all its responses

	mu       sync.Mutex
	inFlight inFlight

	receiver receiver
	sender   sender
}

// inFlight holds a stream's in-flight requests and replies. It is guarded by stream.mu.
//
// A request that is canceled or has expired leaves waiting at once, but counts in active and
// reserved until the backend has responded. A client therefore cannot exceed the limits by
// canceling its requests.
type inFlight struct {
	waiting  map[uint64]*streamRequest // requests whose reply the client is waiting for
	ready    []reply
	long     []*longReply // replies being sent in parts, in round-robin order
	active   int          // requests in the backend plus unsent replies
	reserved int          // bytes reserved for the active requests
	ended    bool
	parts    bool // the client accepts responses in parts
}

// receiver holds the state that only the receiving goroutine accesses.
type receiver struct {
	streamOrigin streamOrigin
	slab         []streamRequest
	upload       upload
	now          time.Time      // arrival time of the current batch
	waited       time.Duration  // from the batch's first bytes until then, if it is large
	rights       *access.Rights // the caller's rights when it arrived
	locality     string         // the client's locality, if it has sent one
	client       *usage.Caller  // for those rights; nil if forwarded is set
	forwarded    bool           // the stream is from a node, which has metered its requests
	announced    bool           // the client is newer than release 0.6.0
	owner        string         // the kv.Submission.Client of the next request
	in           []*kv.Submission
	group        *streamRequest // the first request of the group being received, or nil
}

// sender holds the state that only the sending goroutine accesses.
type sender struct {
	replies   []reply
	known     time.Time // when the caller was last found to be authenticated
	lastBytes int       // size of the last batch, as an estimate for the next one
}

// transport carries the batches of a stream. One goroutine receives while another sends.
type transport interface {
	// Recv returns the next batch in newly allocated memory, which decoded requests alias. It
	// returns io.EOF when the client has disconnected.
	Recv(meter) ([]byte, error)
	// Send sends a batch, and does not retain it after returning.
	Send(batch []byte) error
}

func newStream(server *Server, over transport, e streamOrigin) *stream {
	s := &stream{
		server: server, backend: server.backend, transport: over, wake: make(chan struct{}, 1),
		inFlight: inFlight{waiting: map[uint64]*streamRequest{}}, receiver: receiver{streamOrigin: e},
		sender: sender{known: time.Now()},
	}
	s.caller.Store(&e.caller)
	return s
}

// serve runs a stream, using the calling goroutine as the sender. It returns when the client
// disconnects, the connection fails or the server closes. The caller must then make Recv return.
// received is closed once Recv has returned and all remaining requests have been canceled.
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
		for _, o := range <-left { // cancel only now, when all requests have been submitted
			o.cancel()
		}
	}()
	err = s.send(ended, server.stop)
	left <- s.end()
	return done, err
}

// end marks the stream as ended, so that later replies are discarded, and returns the requests that
// are still in the backend.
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
	s.inFlight.ready = nil
	s.inFlight.long = nil
	return left
}

// receive is the loop of the receiving goroutine. It returns nil when the client disconnects or the
// connection fails, and an error if the client sends malformed data.
func (s *stream) receive(meter meter) (bad *kv.Error) {
	defer s.receiver.upload.end()
	e := s.receiver.streamOrigin
	m, err := e.first, error(nil)
	if m == nil {
		m, err = s.transport.Recv(meter)
	}
	if err == nil {
		e.caller, bad = s.server.callerOfBatch(e, m)
		if bad != nil {
			return bad
		}
		s.caller.Store(&e.caller)
	}
	for first := true; err == nil; first = false {
		bad = s.handleBatch(m, first)
		if bad != nil {
			return bad
		}
		m, err = s.transport.Recv(meter)
	}
	errors.As(err, &bad)
	return bad
}

// handleBatch handles the frames of a batch. first is true for the stream's first batch.
func (s *stream) handleBatch(m []byte, first bool) *kv.Error {
	b, bad := wire.OpenBatch(m)
	if bad != nil {
		return bad
	}
	s.receiver.now = time.Now()
	s.receiver.waited = 0
	if began := s.receiver.upload.began; !began.IsZero() {
		s.receiver.waited = s.receiver.now.Sub(began)
	}
	s.receiver.setRights(s.caller.Load().Rights(), s.server.meter)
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
			return kv.Errorf(kv.Invalid, "a token frame must be the first frame of a stream")
		}
	}
}

// handleFrame handles one frame. It collects requests for the next call of submit.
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
			err = s.authorize(o)
		}
		if err == nil {
			err = s.charge(o, len(f.Body))
		}
		o.frame.Request.Locality = s.receiver.locality
		err = s.admit(o, len(f.Body), err)
		switch {
		case err != nil:
			s.release(&o.charges)
		case o.delay != nil:
			time.AfterFunc(o.delay.wait, o.submitDelayed)
		default:
			s.receiver.in = append(s.receiver.in, &o.Submission)
		}
	case wire.FrameCancel:
		// The settings of a stream travel as cancel frames too (proto/FORMAT.md).
		if l := f.Locality(); l != "" {
			s.receiver.locality = l
			return
		}
		if owner, ok := f.Owner(); ok {
			s.receiver.setOwner(owner)
			return
		}
		if p, ok := proof.OfFrame(f); ok {
			s.prove(p)
			return
		}
		if f.Announces() {
			s.receiver.announced = true
			return
		}
		if f.AcceptsParts() {
			s.acceptParts()
			return
		}
		s.submit() // the canceled request may be in the same batch
		s.cancelLong(f.ID)
		if o := s.removeWaiting(f.ID); o != nil {
			o.cancel()
		}
	case identity.FrameCluster:
		s.replyWithError(f.ID, identity.Reply(s.backend))
	default:
		s.replyWithError(f.ID, kv.Errorf(kv.Invalid, "frame type %d is not valid from a client", f.Type))
	}
}

// prove applies a proof to the following requests.
func (s *stream) prove(p proof.Proof) {
	ctx := context.Background()
	if from := s.receiver.streamOrigin.from; from != nil {
		ctx = peer.NewContext(ctx, &peer.Peer{Addr: from})
	}
	caller := s.caller.Load().Proving(ctx, p)
	s.caller.Store(&caller)
	s.receiver.setRights(caller.Rights(), s.server.meter)
}

// joinGroup adds a request to the current group, whose replies are sent together. more is true if
// the next request belongs to the group as well.
func (s *stream) joinGroup(o *streamRequest, more bool) {
	o.group = s.receiver.group
	if o.group == nil && more {
		o.group = o
	}
	s.receiver.group = nil
	if more {
		s.receiver.group = o.group
	}
}

func (s *stream) newRequest(id uint64) *streamRequest {
	var o *streamRequest
	if s.receiver.upload.admitted() { // a shared allocation would keep the large body alive
		o = new(streamRequest)
	} else {
		if len(s.receiver.slab) == 0 {
			s.receiver.slab = make([]streamRequest, requestsSlab)
		}
		o = &s.receiver.slab[0]
		s.receiver.slab = s.receiver.slab[1:]
	}
	o.stream = s
	o.id = id
	o.Request = &o.frame.Request
	o.Caller = o
	o.CallerEndsAdmission = true
	return o
}

// admit registers a request as in flight. If bad is set or the stream cannot accept the request, it
// queues an error reply instead and returns the error.
func (s *stream) admit(o *streamRequest, n int, bad *kv.Error) *kv.Error {
	o.Timeout = cmp.Or(o.frame.Timeout, kv.RequestTimeoutDefault) - s.receiver.waited
	o.deadline = s.receiver.now.Add(o.Timeout)
	precedence := o.Request.Precedence()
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
		bad = kv.Errorf(kv.Invalid, "request ID %d is already in use by an in-flight request", o.id)
	case o.Timeout <= 0:
		bad = kv.Errorf(kv.Unavailable, "the request's deadline passed while it was arriving").
			WithRetryAfter(s.receiver.waited)
	case s.inFlight.active >= precedence.Limit(OpsInFlightMax):
		bad = kv.Errorf(kv.Unavailable, "this stream already has %d requests in flight: wait for some of them to finish", OpsInFlightMax)
	// An idle stream is exempt, because a request above the limit could otherwise never run.
	case s.inFlight.reserved+o.reserved > precedence.Limit(InFlightBytesMax) && s.inFlight.active > 0:
		bad = kv.Errorf(kv.Unavailable, "the in-flight requests and responses of this stream exceed %d bytes: wait for some of them to finish", InFlightBytesMax)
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

// submit passes the collected requests to the backend.
func (s *stream) submit() {
	if len(s.receiver.in) == 0 {
		return
	}
	s.backend.Submit(s.receiver.in)
	clear(s.receiver.in)
	s.receiver.in = s.receiver.in[:0]
}

// removeWaiting removes and returns the waiting request with an ID, or returns nil if there is
// none.
func (s *stream) removeWaiting(id uint64) *streamRequest {
	s.mu.Lock()
	defer s.mu.Unlock()
	o := s.inFlight.waiting[id]
	delete(s.inFlight.waiting, id)
	return o
}

// groupComplete counts one reply of the request's group, and reports whether it was the last. It
// must be called with mu held, once for each reply from the backend.
func (o *streamRequest) groupComplete() bool {
	if o.group == nil {
		return true
	}
	o.group.groupLeft--
	return o.group.groupLeft <= 0
}

// Answer queues the backend's reply for the sending goroutine, or discards it if the client no
// longer waits for it. It implements kv.Caller. It compares the request itself and not just its ID,
// which the client may have reused after a cancellation.
func (o *streamRequest) Answer(a *kv.Response, err *kv.Error) {
	s := o.stream
	o.client.Done(o.keyspace, o.Request, a, err)
	s.chargeResponse(o, a)
	s.mu.Lock()
	wake := o.groupComplete() || err != nil
	if s.inFlight.waiting[o.id] != o || s.inFlight.ended { // canceled, expired, or the stream has ended
		s.inFlight.active--
		s.inFlight.reserved -= o.reserved
		s.release(&o.charges)
	} else {
		delete(s.inFlight.waiting, o.id)
		s.inFlight.ready = append(s.inFlight.ready,
			reply{id: o.id, reserved: o.reserved, charges: &o.charges, permit: &o.permit, response: a, err: err})
	}
	s.mu.Unlock()
	if wake {
		s.wakeSender()
	}
}

// replyWithError queues an error reply that does not come from the backend.
func (s *stream) replyWithError(id uint64, err *kv.Error) {
	s.mu.Lock()
	s.inFlight.active++ // counts as in flight until the reply is sent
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
