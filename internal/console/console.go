package console

import (
	"context"
	"net/http"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"github.com/kvd-db/kvd/internal/access"
	"github.com/kvd-db/kvd/internal/access/usage"
	"github.com/kvd-db/kvd/internal/host/activity"
	"github.com/kvd-db/kvd/internal/host/heat"
	"github.com/kvd-db/kvd/internal/router"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/consolepb"
)

// Node is the console's interface to the node that serves it. host.Host implements and documents
// it.
type Node interface {
	Info() kv.NodeInfo
	ClusterID() uint64
	KnownNodes() []kv.NodeInfo
	DialNode(address string) (*grpc.ClientConn, error)
	Inspect(context.Context, *kv.AdminRequest) (*kv.AdminResponse, error)
	CoreState(ctx context.Context, events int) (*kv.AdminResponse, error)
	Samples(r heat.Resolution, keysMax int) (samples []heat.Sample, unixNanos int64)
	SlowRequests() []kv.SlowRequest
	Guard() *access.Guard
	Policy() *kv.Policy
	Quotas() []kv.Quota
	Farthest() time.Duration
}

// Options holds the settings that the console cannot get from its Node.
type Options struct {
	Version string // version of the kvd binary
	// Names holds this node's host names, with or without a port. Plain HTTP is served only for
	// these names, localhost and IP addresses.
	Names []string
	// DataAccess selects the viewers who may see keys and values. See also Console.SetRouter.
	DataAccess DataAccess
	// Trend and Watches are the node's recorders. Without them, the node contributes nothing to the
	// charts and to the list of watchers.
	Trend   *activity.Trend
	Watches *activity.Watches
	// EtcdWatchers, if set, returns the number of watchers on the node's etcd ports, by keyspace.
	EtcdWatchers func() map[string]int64
	// Meter, if set, lists the node's clients, and audits the console's own.
	Meter *usage.Meter
}

// Console serves the web page and responds to the consoles of other nodes.
type Console struct {
	node    Node
	options Options
	service *service
	peers   *peers
	routes  *http.ServeMux

	snapshots     cache[*snapshot]
	samples       [heat.Resolutions]cache[*sampleSet]
	trends        cache[*trend]
	coordinations cache[*coordination]

	router    atomic.Pointer[router.Router] // nil until the node has started
	dataReads chan struct{}                 // a semaphore
}

// New returns the console of a node, which need not have started yet. The console does no work
// until it receives a request.
func New(n Node, o Options) *Console {
	c := &Console{
		node: n, options: o,
		service: &service{node: n, options: o, started: time.Now()},
		peers:   &peers{node: n},
	}
	c.dataReads = make(chan struct{}, dataReadsMax)
	c.routes = c.newRoutes()
	return c
}

// Register registers the gRPC services that other nodes' consoles call.
func (c *Console) Register(r grpc.ServiceRegistrar) {
	consolepb.RegisterConsoleServer(r, c.service)
	consolepb.RegisterChartsServer(r, c.service)
}

// Close closes the connections to other nodes.
func (c *Console) Close() { c.peers.close() }
