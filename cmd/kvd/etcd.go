package main

import (
	"context"
	"fmt"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/kvd-db/kvd/client/router"
	"github.com/kvd-db/kvd/etcdapi"
	"github.com/kvd-db/kvd/kv"
)

// This file and package etcdapi are all of kvd that knows etcd. So no other file names it: it adds itself.
func init() {
	settings = append(settings,
		list("etcd-listen", "HOST:PORT[=KEYSPACE]", "port for clients of etcd: they find a revisioned keyspace there, \"etcd\" if none is named, which is made if there is none. May be given several times", addEtcdPort),
		duration("etcd-progress-interval", "10m", "how often a watcher of etcd's that wants it is told how far it is though nothing has changed", setEtcdProgress))
}

// etcdDoor serves one keyspace to clients of etcd.
type etcdDoor struct {
	keyspace  string
	addresses []string // as they were asked for
	progress  time.Duration
	data      string // the node's folder
	ports     []net.Listener
	opened    chan struct{}                  // closed when it serves, or never will
	server    atomic.Pointer[etcdapi.Server] // the newest one; nil: none yet
	cancel    context.CancelFunc
	group     sync.WaitGroup
}

func addEtcdPort(c *config, v string) error {
	address, keyspace, named := strings.Cut(v, "=")
	if !named {
		keyspace = "etcd"
	}
	c.host.Limits.Ports++
	for _, d := range c.doors {
		if d, ok := d.(*etcdDoor); ok && d.keyspace == keyspace {
			d.addresses = append(d.addresses, address)
			return nil
		}
	}
	c.doors = append(c.doors, &etcdDoor{keyspace: keyspace, addresses: []string{address}, opened: make(chan struct{}), cancel: func() {}})
	return nil
}

func setEtcdProgress(c *config, every time.Duration) {
	for _, d := range c.doors {
		if d, ok := d.(*etcdDoor); ok {
			d.progress = every
		}
	}
}

func (d *etcdDoor) check(c *config) error {
	d.data = c.host.Data
	for _, a := range d.addresses {
		if err := c.host.Network.CheckListen("etcd-listen", a); err != nil {
			return err
		}
	}
	if d.keyspace == "" || len(d.keyspace) > kv.KeyspaceNameBytesMax {
		return kv.Errorf(kv.Invalid, "--etcd-listen %s=%s: the name of a keyspace has 1 to %d bytes", d.addresses[0], d.keyspace, kv.KeyspaceNameBytesMax)
	}
	return nil
}

func (d *etcdDoor) listen() error {
	for _, a := range d.addresses {
		l, err := net.Listen("tcp", a)
		if err != nil {
			d.close()
			return kv.Errorf(kv.Unavailable, "cannot listen on %s: %v: stop what uses it, or give another --etcd-listen", a, err)
		}
		d.ports = append(d.ports, l)
	}
	return nil
}

// ready names the ports in the form of the setting.
func (d *etcdDoor) ready() (s string) {
	for _, l := range d.ports {
		s += " etcd=" + l.Addr().String()
		if d.keyspace != "etcd" {
			s += "=" + d.keyspace
		}
	}
	return s
}

func (d *etcdDoor) open(n doorNode) {
	ctx, cancel := context.WithCancel(context.Background())
	d.cancel = cancel
	n.host.AddCheck(func() []kv.Problem {
		if s := d.server.Load(); s != nil {
			return s.Problems()
		}
		return nil
	})
	d.group.Go(func() { d.serve(ctx, n) })
}

func (d *etcdDoor) await(ctx context.Context) {
	select {
	case <-d.opened:
	case <-ctx.Done():
	}
}

func (d *etcdDoor) drain(ctx context.Context) {
	if s := d.server.Load(); s != nil {
		s.Drain(ctx)
	}
}

func (d *etcdDoor) close() {
	d.cancel()
	d.group.Wait()
	for _, l := range d.ports {
		_ = l.Close() // if it never served
	}
}

// serve serves clients until ctx ends. If the keyspace is dropped, it serves the one that gets its name.
func (d *etcdDoor) serve(ctx context.Context, n doorNode) {
	opened := sync.OnceFunc(func() { close(d.opened) })
	defer opened()
	r, log := n.clients.Router(), n.log.Named("etcd").With("keyspace", d.keyspace)
	for ports := d.ports; ; {
		serving := make(chan struct{})
		ports = d.accept(ctx, n, ports, serving)
		m, err := d.find(ctx, n, log)
		if err != nil {
			closeAll(ports)
			return
		}
		store := etcdStore{router: r, keyspace: m.Keyspaces[0], missing: make(chan struct{}, 1)}
		s := d.serveKeyspace(n, m, store, ports)
		close(serving)
		opened()
		dropped := d.awaitDrop(ctx, store)
		s.Close() // and with it the ports
		if !dropped {
			return
		}
		log.Warn("the keyspace of etcd's clients was dropped: they get another one of its name")
		if ports = d.listenAgain(ctx, r, log); ports == nil {
			return
		}
	}
}

// accept begins to accept connections before there is a server for them. After a restart, the TLS
// handshakes of a crowd of clients then overlap with the elections. Requests wait until serving is
// closed.
func (d *etcdDoor) accept(ctx context.Context, n doorNode, sockets []net.Listener, serving <-chan struct{}) (ports []net.Listener) {
	protocols := etcdapi.ProtocolsOf(func() *etcdapi.Server {
		select {
		case <-serving:
			return d.server.Load()
		case <-ctx.Done():
			return nil
		}
	})
	for _, l := range sockets {
		ports = append(ports, n.host.OpenPort("etcd "+l.Addr().String(), l, protocols))
	}
	return ports
}

func closeAll(ports []net.Listener) {
	for _, l := range ports {
		_ = l.Close() // nobody is there
	}
}

func (d *etcdDoor) serveKeyspace(n doorNode, m *kv.Topology, store etcdStore, ports []net.Listener) *etcdapi.Server {
	scheme := "http://"
	if n.host.HasCerts() {
		scheme = "https://"
	}
	replica := etcdReplica{n, m.Keyspaces[0], m.Partitions[0].Descriptor.Partition}
	s := etcdapi.New(etcdapi.Options{
		Store: store, Keyspace: m.Keyspaces[0].ID, Cluster: m.ClusterID, Member: n.host.Info().ID,
		URL: scheme + d.reachable(n.host.Address()), Replica: replica, Storage: replica,
		Nodes: n.host.KnownNodes,
		MoveLeader: func(ctx context.Context, to kv.NodeID) *kv.Error {
			_, err := store.router.Admin(ctx, "", &kv.AdminRequest{MoveLeader: &kv.MoveLeader{Partition: m.Partitions[0].Descriptor.Partition, To: to}})
			n.host.Audit(ctx, n.host.Guard().CallerOf(ctx).Rights().User(), "MoveLeader", fmt.Sprintf("keyspace=%q to=%d", d.keyspace, to), err)
			return err
		},
		ProgressEvery: d.progress, Scratch: d.data, Guard: n.host.Guard(), Version: n.host.Version,
		Memory: n.host.Port().Budget,
	})
	d.server.Store(s)
	for _, l := range ports {
		s.Serve(l)
	}
	return s
}

// awaitDrop waits until the keyspace is dropped; false: ctx ended first. The store tells when something is missing, which may be a key.
func (d *etcdDoor) awaitDrop(ctx context.Context, s etcdStore) bool {
	const atMostEvery = time.Second
	for {
		select {
		case <-s.missing:
		case <-ctx.Done():
			return false
		}
		a, err := s.router.Admin(ctx, "", &kv.AdminRequest{Topology: &kv.TopologyQuery{Keyspace: d.keyspace}})
		if err != nil && err.Kind == kv.NotFound || err == nil && a.Topology.Keyspaces[0].ID != s.keyspace.ID {
			return true
		}
		if !s.router.Wait(ctx, atMostEvery) {
			return false
		}
	}
}

// listenAgain takes the ports again that were closed; nil: ctx ended first.
func (d *etcdDoor) listenAgain(ctx context.Context, r *router.Router, log hclog.Logger) []net.Listener {
	ports := make([]net.Listener, 0, len(d.ports))
	for failures := 0; len(ports) < len(d.ports); {
		l, err := net.Listen("tcp", d.ports[len(ports)].Addr().String())
		if err == nil {
			ports = append(ports, l)
			continue
		}
		log.Warn("clients of etcd wait for their port", "why", err)
		if failures++; !r.Wait(ctx, r.Jitter(failures)) {
			closeAll(ports)
			return nil
		}
	}
	return ports
}

// reachable is where others find the first port: on the host by which the node is known, if it is on all interfaces.
func (d *etcdDoor) reachable(node string) string {
	given, _, _ := net.SplitHostPort(d.addresses[0])
	host, port, _ := net.SplitHostPort(d.ports[0].Addr().String())
	if ip := net.ParseIP(given); given == "" || ip != nil && ip.IsUnspecified() {
		host, _, _ = net.SplitHostPort(node)
	} else if ip == nil {
		host = given
	}
	return net.JoinHostPort(host, port)
}

// find waits until the cluster has the keyspace, and makes it if there is none.
func (d *etcdDoor) find(ctx context.Context, n doorNode, log hclog.Logger) (*kv.Topology, error) {
	r := n.clients.Router()
	for failures := 0; ; failures++ {
		a, err := d.lookUp(ctx, n, time.Second<<min(failures, 3))
		if err != nil && err.Kind == kv.NotFound {
			if _, err = r.Admin(ctx, "", &kv.AdminRequest{CreateKeyspace: &kv.CreateKeyspace{Name: d.keyspace, Scheme: kv.SchemeRevisioned}}); err == nil || err.Kind == kv.Exists {
				continue
			}
		}
		if err == nil && a.Topology.Keyspaces[0].Scheme != kv.SchemeRevisioned {
			err = kv.Errorf(kv.Invalid, "it has the scheme %s: etcd's clients need a revisioned keyspace, name another", a.Topology.Keyspaces[0].Scheme)
		}
		if err == nil {
			return a.Topology, nil
		}
		if failures%10 == 1 {
			log.Warn("clients of etcd wait for their keyspace", "why", err.Message)
		}
		if !r.Wait(ctx, r.Jitter(failures)) {
			return nil, err
		}
	}
}

// lookUp asks the core's leader for the keyspace. If that takes too long, this node's replica of the
// core may know it, so a node that starts during an outage serves what it has. Should the keyspace
// have been dropped meanwhile, awaitDrop finds out.
func (d *etcdDoor) lookUp(ctx context.Context, n doorNode, timeout time.Duration) (*kv.AdminResponse, *kv.Error) {
	remote, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	a, err := n.clients.Router().Admin(remote, "", &kv.AdminRequest{Topology: &kv.TopologyQuery{Keyspace: d.keyspace}})
	if err == nil || err.Kind == kv.NotFound {
		return a, err
	}
	if a, failed := n.host.Admin(ctx, &kv.AdminRequest{Topology: &kv.TopologyQuery{Keyspace: d.keyspace, Local: true}}); failed == nil {
		return a, nil
	}
	return nil, err
}

// etcdReplica is this node's replica of the keyspace.
type etcdReplica struct {
	node      doorNode
	keyspace  kv.Keyspace
	partition kv.PartitionID
}

// Ask implements etcdapi.Replica.
func (r etcdReplica) Ask(ctx context.Context, q *kv.Revised) (*kv.Response, *kv.Error) {
	return r.node.clients.ReadReplica(ctx, r.partition, q)
}

// Leader implements etcdapi.Replica.
func (r etcdReplica) Leader(ctx context.Context) (kv.NodeID, bool) {
	return r.node.host.KnownLeader(ctx, r.partition)
}

// Bytes implements etcdapi.Storage.
func (r etcdReplica) Bytes(ctx context.Context) (stored, onDisk int64, ok bool) {
	return r.node.host.ReplicaBytes(ctx, r.partition)
}

// Quota implements etcdapi.Storage.
func (r etcdReplica) Quota() (kv.Quota, bool) {
	for _, q := range r.node.host.Quotas() {
		if q.Keyspace == r.keyspace.ID {
			return q, true
		}
	}
	return kv.Quota{}, false
}

// OutOfSpace implements etcdapi.Storage.
func (r etcdReplica) OutOfSpace(ctx context.Context) bool {
	return r.node.host.OutOfSpace(ctx, r.partition)
}

// Defragment implements etcdapi.Storage.
func (r etcdReplica) Defragment(ctx context.Context) *kv.Error {
	return r.node.host.Defragment(ctx, r.keyspace, r.partition)
}

// etcdStore is the keyspace as etcdapi asks it.
type etcdStore struct {
	router   *router.Router
	keyspace kv.Keyspace
	missing  chan struct{} // has room for one: something was not found
}

// ReportRetry logs the permanent errors of the background tasks of etcdapi.
func (s etcdStore) ReportRetry(task string, err *kv.Error) { s.router.ReportRetry(task, err) }

// Ask implements etcdapi.Store.
func (s etcdStore) Ask(ctx context.Context, q *kv.Revised) (*kv.Response, *kv.Error) {
	a, err := s.router.Revised(ctx, s.keyspace, q)
	if err != nil && err.Kind == kv.NotFound {
		select {
		case s.missing <- struct{}{}:
		default:
		}
	}
	return a, err
}
