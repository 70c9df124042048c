package link

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/kvd-db/kvd/internal/backoff"
	"github.com/kvd-db/kvd/internal/lifecycle/peering"
	"github.com/kvd-db/kvd/internal/transport/certs"
	"github.com/kvd-db/kvd/internal/transport/route"
	"github.com/kvd-db/kvd/kv"
)

// attempts paces the attempts to open a link.
type attempts struct {
	wait    time.Duration // from the start of one attempt to the start of the next
	timeout time.Duration // of the next handshake
}

func firstAttempts() attempts { return attempts{wait: ReconnectMin, timeout: handshakeTimeout} }

// failed lengthens the timeout if the attempt that began at the given time has reached it.
func (a *attempts) failed(begun time.Time) {
	if time.Since(begun) >= a.timeout {
		a.timeout = min(2*a.timeout, handshakeTimeoutMax)
	}
}

// pause waits until the next attempt is due, or ctx is done.
func (a *attempts) pause(ctx context.Context, begun time.Time) {
	select {
	case <-ctx.Done():
	case <-time.After(max(a.wait-time.Since(begun), ReconnectMin)):
	}
	a.wait = backoff.Policy{Min: ReconnectMin, Max: ReconnectMax}.Next(a.wait)
}

// run keeps a link to one peer open on the peer's current path, until the peer is dropped.
func (p *Peers) run(x *Peer) {
	next, journal := firstAttempts(), newJournal(p.log, x)
	var former *session // the link on the previous path, which is used until the new one has opened
	for x.ctx.Err() == nil {
		on, begun, elsewhere := x.path.Load(), time.Now(), false
		l, err := p.openMain(x, on, next.timeout)
		// The old session must end before the new one begins, because they share the outboxes.
		former.close()
		former = nil
		var s *session
		if err == nil {
			s, err = p.begin(x, on, l)
		}
		if err == nil {
			next = firstAttempts()
			journal.opened(on.via())
			select {
			case <-s.ended:
				err = s.err
			case <-on.ctx.Done():
				former = s
			}
			journal.closed()
		} else if on.ctx.Err() == nil {
			next.failed(begun)
			elsewhere = p.addresses.NotFound(x.id, *x.address.Load())
		}
		// A change of the route is not a failure of the link, and the new path is tried at once.
		if on.ctx.Err() != nil {
			continue
		}
		p.routes.report(on, func(t *route.Table, now kv.Instant) { t.Failed(now, x.id, on.via()) })
		p.duplicates.linkChanged(err, p.linked(), time.Now())
		journal.failed(on.via(), err)
		// A refusal at one address does not slow down the attempt at another candidate.
		if isPermanent(err) && !elsewhere {
			next.wait = refusedRetry
		}
		next.pause(on.ctx, begun)
	}
	former.close()
}

// isPermanent reports whether an attempt has failed for a reason that only an operator can remove.
func isPermanent(err error) bool {
	r, refused := errors.AsType[*refusedError](err)
	return refused && r.permanent || errors.As(err, new(*certs.Mismatch))
}

// openMain opens the main connection of a link, at the newest version that the peer supports.
func (p *Peers) openMain(x *Peer, on *path, timeout time.Duration) (*link, error) {
	p.locate(x)
	l, err := p.open(on.ctx, x, on, laneMain, timeout)
	if err == nil && on.relay != nil {
		// A tunnel confirms no candidate address, so the probe and snapshots use the announced one.
		p.locate(x)
	}
	return l, err
}

// open dials a peer, and verifies its identity. The peer may choose an older protocol version.
func (p *Peers) open(ctx context.Context, x *Peer, on *path, lane lane, timeout time.Duration) (*link, error) {
	dialing, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	conn, err := p.dialer.Dial(dialing, p.connector(x, on, p.dial), *x.address.Load(), certs.ProtocolKVD)
	if err != nil {
		return nil, err
	}
	stop := context.AfterFunc(ctx, func() { _ = conn.Close() })
	defer stop()
	l, h := newLink(conn), p.self()
	h.To = x.id
	h.Protocol = Protocol
	h.lane = lane
	_ = conn.SetDeadline(time.Now().Add(timeout))
	back, err := l.greet(&h)
	if err == ErrRolledBack || errors.As(err, new(*peering.Duplicate)) {
		err = cmp.Or(p.witness(ctx, x.id, *x.address.Load(), p.connector(x, on, nil)), err)
	}
	switch {
	case err == ErrRolledBack:
		p.rolledBack(x.id)
	case err != nil:
	case back.Cluster != h.Cluster || back.Node != x.id:
		err = kv.Errorf(kv.NotFound, "expected node %d, but found node %d of cluster %s",
			x.id, back.Node, kv.DescribeCluster(back.Cluster))
	default:
		if err = p.screen(&back); err != nil {
			break
		}
		if err = p.follow(back.Oldest); err == nil {
			l.version = back.common(&h)
			p.addresses.Announce(x.id, back.Address)
			return l, nil
		}
	}
	_ = conn.Close()
	return nil, err
}
