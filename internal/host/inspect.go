package host

import (
	"context"

	"google.golang.org/grpc"

	"github.com/kvd-db/kvd/internal/host/heat"
	"github.com/kvd-db/kvd/internal/node"
	"github.com/kvd-db/kvd/internal/transport/identity"
	"github.com/kvd-db/kvd/internal/transport/proof"
	"github.com/kvd-db/kvd/kv"
)

// This file reports the state of a node and its cluster during an outage. No method here needs a
// leader or waits for an event loop after its context is done.

// KnownNodes returns the nodes of the cluster as last known to this node. While the node is waiting
// for its cluster, it returns the --join addresses, without IDs.
func (h *Host) KnownNodes() []kv.NodeInfo {
	if h.running.Load() == nil {
		var nodes []kv.NodeInfo
		for _, address := range h.life.process.Join {
			nodes = append(nodes, kv.NodeInfo{Address: address})
		}
		return nodes
	}
	if registry := h.addresses.registry.Load(); registry != nil {
		return h.addresses.book.WithAnnounced(*registry)
	}
	return h.addresses.book.WithAnnounced(h.dir.Current().Peers)
}

// Samples returns the sampled keys of the requests that this node has served, and the current time
// on the clock that numbers the sampling intervals.
func (h *Host) Samples(r heat.Resolution, keysMax int) (samples []heat.Sample, unixNanos int64) {
	now := steadyUnixNanos(stopwatch())
	return h.metrics.requests.keys.Samples(now, r, keysMax), now
}

// SlowRequests returns the most recent slow requests, oldest first.
func (h *Host) SlowRequests() []kv.SlowRequest { return h.metrics.requests.slow.all() }

// CoreState returns the partition map and the most recent events from this node's replica of the
// core, which may be stale.
func (h *Host) CoreState(ctx context.Context, events int) (*kv.AdminResponse, error) {
	r := h.running.Load()
	if r == nil {
		return nil, h.notRunning()
	}
	if err := h.Alive(); err != nil { // requests would pile up in a stuck loop's inbox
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
	case <-r.ended:
		return nil, h.notRunning()
	case <-ctx.Done():
		return nil, errLoopTimeout
	}
}

// drawn returns the last timestamp that this node has obtained from the oracle, with its age. It returns
// the zero value if the event loop does not respond.
func (h *Host) drawn(ctx context.Context) kv.Drawn {
	r := h.running.Load()
	if r == nil || h.Alive() != nil {
		return kv.Drawn{}
	}
	result := make(chan kv.Drawn, 1)
	r.loops[0].do(func(n *node.Node, now kv.Instant) { result <- n.Drawn(now) })
	select {
	case d := <-result:
		return d
	case <-r.ended:
	case <-ctx.Done():
	}
	return kv.Drawn{}
}

var errLoopTimeout = kv.Errorf(kv.Timeout, "an event loop of the node did not respond in time")

// Inspect is like Admin, but for read-only requests: it returns as soon as ctx is done, without
// waiting for the event loop.
func (h *Host) Inspect(ctx context.Context, q *kv.AdminRequest) (*kv.AdminResponse, error) {
	if err := h.Alive(); err != nil { // bounds the goroutines that wait for a stuck loop
		return nil, err
	}
	var a *kv.AdminResponse
	done := make(chan error, 1)
	go func() { // exits at the loop's first iteration after ctx is done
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

// DialNode returns a gRPC connection to another node, using this node's certificate if it has one.
// Its calls fail at a node of another cluster. The caller must close the connection.
func (h *Host) DialNode(address string) (*grpc.ClientConn, error) {
	if h.ClusterID() == 0 { // the nodes that it waits for have no cluster either
		return h.dialRouted(address)
	}
	transport, options := h.optionsThrough(address, h.Route(connectPeer))
	return identity.Within(h, proof.Proof{Instance: h.instance}, transport).NewClient(address, options...)
}
