package daemon

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/kvd-db/kvd/internal/etcd/flags"
	"github.com/kvd-db/kvd/internal/server"
	"github.com/kvd-db/kvd/internal/transport/certs"
	"github.com/kvd-db/kvd/kv"
)

// etcdEvents logs events in etcd's words, for which start scripts wait. It has no port, but lives as
// long as the listeners do.
type etcdEvents struct {
	config *config
	ports  listeners
	urls   []flags.URL
	cancel context.CancelFunc
	group  sync.WaitGroup
}

// addEtcdEvents puts the events first, so that they end before the ports close.
func addEtcdEvents(c *config, e *flags.Config) {
	events := &etcdEvents{config: c, ports: c.listeners, urls: e.Services[0].Listen, cancel: func() {}}
	c.listeners = append(listeners{events}, c.listeners...)
}

func (*etcdEvents) check(*config) error     { return nil }
func (*etcdEvents) listen() error           { return nil }
func (*etcdEvents) Watchers() (string, int) { return "", 0 }
func (*etcdEvents) ready() string           { return "" }
func (*etcdEvents) Await(context.Context)   {}
func (*etcdEvents) Drain(context.Context)   {}

func (e *etcdEvents) Close() {
	e.cancel()
	e.group.Wait()
}

func (e *etcdEvents) open(n listenerNode) {
	ctx, cancel := context.WithCancel(context.Background())
	e.cancel = cancel
	n.log = n.log.Named("etcd")
	e.group.Go(func() { e.logServing(ctx, n) })
	e.group.Go(func() {
		const askEvery = time.Second
		for !e.logPeers(ctx, n) && n.clients.Router().Wait(ctx, askEvery) {
		}
	})
}

func (e *etcdEvents) logServing(ctx context.Context, n listenerNode) {
	e.ports.await(ctx)
	if ctx.Err() != nil {
		return
	}
	n.log.Info("published local member to cluster through raft")
	n.log.Info("now serving peer/client/metrics")
	n.log.Info("grpc service status changed", "status", "SERVING")
	for _, u := range e.urls { // the detail is the message of etcd 3.4
		if u.TLS {
			n.log.Info("serving client traffic securely", "detail", "serving client requests on "+u.Address)
		} else {
			n.log.Info("serving client traffic insecurely; this is strongly discouraged!", "detail", "serving insecure client requests on "+u.Address)
		}
	}
}

// logPeers logs that the node is connected, and returns false if it is not yet. Scripts take the
// message as proof of membership, so the core's leader must also list the node.
func (e *etcdEvents) logPeers(ctx context.Context, n listenerNode) bool {
	ask := func(address string, q *kv.AdminRequest) (*kv.AdminResponse, error) {
		ctx, cancel := context.WithTimeout(ctx, 3*time.Second) // a peer that is down must not hide the others
		defer cancel()
		if address == "" {
			return n.host.Admin(ctx, q)
		}
		return server.AdminDialer{
			Certs: e.config.host.Network.Dialer(), Connect: n.host.Route(certs.TCP),
		}.Ask(ctx, address, q)
	}
	self := n.host.Info().ID
	listsSelf := func(address string) bool {
		a, err := ask(address, &kv.AdminRequest{Status: &kv.StatusQuery{Members: &kv.MembersQuery{}}})
		return err == nil && a.Members != nil &&
			slices.ContainsFunc(a.Members.Members, func(m kv.Member) bool { return m.ID == self })
	}
	for _, p := range n.host.KnownNodes() {
		if p.ID == self || p.Replaced {
			continue
		}
		a, err := ask(p.Address, &kv.AdminRequest{Topology: &kv.TopologyQuery{Local: true}})
		if err == nil && a.Topology != nil && a.Topology.ClusterID == n.host.ClusterID() &&
			(listsSelf(p.Address) || listsSelf("")) {
			n.log.Info("established TCP streaming connection with remote peer",
				"remote-peer-id", fmt.Sprintf("%x", uint64(p.ID)))
			return true
		}
	}
	return false
}
