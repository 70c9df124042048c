package link

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/kvd-db/kvd/internal/resource/pace"
	"github.com/kvd-db/kvd/internal/transport/route"
	"github.com/kvd-db/kvd/kv"
)

// These are the pauses between attempts to open an urgent lane or a probe. The link works without
// either, and a refusal has cost the peer a handshake.
const (
	sideRetry        = time.Second
	sideRefusedRetry = 10 * time.Second
)

// session is the sender's side of one open link: its main connection, its urgent lane and, if it is
// relayed, the probe of the direct path. It ends as a whole if either of the first two fails.
type session struct {
	peers *Peers
	peer  *Peer
	path  *path

	ctx   context.Context
	fail  context.CancelCauseFunc
	ended chan struct{} // closed once the peer's outboxes are free for the next session
	err   error         // valid once ended is closed
}

// begin starts sending a peer's messages on a new link. It closes the link if it returns an error.
//
// It checks the version only after the outbox is open. An upgrade raises Handshake.Oldest before it
// calls DropOlder, so either DropOlder shuts this outbox, or the check sees the new minimum.
func (p *Peers) begin(x *Peer, on *path, l *link) (*session, error) {
	x.version.Store(l.version)
	open := x.out.opened()
	if !open {
		_ = l.conn.Close()
		return nil, context.Canceled
	}
	if self := p.self(); l.version < self.Oldest { // an upgrade began during the handshake
		x.out.shut()
		_ = l.conn.Close()
		return nil, kv.Errorf(kv.Denied,
			"the cluster is at version %d, but node %d supports versions up to %d; start a newer kvd there",
			self.Oldest, x.id, l.version)
	}
	x.via.Store(uint64(on.via()))
	x.up.Store(true)
	p.duplicates.linkChanged(nil, true, time.Now())
	p.routes.report(on, func(t *route.Table, now kv.Instant) { t.Opened(now, x.id, on.via()) })
	s := &session{peers: p, peer: x, path: on, ended: make(chan struct{})}
	s.ctx, s.fail = context.WithCancelCause(x.ctx)
	p.group.Go(func() { s.run(l) })
	return s, nil
}

// close ends a session, which may be nil, and waits for it.
func (s *session) close() {
	if s != nil {
		s.fail(nil)
		<-s.ended
	}
}

func (s *session) run(main *link) {
	var sides sync.WaitGroup
	sides.Go(s.runUrgentLane)
	if s.path.relay != nil {
		sides.Go(s.probe)
	}
	s.send(main, s.peer.out)
	s.peer.up.Store(false)
	s.peers.lost(s.peer.id)
	sides.Wait()
	s.err = context.Cause(s.ctx)
	close(s.ended)
}

// send writes the messages of an open outbox to a connection, until the session ends. It then closes
// the connection and shuts the outbox.
func (s *session) send(l *link, out *outbox) {
	defer context.AfterFunc(s.ctx, func() { _ = l.conn.Close() })()
	var watching sync.WaitGroup
	watching.Go(func() {
		s.fail(s.watch(l))
		out.shut()
	})
	// Large messages are throttled when CPUs are busy. That also keeps them from filling the
	// socket's buffers ahead of short messages, which wait for at most one pause.
	bulk := s.peers.pacing.Pacer(pace.Transfer, s.ctx.Done())
	bulk.PauseMax = 3 * time.Millisecond
	for frames := out.take(nil); frames != nil; frames = out.take(frames) {
		if _, err := l.conn.Write(frames); err != nil {
			s.fail(err)
			break
		}
		s.peer.sent.Add(int64(len(frames)))
		if isPart(frames) {
			bulk.Transferred(len(frames))
		}
	}
	_ = l.conn.Close()
	watching.Wait() // otherwise it could shut the next link's outbox
}

// watch passes the signals of a connection to the route table, until the connection fails.
func (s *session) watch(l *link) error {
	p, id := s.peers, s.peer.id
	return l.watch(func() {
		p.routes.report(s.path, func(t *route.Table, now kv.Instant) { t.Heard(now, id, s.path.via()) })
		// On a relayed link, the kernel knows only the path to the relay.
		if s.path.relay != nil {
			return
		}
		if d, ok := s.measure(l); ok {
			p.roundTrip(id, d)
		}
	}, func(targets []kv.NodeID) {
		p.routes.report(s.path, func(t *route.Table, now kv.Instant) { t.Offered(now, id, targets) })
	})
}

// openSide retries an additional connection until it opens. It returns nil if the session ends first.
func (s *session) openSide(on *path, lane lane) *link {
	p, next := s.peers, firstAttempts()
	for s.ctx.Err() == nil {
		begun := time.Now()
		l, err := p.open(s.ctx, s.peer, on, lane, next.timeout)
		if err == nil {
			return l
		}
		next.failed(begun)
		next.wait = sideRetry
		if errors.As(err, new(*refusedError)) {
			next.wait = sideRefusedRetry
		}
		next.pause(s.ctx, begun)
	}
	return nil
}

func (s *session) runUrgentLane() {
	l := s.openSide(s.path, laneUrgent)
	if l != nil {
		s.peer.urgent.opened()
		s.send(l, s.peer.urgent)
	}
}

// probe keeps a direct connection to the peer, and reports its pulses to the route table.
func (s *session) probe() {
	for {
		l := s.openSide(&path{}, laneProbe)
		if l == nil {
			return
		}
		ctx, cancel := context.WithCancel(s.ctx)
		var watching sync.WaitGroup
		watching.Go(func() {
			defer cancel()
			_ = l.watch(func() { // after any error, the probe starts over
				s.peers.routes.report(s.path, func(t *route.Table, now kv.Instant) { t.Probed(now, s.peer.id) })
				s.measure(l)
			}, func([]kv.NodeID) {})
		})
		for ctx.Err() == nil {
			_, _ = l.conn.Write(keepalive) // if this fails, so does the read
			select {
			case <-ctx.Done():
			case <-time.After(min(s.peers.routes.timing.Tick(), keepaliveEvery)):
			}
		}
		_ = l.conn.Close()
		watching.Wait()
		select {
		case <-s.ctx.Done():
		case <-time.After(sideRetry):
		}
	}
}
