// Package assembly puts a node together from a host, the server for its clients, and the sweeper of
// expired keys, and starts and stops them in the right order. It changes no process-wide state.
package assembly

import (
	"context"
	"math/bits"
	"net"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"google.golang.org/grpc"

	"github.com/kvd-db/kvd/internal/expiry"
	"github.com/kvd-db/kvd/internal/expiry/index"
	"github.com/kvd-db/kvd/internal/host"
	"github.com/kvd-db/kvd/internal/logging"
	"github.com/kvd-db/kvd/internal/node"
	"github.com/kvd-db/kvd/internal/server"
	"github.com/kvd-db/kvd/internal/transport/certs"
	"github.com/kvd-db/kvd/internal/transport/mux"
	"github.com/kvd-db/kvd/kv"
)

// Options configures a node. Only Host is required.
type Options struct {
	Host     host.Options                    // Open sets Admin, Expiry and Services
	Server   server.Options                  // Open sets Certs and Log
	Backend  func(*host.Host) server.Backend // wraps the host for the server
	Register func(grpc.ServiceRegistrar)     // adds services to the node's port
}

// Node is an assembled node. To stop it gracefully, call Host.Drain, FinishCalls and Close.
type Node struct {
	Host   *host.Host
	Server *server.Server // nil until Start

	expiry  *expiry.Service
	sweeper *index.Sweeper // nil unless Start has succeeded
	stop    func()         // ends the work of Start; set with sweeper
	log     hclog.Logger
}

// Open locks the data directory and binds the node's addresses.
func Open(o Options) (_ *Node, err error) {
	if bits.UintSize < 64 { // a node relies on the range of int, and on the alignment of atomic fields
		return nil, kv.Errorf(kv.Invalid, "a node cannot run on the 32-bit architecture %s; build for 64 bits, or connect to a node that runs elsewhere", runtime.GOARCH)
	}
	if o.Host.Log == nil {
		o.Host.Log = hclog.NewNullLogger()
	}
	n := &Node{log: o.Host.Log, expiry: expiry.NewService()}
	o.Host.Expiry = func(loop int, r node.ExpiryReport) { n.expiry.Report(loop, r.Leases, r.Delays, r.Backlog) }
	o.Server.Certs = o.Host.Network.Dialer()
	o.Server.Log = n.log.Named("doors")
	var opened atomic.Pointer[host.Host] // a restarting member of kvd etcd makes calls during host.Open
	connect := func(ctx context.Context, address string) (net.Conn, error) {
		if h := opened.Load(); h != nil {
			return h.Route(certs.TCP)(ctx, address)
		}
		return certs.TCP(ctx, address)
	}
	o.Host.Admin = server.AdminDialer{Certs: o.Server.Certs, Connect: connect}.Ask
	o.Host.Services = func(r grpc.ServiceRegistrar, h *host.Host) mux.Protocols {
		var backend server.Backend = h
		if o.Backend != nil {
			backend = o.Backend(h)
		}
		n.Server = server.Register(r, backend, o.Server)
		if o.Register != nil {
			o.Register(r)
		}
		return n.Server.Protocols()
	}
	if n.Host, err = host.Open(o.Host); err != nil {
		return nil, err
	}
	opened.Store(n.Host)
	return n, nil
}

// Start starts the node. At a first start, it waits for the other nodes until ctx is done. prepare
// may be nil; it runs once the node serves, and before the keys of leases begin to expire.
func (n *Node) Start(ctx context.Context, prepare func(context.Context) error) error {
	err := n.Host.Start(ctx)
	if err == nil && prepare != nil {
		err = prepare(ctx)
	}
	if err != nil {
		return err
	}
	n.sweeper = index.Start(index.Options{
		Router: n.Server.Router(), Node: n.Host.Info().ID, Log: logging.Rare(n.log.Named("expiry")), Service: n.expiry,
	})
	running, cancel := context.WithCancel(context.Background())
	var polling sync.WaitGroup
	polling.Go(func() { n.expiry.Run(running, n.Server.Router(), n.Host.LeasesEnded) })
	n.stop = func() {
		cancel()
		n.sweeper.Close()
		polling.Wait()
	}
	n.Host.AddMetrics(n.expiry.Metrics())
	n.Host.AddCheck(n.expiry.Problems)
	return nil
}

// AwaitCluster waits until the node has received a timestamp from the oracle, which shows that the
// cluster is formed and accepts requests. It fails only if ctx is done first.
func (n *Node) AwaitCluster(ctx context.Context) error {
	for !n.Host.Answered() {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(5 * time.Millisecond):
		}
	}
	return nil
}

// Sweep deletes the keys that have expired on the only node of a cluster, and returns when that is done or
// ctx is. It is for a process that may end before the background work does.
func (n *Node) Sweep(ctx context.Context, progress *index.Progress) {
	n.sweeper.Sweep(ctx, progress)
	if n.Host.InProcess() != nil {
		n.Host.Sweep(ctx)
		n.expiry.Poll(ctx, n.Server.Router(), func(ended []kv.LeaseID) {
			n.Host.LeasesEnded(ended)
			n.Host.Sweep(ctx)
		})
	}
}

// FinishCalls refuses new calls, and waits until those in flight have finished or ctx is done.
func (n *Node) FinishCalls(ctx context.Context) {
	var pipes sync.WaitGroup
	pipes.Go(func() { n.Server.Drain(ctx) })
	n.Host.FinishCalls(ctx)
	pipes.Wait()
}

// Close stops the node. It may be called before Start, or after Start has returned.
func (n *Node) Close() error {
	if n.sweeper != nil {
		n.stop()
	}
	if n.Server != nil {
		_ = n.Server.Close() // never fails
	}
	return n.Host.Close()
}
