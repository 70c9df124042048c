package host

import (
	"context"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// Submit passes a batch of requests to the node, so that one wake-up serves them all. It does not
// wait for the responses. The caller may reuse the slice afterwards, but Submit may have reordered
// it.
func (h *Host) Submit(batch []*kv.Submission) {
	r := h.running.Load()
	if r == nil {
		h.refuse(batch, func(*kv.Request) *kv.Error { return h.notRunning() })
		return
	}
	if r.behind() {
		batch = h.refuse(batch, r.refuseWrite)
	}
	if q := h.quotas.Load(); q != nil {
		batch = h.refuse(batch, q.admit)
	}
	r.loops.admit(batch)
}

// refuse rejects each request for which why returns an error, and returns the remaining requests.
func (h *Host) refuse(batch []*kv.Submission, why func(*kv.Request) *kv.Error) []*kv.Submission {
	kept := make([]*kv.Submission, 0, len(batch))
	for _, s := range batch {
		if err := why(s.Request); err != nil {
			h.metrics.requests.refuse(s, err)
			continue
		}
		kept = append(kept, s)
	}
	return kept
}

func (h *Host) notRunning() *kv.Error {
	if h.draining.Load() {
		return errStopping
	}
	return kv.Errorf(kv.Unavailable,
		"the node at %s is starting or waiting for the rest of its cluster", h.address).
		WithRemedy("; try again")
}

// Cancel reports that the caller no longer waits for a submission. The submission still receives
// exactly one response.
func (h *Host) Cancel(s *kv.Submission) {
	if r := h.running.Load(); r != nil && !r.loops.of(s.Request.Partition).admitter.cancel(s) {
		r.loops.cancelSubmission(s)
	}
}

// Admin executes an admin request for the core or for this node. A non-nil error is a *kv.Error.
func (h *Host) Admin(ctx context.Context, req *kv.AdminRequest) (*kv.AdminResponse, error) {
	r := h.running.Load()
	if r == nil {
		return nil, h.notRunning()
	}
	if req.NodeStatus != nil && req.NodeStatus.Slow { // bypass the event loops, which may be what is slow
		return &kv.AdminResponse{Node: &kv.NodeStatus{Info: h.Info(), Slow: h.metrics.requests.slow.all()}}, nil
	}
	if req.NodeStatus != nil && req.NodeStatus.Hot {
		return &kv.AdminResponse{Node: &kv.NodeStatus{
			Info: h.Info(),
			Hot:  h.metrics.requests.keys.Hot(steadyUnixNanos(stopwatch())),
		}}, nil
	}
	if req.NodeStatus != nil && req.NodeStatus.Clients {
		return &kv.AdminResponse{Node: &kv.NodeStatus{
			Info:    h.Info(),
			Clients: h.meter.Clients(),
			Audited: h.meter.Audit != nil,
		}}, nil
	}
	if req.NodeStatus != nil && req.NodeStatus.Peers {
		return &kv.AdminResponse{Node: &kv.NodeStatus{Info: h.Info(), Peers: r.peers.Status()}}, nil
	}
	if a, err := h.answerStale(ctx, req); a != nil || err != nil {
		return a, err
	}
	a, err := r.loops.admin(ctx, req)
	if err == nil && a.Node != nil {
		a.Node.Peers = r.peers.Status()
	}
	if err == nil && a.Topology != nil {
		if req.Topology != nil && a.Topology.ClusterID == 0 { // the map lacks even the keyspace default
			return nil, h.notRunning()
		}
		a.Topology.Nodes = h.withCurrentAddresses(a.Topology.Nodes)
	}
	return a, err
}

// Info returns this node's registry entry, with its current address.
func (h *Host) Info() kv.NodeInfo {
	if r := h.running.Load(); r != nil {
		info := *r.info.Load()
		info.Address = h.address
		return info
	}
	return kv.NodeInfo{ID: kv.NodeID(h.node.Load()), Address: h.address, Locality: h.options.Locality}
}

// AddressOf returns the most likely address of another node, or "" if none is known.
func (h *Host) AddressOf(n kv.NodeID) string { return h.addresses.book.Find(n) }

// Answered reports whether the timestamp oracle has responded to this node since startup, which
// means that the cluster is formed and accepts requests.
func (h *Host) Answered() bool {
	if r := h.running.Load(); r != nil {
		return r.loops.sum(func(s *published) int64 { return s.answered.Load() }) > 0
	}
	return false
}

// Observed returns the newest timestamp that this node has observed.
func (h *Host) Observed() kv.Timestamp {
	if r := h.running.Load(); r != nil {
		return r.loops.observed()
	}
	return 0
}

// Enforce installs the access policy and the quotas most recently received from the core. It must
// not be called concurrently.
func (h *Host) Enforce(a *kv.PolicyAnswer) {
	if a.Policy != nil {
		h.policy.Store(a.Policy)
		h.meter.SetPolicy(a.Policy)
		h.guard.SetPolicy(a.Policy)
	}
	h.quotas.Store(h.quotas.Load().next(a.Quotas, h.Policy(), time.Now()))
}

// Policy returns the access policy, or nil if none has been received from the core yet.
func (h *Host) Policy() *kv.Policy { return h.policy.Load() }

// Quotas returns the limit and usage of each keyspace that has a quota, as last reported by the
// core.
func (h *Host) Quotas() []kv.Quota {
	if q := h.quotas.Load(); q != nil {
		return q.all
	}
	return nil
}
