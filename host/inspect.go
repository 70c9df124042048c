package host

import (
	"context"

	"google.golang.org/grpc"

	"github.com/kvd-db/kvd/host/heat"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/node"
)

// What a node can tell of itself and of its cluster when things go wrong. Nothing here needs a leader, and nothing waits for an
// event loop beyond the end of its context.

// KnownNodes are the nodes of the cluster as this one has last heard of them. While it waits for its cluster they are the addresses
// of --join, without ids.
func (h *Host) KnownNodes() []kv.NodeInfo {
	if h.running.Load() == nil {
		var nodes []kv.NodeInfo
		for _, address := range h.options.joinList(h.address) {
			nodes = append(nodes, kv.NodeInfo{Address: address})
		}
		return nodes
	}
	if registry := h.addresses.registry.Load(); registry != nil {
		return h.addresses.book.WithAnnounced(*registry)
	}
	return h.addresses.book.WithAnnounced(h.dir.Current().Peers)
}

// Samples are the sampled keys of the requests that this node has answered, and the time by which their intervals are numbered.
func (h *Host) Samples(r heat.Resolution, keysMax int) (samples []heat.Sample, unixNanos int64) {
	now := steadyUnixNanos(stopwatch())
	return h.metrics.requests.keys.Samples(now, r, keysMax), now
}

// SlowRequests are the newest requests that took long, the oldest first.
func (h *Host) SlowRequests() []kv.SlowRequest { return h.metrics.requests.slow.all() }

// CoreState is the map and the newest events in this node's replica of the core, which may be behind.
func (h *Host) CoreState(ctx context.Context, events int) (*kv.AdminResponse, error) {
	r := h.running.Load()
	if r == nil {
		return nil, h.notRunning()
	}
	if err := h.Alive(); err != nil { // questions would pile up in the inbox
		return nil, err
	}
	state := make(chan *kv.AdminResponse, 1)
	r.loops[0].do(func(n *node.Node, _ kv.Instant) { state <- n.CoreState(events) })
	select {
	case a := <-state:
		if a == nil {
			return nil, kv.Errorf(kv.NotFound, "this node holds no replica of the cluster's core")
		}
		return a, nil
	case <-ctx.Done():
		return nil, errLoopTimeout
	}
}

var errLoopTimeout = kv.Errorf(kv.Timeout, "an event loop of the node did not answer in time")

// Inspect is Admin for questions that change nothing: the answer is given up when the context ends.
func (h *Host) Inspect(ctx context.Context, q *kv.AdminRequest) (*kv.AdminResponse, error) {
	if err := h.Alive(); err != nil { // this bounds the goroutines that wait for a stuck loop
		return nil, err
	}
	var a *kv.AdminResponse
	done := make(chan error, 1)
	go func() { // it ends with the loop's next turn after the context
		var err error
		a, err = h.Admin(ctx, q)
		done <- err
	}()
	select {
	case err := <-done:
		return a, err
	case <-ctx.Done():
		return nil, errLoopTimeout
	}
}

// DialNode makes a gRPC connection to another node, with this node's certificate if it has one. The caller closes it.
func (h *Host) DialNode(address string) (*grpc.ClientConn, error) {
	return dialPeer(address, h.options.Network.Dialer().Credentials(address, nil))
}
