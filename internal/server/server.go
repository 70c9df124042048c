package server

import (
	"net"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"google.golang.org/grpc"
	"google.golang.org/grpc/keepalive"

	"github.com/kvd-db/kvd/internal/access"
	"github.com/kvd-db/kvd/internal/access/usage"
	"github.com/kvd-db/kvd/internal/logging"
	"github.com/kvd-db/kvd/internal/resource/admission"
	"github.com/kvd-db/kvd/internal/router"
	"github.com/kvd-db/kvd/internal/server/api"
	"github.com/kvd-db/kvd/internal/server/httpapi"
	"github.com/kvd-db/kvd/internal/transport/certs"
	"github.com/kvd-db/kvd/internal/transport/mux"
	"github.com/kvd-db/kvd/internal/wire"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/kvpb"
)

// Limits on each stream, and on the number of streams.
const (
	OpsInFlightMax   = router.OpsInFlightMax
	InFlightBytesMax = 512 << 20
	// PipesMax is the maximum number of pipe connections. A client opens up to three to each node.
	PipesMax = 16 << 10
	// heartbeat is the longest time for which a stream sends nothing. It is well below
	// router.SilenceMax, after which a client abandons the stream. Heartbeats are sent even if no
	// request is pending, because the largest requests take a while to arrive.
	heartbeat = time.Second
)

// Options configures a Server.
type Options struct {
	Certs *certs.Dialer // for connections to other nodes; nil means unencrypted
	Log   hclog.Logger  // nil disables logging
	Hosts []string      // further names by which HTTP clients may address the node without TLS
}

// Server serves the clients of one node.
type Server struct {
	backend Backend
	router  *router.Router
	guard   *access.Guard
	meter   *usage.Meter
	port    *admission.Port
	peers   *peers
	stop    chan struct{} // closed by Close to end all streams
	closing sync.Once
	drain   drain

	policies     *policyFollower
	stopTracking func()
	api          *api.Service
	http         *httpapi.Server
}

// GRPCOptions returns the options with which the gRPC server passed to Register must be created.
func GRPCOptions() []grpc.ServerOption {
	return []grpc.ServerOption{
		grpc.MaxRecvMsgSize(wire.MessageBytesMax),
		grpc.MaxSendMsgSize(wire.MessageBytesMax),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{
			MinTime: 5 * time.Second, PermitWithoutStream: true,
		}),
		grpc.KeepaliveParams(keepalive.ServerParameters{Time: 10 * time.Second, Timeout: mux.ClientSilenceMax}),
		grpc.InitialWindowSize(4 << 20),
		grpc.InitialConnWindowSize(16 << 20),
	}
}

// Register serves all client services for a backend on a gRPC server. Call Close on the result
// to release its resources.
func Register(g grpc.ServiceRegistrar, b Backend, o Options) *Server {
	o.Certs = o.Certs.Through(b.Route(certs.TCP))
	s := &Server{
		backend: b,
		guard:   b.Guard(),
		meter:   b.Meter(),
		port:    portOf(b),
		peers:   newPeers(o.Certs),
		stop:    make(chan struct{}),
		drain:   drain{begun: make(chan struct{})},
	}
	if o.Log == nil {
		o.Log = hclog.NewNullLogger()
	}
	s.router = router.New(router.Config{
		Certs:    o.Certs,
		Log:      logging.Slog(o.Log),
		Local:    localBackend{b, s},
		Proof:    proofOf(b),
		WriteIDs: true,
	})
	kvpb.RegisterKVServer(s.port.Registrar(g), &kvService{server: s})
	kvpb.RegisterAdminServer(s.port.Registrar(g), &adminService{server: s})
	s.policies = s.followPolicy()
	s.stopTracking = s.trackCluster()
	s.serveAPI(g, o)
	return s
}

// Router returns this node's router to the cluster. It serves partitions that this node leads
// without a network connection. Server.Close closes it.
func (s *Server) Router() *router.Router { return s.router }

// Protocols returns the protocols other than gRPC that the server serves on the same port.
func (s *Server) Protocols() mux.Protocols {
	return mux.Protocols{
		wire.PipeMagic: {Serve: s.servePipe, ConnsMax: PipesMax, Clients: true, Refuse: refusePipe},
		mux.HTTP:       s.http.Protocol(),
	}
}

// refusePipe tells a client why its pipe connection is rejected.
func refusePipe(conn net.Conn, why string) { endPipe(conn, kv.Errorf(kv.Unavailable, "%s", why)) }

func endPipe(conn net.Conn, why *kv.Error) {
	// The client may have disconnected.
	_ = wire.NewPipe(conn, 0).Send(wire.AppendError(wire.AppendHead(nil, 0), 0, why))
}

// servePipe serves a pipe connection until the client disconnects, the server closes, or the client
// sends malformed data. It reports the error, if any, to the client.
func (s *Server) servePipe(conn net.Conn) {
	e, err := s.admitPipe(conn)
	client := s.meter.Caller(e.caller.Rights(), e.from)
	if err == nil {
		e.release, err = client.Open(e.from)
	}
	if err != nil {
		endPipe(conn, s.guard.Refused(client.Denied(err)))
		return
	}
	defer e.release()
	if !s.drain.enter() {
		endPipe(conn, errDraining)
		return
	}
	defer s.drain.pipes.Done()
	p := wire.NewPipe(conn, wire.ReadSilenceMax)
	received, err := serve(s, pipeTransport{p}, e)
	if err != nil {
		_ = p.Send(wire.AppendError(wire.AppendHead(nil, 0), 0, err)) // the client may have disconnected
	}
	if err == errDraining {
		select {
		case <-received:
		case <-time.After(lingerMax):
		}
	}
	_ = p.Close()
	<-received
}

// Close ends all streams and in-flight calls, and closes the connections to other nodes. The owner
// of the gRPC server can then stop it gracefully.
func (s *Server) Close() error {
	s.closing.Do(func() {
		close(s.stop)
		s.http.Close()
		s.api.Close()
		s.policies.close()
		s.stopTracking()
		_ = s.router.Close() // never fails
		s.peers.close()
	})
	return nil
}

// checkLimits rejects a request that is malformed or exceeds a limit, before any work is done for
// it.
func checkLimits(q *kv.Request) *kv.Error {
	switch {
	case q.Partition == 0:
		return kv.Errorf(kv.Invalid, "a request must name its partition")
	case len(q.Portions()) > 0:
		return checkPortions(q)
	case q.Read != nil:
		if n := len(q.Read.Keys); n == 0 {
			return kv.Errorf(kv.Invalid, "a read must name at least one key")
		} else if n > kv.GetManyKeysMax {
			return kv.LimitError("keys of one read", kv.GetManyKeysMax, int64(n),
				"split the read into several requests")
		}
		for _, k := range q.Read.Keys {
			if err := checkKey(k); err != nil {
				return err
			}
		}
	case q.Commit != nil:
		return checkCommit(q.Commit)
	case q.Outcome != nil:
		return checkKey(q.Outcome.Anchor)
	case q.Revisioned != nil:
		return checkRevisioned(q.Revisioned)
	}
	return nil
}

// fullKeyBytesMax is the maximum length of a full key. It includes the bucket, which range
// keyspaces do not use.
const fullKeyBytesMax = kv.KeyspacePrefixBytes + kv.BucketBytes + kv.KeyBytesMax

func checkKey(k kv.Key) *kv.Error {
	switch {
	case len(k) <= kv.KeyspacePrefixBytes:
		return kv.Errorf(kv.Invalid, "a full key of %d bytes is too short: it must be longer than its %d-byte keyspace prefix", len(k), kv.KeyspacePrefixBytes)
	case len(k) > fullKeyBytesMax:
		return kv.LimitError("key bytes", kv.KeyBytesMax, int64(len(k)-kv.KeyspacePrefixBytes), "use a shorter key")
	}
	return nil
}

func checkCommit(c *kv.Commit) *kv.Error {
	if c.ID.IsZero() {
		return kv.Errorf(kv.Invalid, "a commit must have a transaction ID")
	}
	t := totals{}
	if err := t.add(c.Reads, c.Spans, c.Writes); err != nil {
		return err
	}
	if len(c.Parts) > 0 && len(c.Writes) == 0 {
		return kv.Errorf(kv.Invalid, "a commit with parts must write something in its own partition, which decides the outcome for the other partitions")
	}
	for i := range c.Parts {
		p := &c.Parts[i]
		if p.Partition == 0 {
			return kv.Errorf(kv.Invalid, "part %d of a commit must name its partition", i)
		}
		if err := t.add(p.Reads, p.Spans, p.Writes); err != nil {
			return err
		}
	}
	return t.check()
}

// totals accumulates the key count and size of a commit over all its parts.
type totals struct{ keys, bytes int }

func (t *totals) check() *kv.Error {
	if t.keys > kv.CommitKeysMax {
		return kv.LimitError("keys of one commit", kv.CommitKeysMax, int64(t.keys), "split it into several commits")
	}
	if t.bytes > kv.CommitBytesMax {
		return kv.LimitError("bytes of one commit", kv.CommitBytesMax, int64(t.bytes), "split it into several commits")
	}
	return nil
}

// add validates and counts a commit's reads and writes in one partition.
func (t *totals) add(reads []kv.ReadMark, spans []kv.Span, writes []kv.Write) *kv.Error {
	n := len(writes) + len(reads) + len(spans)
	if n == 0 {
		return kv.Errorf(kv.Invalid, "a commit must read or write something in each of its partitions")
	}
	t.keys += n
	if t.keys > kv.CommitKeysMax {
		return t.check()
	}
	for i := range writes {
		w := &writes[i]
		if err := checkKey(w.Key); err != nil {
			return err
		}
		for _, v := range [][]byte{w.Value, w.Expect.Value} {
			if len(v) > kv.ValueBytesMax {
				return kv.LimitError("value bytes", kv.ValueBytesMax, int64(len(v)),
					"split the value across several keys")
			}
		}
		t.bytes += len(w.Key) + len(w.Value)
	}
	for _, r := range reads {
		if err := checkKey(r.Key); err != nil {
			return err
		}
		t.bytes += r.Bytes()
	}
	return nil
}
