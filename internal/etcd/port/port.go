// Package port connects package api to a running node. A Port owns the listening sockets
// for one revisioned keyspace. It looks the keyspace up, creates it if necessary, and runs an
// api.Server for it. If the keyspace is dropped, the Port serves the next keyspace of that
// name.
//
// The server's requests reach the keyspace's leader through the node's router (routedStore), or go
// directly to the node's own replica (localReplica).
package port

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/kvd-db/kvd/internal/etcd/api"
	"github.com/kvd-db/kvd/internal/host"
	"github.com/kvd-db/kvd/internal/logging"
	"github.com/kvd-db/kvd/internal/router"
	"github.com/kvd-db/kvd/internal/server"
	"github.com/kvd-db/kvd/internal/transport/certs"
	"github.com/kvd-db/kvd/kv"
)

// Options configure a Port.
type Options struct {
	// Keyspace is the name of the revisioned keyspace to serve.
	Keyspace string
	// Addresses are TCP addresses that have the node's certificates and rules, and Sockets are
	// further ones. There must be at least one. The first is advertised in the member list.
	Addresses []string
	Sockets   []Socket
	// Monitoring lists the sockets that serve only metrics and health checks.
	Monitoring []Socket
	// Certs holds the certificates of the sockets that have TLS set.
	Certs *certs.Folder
	// Upkeep, if set, is applied to the keyspace whenever the port starts to serve it.
	Upkeep *Upkeep
	// ProgressInterval is the interval between watch progress notifications. Zero selects
	// api.ProgressEveryDefault.
	ProgressInterval time.Duration
	// ScratchDir is the directory for temporary snapshot files.
	ScratchDir string
	// AuthToken is the value of etcd's flag --auth-token. If it is empty, kvd's own tokens are used.
	AuthToken string
	// RootPassword, if set, makes the port enable authentication before it serves a keyspace.
	RootPassword []byte
	// Anonymous, RootManages, TokenTTL and PasswordCost are the fields of api.Options.
	Anonymous, RootManages bool
	TokenTTL               time.Duration
	PasswordCost           int

	// The following fields are those of api.Options.
	Origins, Hosts                                        []string
	TxnOpsMax, RequestBytesMax                            int
	KeepaliveInterval, KeepaliveTimeout, KeepaliveMinTime time.Duration
	AlarmsFailHealth, DisarmAlarms, NoGateway             bool

	Name                 string
	ClientURLs, PeerURLs []string
	StrictReconfig       bool
	LearnersMax          int
	KeepPeerURLs         bool

	// OnMembers, if set, receives the member list about once per second, and after each change
	// through this port. It may be called concurrently. current is false if the leader did not
	// respond, and the list is then this node's own, or empty.
	OnMembers func(members []kv.Member, current bool)
}

// Node holds the parts of a started node that a Port uses.
type Node struct {
	Host    *host.Host
	Clients *server.Server
	Log     hclog.Logger
}

// Port serves one keyspace to etcd clients, on one or more addresses.
type Port struct {
	opts    Options
	jwt     *api.JWT // parsed from opts.AuthToken
	sockets []socket
	opened  chan struct{}              // closed once the port serves or has stopped trying
	server  atomic.Pointer[api.Server] // the current server; nil before the first
	cancel  context.CancelFunc
	group   sync.WaitGroup

	acceptor   *certs.Acceptor // nil without Options.Certs
	monitoring []socket
	monitor    atomic.Pointer[http.Handler] // the handler of the current server
}

// Listen binds the addresses, so that a conflict is reported before the node starts. Connections
// are not accepted until Open is called. The caller must call Close.
func Listen(o Options) (*Port, error) {
	jwt, err := api.ParseAuthToken(o.AuthToken)
	if err != nil {
		return nil, err
	}
	p := &Port{opts: o, jwt: jwt, opened: make(chan struct{}), cancel: func() {}}
	var all []Socket
	for _, a := range o.Addresses {
		all = append(all, Socket{Network: "tcp", Address: a})
	}
	if p.sockets, err = listenOnAll(append(all, o.Sockets...)); err == nil {
		p.monitoring, err = listenOnAll(o.Monitoring)
	}
	if err != nil {
		p.Close()
		return nil, err
	}
	if o.Certs != nil {
		p.acceptor = certs.NewAcceptor(o.Certs)
	}
	return p, nil
}

// Addresses returns the bound addresses, in the order of the options.
func (p *Port) Addresses() []string {
	bound := make([]string, len(p.sockets))
	for i, l := range p.sockets {
		bound[i] = l.Addr().String()
	}
	return bound
}

// Open starts serving in the background, and adds a health check for stalled watches to the node.
func (p *Port) Open(n Node) {
	ctx, cancel := context.WithCancel(context.Background())
	p.cancel = cancel
	n.Host.AddCheck(func() []kv.Problem {
		if s := p.server.Load(); s != nil {
			return s.Problems()
		}
		return nil
	})
	p.group.Go(func() { p.serve(ctx, n) })
	p.group.Go(func() { p.warnOfOpenAccess(ctx, n) })
	p.group.Go(func() { p.serveMonitoring(ctx, n) })
	if p.opts.OnMembers != nil {
		p.group.Go(func() { membership{n, p.opts.OnMembers}.follow(ctx) })
	}
	if p.opts.Certs != nil {
		n.Host.WatchCerts("etcd", p.opts.Certs) // all ports share one set
	}
}

// Await blocks until the port serves requests and is in the member list, or until ctx is done.
func (p *Port) Await(ctx context.Context) {
	select {
	case <-p.opened:
	case <-ctx.Done():
	}
	if s := p.server.Load(); s != nil {
		select {
		case <-s.Announced():
		case <-ctx.Done():
		}
	}
}

// Drain refuses new calls, and waits until the calls in flight have finished or ctx is done.
func (p *Port) Drain(ctx context.Context) {
	if s := p.server.Load(); s != nil {
		s.Drain(ctx)
	}
}

// Close terminates all calls and releases the addresses. It may be called more than once.
func (p *Port) Close() {
	p.cancel()
	p.group.Wait()
	for _, l := range slices.Concat(p.sockets, p.monitoring) {
		_ = l.Close() // still open only if the port never served
	}
}

// droppedDrainMax is how long clients get to receive the errors that end their streams after a drop.
// It is short because the port accepts no connections in that time.
const droppedDrainMax = 3 * time.Second

// serve serves clients until ctx is done. If the keyspace is dropped, it fails all streams, closes the
// connections, and starts over with a new keyspace of the same name.
func (p *Port) serve(ctx context.Context, n Node) {
	opened := sync.OnceFunc(func() { close(p.opened) })
	defer opened()
	r, log := n.Clients.Router(), logging.Rare(n.Log.Named("etcd").With("keyspace", p.opts.Keyspace))
	var ports []net.Listener
	for _, s := range p.sockets {
		ports = append(ports, s.Listener)
	}
	for {
		serving := make(chan struct{})
		ports = p.accept(ctx, n, ports, serving)
		m, err := p.findOrCreate(ctx, n, log)
		if err != nil {
			closeAll(ports)
			return
		}
		store := routedStore{router: r, keyspace: m.Keyspaces[0], missing: make(chan struct{}, 1)}
		s := p.serveKeyspace(ctx, n, m, store, ports)
		close(serving)
		p.group.Go(func() { // without a majority this waits, while the port serves local reads
			defer opened()
			if u := p.opts.Upkeep; u != nil {
				u.apply(ctx, r, p.opts.Keyspace, log)
			}
			if p.opts.Name != "" {
				select {
				case <-n.Host.Rejoined():
				case <-ctx.Done():
				}
			}
			if ctx.Err() == nil {
				log.Info("ready to serve client requests") // etcd's words, for which scripts wait
			}
		})
		dropped := p.awaitDrop(ctx, store)
		if dropped {
			draining, cancel := context.WithTimeout(ctx, droppedDrainMax)
			s.DrainDropped(draining)
			cancel()
		}
		s.Close() // also closes the sockets
		if !dropped {
			return
		}
		log.Warn("keyspace of the etcd port was dropped; switching to a new keyspace with the same name")
		ports = p.listenAgain(ctx, r, log)
		if ports == nil {
			return
		}
	}
}

// accept starts accepting connections before the api.Server exists. After a restart, the TLS
// handshakes of many clients then overlap with the Raft elections. Requests wait until the serving
// channel is closed.
func (p *Port) accept(
	ctx context.Context, n Node, sockets []net.Listener, serving <-chan struct{},
) (ports []net.Listener) {
	protocols := api.ProtocolsOf(func() *api.Server {
		select {
		case <-serving:
			return p.server.Load()
		case <-ctx.Done():
			return nil
		}
	})
	for i, l := range sockets {
		ports = append(ports, p.open(n, p.sockets[i].Socket, l, protocols))
	}
	return ports
}

func closeAll(ports []net.Listener) {
	for _, l := range ports {
		_ = l.Close() // no request has been served on it
	}
}

func (p *Port) serveKeyspace(
	ctx context.Context, n Node, m *kv.Topology, store routedStore, ports []net.Listener,
) *api.Server {
	replica := localReplica{n, m.Keyspaces[0], m.Partitions[0].Descriptor.Partition}
	s := api.New(p.withAuth(ctx, n, api.Options{
		Store: store, Keyspace: m.Keyspaces[0].ID, Cluster: m.ClusterID, Member: n.Host.Info().ID,
		Floor: m.Keyspaces[0].RevisionFloor(), URL: p.url(n), Replica: replica, Storage: replica,
		Nodes: n.Host.KnownNodes,
		MoveLeader: func(ctx context.Context, to kv.NodeID) *kv.Error {
			_, err := store.router.Admin(ctx, "",
				&kv.AdminRequest{MoveLeader: &kv.MoveLeader{Partition: m.Partitions[0].Descriptor.Partition, To: to}})
			n.Host.Audit(ctx, api.UserOf(ctx), "MoveLeader", fmt.Sprintf("keyspace=%q to=%d", p.opts.Keyspace, to), err)
			return err
		},
		KeepLeader: func(ctx context.Context, on kv.NodeID) *kv.Error {
			_, err := store.router.Admin(ctx, "", &kv.AdminRequest{
				MoveLeader: &kv.MoveLeader{Partition: m.Partitions[0].Descriptor.Partition, To: on, Keep: true},
			})
			return err
		},
		ProgressEvery: p.opts.ProgressInterval, Scratch: p.opts.ScratchDir,
		Guard: n.Host.Guard(), Meter: n.Host.Meter(),
		Farthest:    n.Host.Farthest,
		ReportRetry: store.router.ReportRetry,
		Memory:      n.Host.Port().Budget, Pacing: n.Host.Port().Pacing, Metrics: n.Host.Metrics(),
		Shedder: n.Host.Port().Shedder,

		Origins: p.opts.Origins, Hosts: p.opts.Hosts, TxnOpsMax: p.opts.TxnOpsMax,
		RequestBytesMax: p.opts.RequestBytesMax, AlarmsFailHealth: p.opts.AlarmsFailHealth,
		KeepaliveInterval: p.opts.KeepaliveInterval, KeepaliveTimeout: p.opts.KeepaliveTimeout,
		KeepaliveMinTime: p.opts.KeepaliveMinTime,
		NoGateway:        p.opts.NoGateway, DisarmAlarms: p.opts.DisarmAlarms,

		Membership: membership{n, p.opts.OnMembers}, KeepPeerURLs: p.opts.KeepPeerURLs, Name: p.opts.Name,
		ClientURLs: p.opts.ClientURLs, PeerURLs: p.peerURLs(n),
		StrictReconfig: p.opts.StrictReconfig, LearnersMax: p.opts.LearnersMax,
		Joined: n.Host.Joined, JoinedBefore: n.Host.JoinedBefore,
		Indexes: replica.Indexes, Rejoined: p.rejoined(n),
	}))
	p.server.Store(s)
	p.monitor.Store(new(s.Monitoring()))
	for _, l := range ports {
		s.Serve(l)
	}
	return s
}

// rejoined returns api.Options.Rejoined. It is nil unless the node stands in for an etcd member,
// because the other keyspaces of a native node are no concern of etcd's tools.
func (p *Port) rejoined(n Node) <-chan struct{} {
	if p.opts.Name == "" {
		return nil
	}
	return n.Host.Rejoined()
}

// listenAgain binds the addresses again after the previous server has closed them. It retries until
// it succeeds, and returns nil if ctx is done first.
func (p *Port) listenAgain(ctx context.Context, r *router.Router, log hclog.Logger) []net.Listener {
	ports := make([]net.Listener, 0, len(p.sockets))
	for failures := 0; len(ports) < len(p.sockets); {
		s := p.sockets[len(ports)]
		l, err := s.listen(s.Addr().String())
		if err == nil {
			ports = append(ports, l)
			continue
		}
		log.Warn("cannot reopen the etcd port; retrying", "error", err)
		failures++
		if !r.Wait(ctx, r.Jitter(failures)) {
			closeAll(ports)
			return nil
		}
	}
	return ports
}
