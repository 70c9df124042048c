package console

import (
	"context"
	"net/http"
	"time"

	"google.golang.org/grpc"

	"github.com/kvd-db/kvd/access"
	"github.com/kvd-db/kvd/host/heat"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/consolepb"
)

// Node is what the console needs of the node that serves it. host.Host has it, and says what each method does.
type Node interface {
	Info() kv.NodeInfo
	KnownNodes() []kv.NodeInfo
	DialNode(address string) (*grpc.ClientConn, error)
	Inspect(context.Context, *kv.AdminRequest) (*kv.AdminResponse, error)
	CoreState(ctx context.Context, events int) (*kv.AdminResponse, error)
	Samples(r heat.Resolution, keysMax int) (samples []heat.Sample, unixNanos int64)
	SlowRequests() []kv.SlowRequest
	Guard() *access.Guard
	Policy() *kv.Policy
	Quotas() []kv.Quota
}

// Options are what the console cannot ask its node.
type Options struct {
	Version string // of the program
	// Names are the host names of this node, with or without a port. Plain HTTP is served under these, localhost and IP addresses.
	Names []string
	// FormatKey prints a user's key with printable characters only.
	FormatKey func([]byte) string
}

// Console serves the page, and answers the consoles of other nodes.
type Console struct {
	node    Node
	options Options
	service *service
	peers   *peers
	routes  *http.ServeMux

	snapshots cache[*snapshot]
	samples   [heat.Resolutions]cache[*sampleSet]
}

// New makes the console of a node, which need not have started. Nothing runs until somebody asks.
func New(n Node, o Options) *Console {
	c := &Console{node: n, options: o, service: &service{node: n, version: o.Version, started: time.Now()}, peers: &peers{dial: n.DialNode}}
	c.routes = c.newRoutes()
	return c
}

// Register adds the service that other nodes call.
func (c *Console) Register(r grpc.ServiceRegistrar) { consolepb.RegisterConsoleServer(r, c.service) }

// Close ends the connections to other nodes.
func (c *Console) Close() { c.peers.close() }
