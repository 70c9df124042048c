package server

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"time"

	"github.com/kvd-db/kvd/internal/access"
	"github.com/kvd-db/kvd/internal/access/usage"
	"github.com/kvd-db/kvd/internal/transport/certs"
	"github.com/kvd-db/kvd/internal/transport/identity"
	"github.com/kvd-db/kvd/internal/transport/mux"
	"github.com/kvd-db/kvd/internal/transport/proof"
	"github.com/kvd-db/kvd/internal/wire"
	"github.com/kvd-db/kvd/kv"
)

// unauthenticatedTimeout is how long a stream stays open while its caller is not authenticated,
// either not yet or no longer. It covers several updates of the list of users (policyInterval).
const unauthenticatedTimeout = 5 * time.Second

// streamOrigin identifies the client that opened a stream.
type streamOrigin struct {
	peer    certs.Peer
	caller  access.Caller
	first   []byte // the first batch, if it had to be read to authenticate the caller
	from    net.Addr
	release func() // stops counting a pipe connection as the caller's; nil for a gRPC call
}

// admitPipe authenticates a new pipe connection. If the certificate does not identify a user, the
// first batch must contain a token.
func (s *Server) admitPipe(conn net.Conn) (e streamOrigin, err *kv.Error) {
	if t, ok := conn.(interface{ ConnectionState() tls.ConnectionState }); ok &&
		t.ConnectionState().NegotiatedProtocol == identity.Protocol {
		_ = wire.NewPipe(conn, 0).Send(identity.Greeting(s.backend)) // if this fails, so does the next read
	}
	e.peer = certs.PeerOfConn(conn)
	e.from = conn.RemoteAddr()
	e.caller = s.guard.Caller(e.peer, "", "").Proving(context.Background(), proof.Proof{})
	if e.peer.Encrypted && !s.guard.Knows(e.peer) {
		_ = conn.SetReadDeadline(time.Now().Add(mux.PrefaceTimeout)) // the listener may close the connection sooner
		var broken error
		e.first, broken = wire.ReadFirstBatch(conn)
		if errors.As(broken, &err) {
			return e, err
		}
		if errors.Is(broken, io.EOF) { // not a denial: the client may have wanted another cluster
			return e, kv.Errorf(kv.Unavailable, "the connection ended before its first batch")
		}
		if broken == nil {
			if e.caller, err = s.callerOfBatch(e, e.first); err != nil {
				return e, err
			}
		}
	}
	return e, e.caller.Rights().Known()
}

// callerOfBatch returns the caller of a stream, taking into account a token in its first batch.
func (s *Server) callerOfBatch(e streamOrigin, batch []byte) (access.Caller, *kv.Error) {
	user, token, err := wire.TokenOfBatch(batch)
	if err != nil || token == "" {
		return e.caller, err
	}
	return s.guard.Caller(e.peer, user, token), nil
}

// permit authorizes a request. The response must then be passed through Rights.Review.
func (s *Server) permit(rights *access.Rights, q *kv.Request) (access.Permit, *kv.Error) {
	p := access.Permit{Rights: rights, Request: q}
	// An admin's request is still checked if it has a write ID, which only nodes may send (rule
	// R21).
	if !rights.Locked() && (rights.Node() || rights.All() && !q.UsesWriteID()) {
		return p, nil
	}
	if q.Revisioned != nil {
		p.Revisioned = s.router.KeyspaceOf(q.Partition)
		if p.Revisioned == 0 {
			return p, kv.Errorf(kv.Unavailable,
				"this node does not know the keyspace of partition %d yet", q.Partition).
				WithRemedy(": try again")
		}
		if rights.Undecided() && p.Revisioned == s.router.Keyspaces()[kv.KeyspaceLeases].ID {
			return p, nil // it cannot be protected, so leases need not wait for the policy
		}
		rights.NameLease(q.Revisioned, p.Revisioned)
	}
	return p, s.guard.Refused(rights.Request(q, p.Revisioned))
}

// permitted is an authorized call of KV.Scan.
type permitted struct {
	caller   access.Caller
	permit   access.Permit
	client   *usage.Caller
	keyspace kv.KeyspaceID
}

// permit authorizes and limits a gRPC call by checking the equivalent request. The router then sends the
// request with this node's identity, so no other node checks it again.
func (svc *kvService) permit(ctx context.Context, q *kv.Request) (p permitted, err *kv.Error) {
	p.caller = svc.server.guard.CallerOf(ctx)
	rights := p.caller.Rights()
	p.client = svc.server.meter.CallerOf(ctx, rights)
	p.keyspace = q.FirstKey().Keyspace()
	if p.permit, err = svc.server.permit(rights, q); err != nil {
		p.done(nil, err)
		return p, err
	}
	return p, p.client.Wait(ctx, p.keyspace, q)
}

// done meters the call.
func (p permitted) done(a *kv.Response, err *kv.Error) {
	p.client.Done(p.keyspace, p.permit.Request, a, err)
}

// recheck authorizes a read again. Call it after reading and before sending the result.
func (p permitted) recheck() *kv.Error { return p.caller.Rights().Recheck(p.permit) }
