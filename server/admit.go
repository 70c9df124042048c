package server

import (
	"context"
	"errors"
	"net"
	"time"

	"github.com/kvd-db/kvd/access"
	"github.com/kvd-db/kvd/certs"
	"github.com/kvd-db/kvd/client/router"
	"github.com/kvd-db/kvd/host/mux"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/wire"
)

// unknownMax is how long a stream lasts whose caller is not known yet, or not any more.
const unauthenticatedTimeout = 5 * time.Second

// guardOf is the guard of a backend that has users, as a host does; else nil, which checks nobody.
func guardOf(b router.Backend) *access.Guard {
	if g, ok := b.(interface{ Guard() *access.Guard }); ok {
		return g.Guard()
	}
	return nil
}

// entrance is who has opened a stream.
type streamOrigin struct {
	peer   certs.Peer
	caller access.Caller
	first  []byte // the first batch, if it had to be read to know the caller
}

// admitPipe lets a known caller in. If the certificate does not make it known, the first batch must.
func (s *Server) admitPipe(conn net.Conn) (e streamOrigin, err *kv.Error) {
	e.peer = certs.PeerOfConn(conn)
	e.caller = s.guard.Caller(e.peer, "", "")
	if e.peer.Encrypted && !s.guard.Knows(e.peer) {
		_ = conn.SetReadDeadline(time.Now().Add(mux.PrefaceTimeout)) // the listener may close it sooner
		var broken error
		if e.first, broken = wire.ReadFirstBatch(conn); errors.As(broken, &err) {
			return e, err
		}
		if broken == nil {
			if e.caller, err = s.callerOfBatch(e, e.first); err != nil {
				return e, err
			}
		}
	}
	if err = e.caller.Rights().Known(); err == nil && !mux.Admit(conn.RemoteAddr(), false) {
		err = kv.Errorf(kv.Unavailable, "%s", mux.TooMany)
	}
	return e, err
}

// callerOfBatch is the caller of a stream after its first batch, which may have a token.
func (s *Server) callerOfBatch(e streamOrigin, batch []byte) (access.Caller, *kv.Error) {
	user, token, err := wire.TokenOfBatch(batch)
	if err != nil || token == "" {
		return e.caller, err
	}
	return s.guard.Caller(e.peer, user, token), nil
}

// permit checks a request. Its answer must pass Rights.Review.
func (s *Server) permit(rights *access.Rights, q *kv.Request) (access.Permit, *kv.Error) {
	p := access.Permit{Rights: rights, Request: q}
	if rights.Node() || rights.All() && !q.UsesWriteID() {
		return p, nil
	}
	if q.Revised != nil {
		if p.Revisioned = s.router.KeyspaceOf(q.Partition); p.Revisioned == 0 {
			return p, kv.Errorf(kv.Unavailable, "this node does not know the keyspace of partition %d yet: try again", q.Partition)
		}
		rights.NameLease(q.Revised, p.Revisioned)
	}
	if err := s.guard.Refused(rights.Request(q, p.Revisioned)); err != nil {
		return p, err
	}
	// The commit goes on without this copy. If the anchor were made up, nobody could ever say what became of the locks (rule H10).
	if q.Prepare != nil && !s.router.KnowsAnchor(&q.Prepare.Attempt) {
		return p, kv.Errorf(kv.Unavailable, "this node does not know that partition %d has the anchor's key and has reached term %d", q.Prepare.Partition, q.Prepare.Term)
	}
	return p, nil
}

// permitted is a plain call that was let in.
type permitted struct {
	caller access.Caller
	permit access.Permit
}

// permit checks a plain call by the request that does the same. The router then asks as this node, which nobody checks.
func (svc *kvService) permit(ctx context.Context, q *kv.Request) (p permitted, err *kv.Error) {
	p.caller = svc.server.guard.CallerOf(ctx)
	p.permit, err = svc.server.permit(p.caller.Rights(), q)
	return p, err
}

func (p permitted) review(a *kv.Response, err *kv.Error) (*kv.Response, *kv.Error) {
	return p.caller.Rights().Review(p.permit, a, err)
}

// recheck comes after a read, and before what was found is sent.
func (p permitted) recheck() *kv.Error { return p.caller.Rights().Recheck(p.permit) }
