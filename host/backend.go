package host

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// Submit hands requests to the node, all at once, so that one wake-up serves them all. It
// blocks for no answer; the slice is the caller's again when it returns, in any order.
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
	r.loops.submit(batch)
}

// refuse answers those requests that why names a reason for, and returns the others.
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
	return kv.Errorf(kv.Unavailable, "the node at %s is starting, or waits for the others of its cluster: try again", h.address)
}

// Cancel tells that nobody waits for a submission any more. The answer comes all the same, unless it has
// come already.
func (h *Host) Cancel(s *kv.Submission) {
	if r := h.running.Load(); r != nil {
		r.loops.cancel(atomic.LoadUint64(&s.Handle))
	}
}

// Admin answers a question to the core or to this node. Its error is a *kv.Error.
func (h *Host) Admin(ctx context.Context, req *kv.AdminRequest) (*kv.AdminResponse, error) {
	r := h.running.Load()
	if r == nil {
		return nil, h.notRunning()
	}
	if req.NodeStatus != nil && req.NodeStatus.Slow { // it is wanted most when the loops are slow
		return &kv.AdminResponse{Node: &kv.NodeStatus{Info: h.Info(), Slow: h.metrics.requests.slow.all()}}, nil
	}
	if a, err := h.answerStale(ctx, req); a != nil || err != nil {
		return a, err
	}
	a, err := r.loops.admin(ctx, req)
	if err == nil && a.Node != nil {
		a.Node.Peers = r.peers.Status()
	}
	if err == nil && a.Topology != nil {
		a.Topology.Nodes = h.withCurrentAddresses(a.Topology.Nodes)
	}
	return a, err
}

// Info is this node's entry of the registry, with the address at which it is.
func (h *Host) Info() kv.NodeInfo {
	if r := h.running.Load(); r != nil {
		info := *r.info.Load()
		info.Address = h.address
		return info
	}
	return kv.NodeInfo{Address: h.address, Locality: h.options.Locality}
}

// AddressOf is where another node is, as this one believes; "" if it does not know.
func (h *Host) AddressOf(n kv.NodeID) string { return h.addresses.book.Find(n) }

// Answered reports whether the oracle has answered this node since it started: the cluster is formed, and takes commands.
func (h *Host) Answered() bool {
	if r := h.running.Load(); r != nil {
		return r.loops.sum(func(s *published) int64 { return s.answered.Load() }) > 0
	}
	return false
}

// Observed is the newest timestamp that this node has observed.
func (h *Host) Observed() kv.Timestamp {
	if r := h.running.Load(); r != nil {
		return r.loops.observed()
	}
	return 0
}

// Enforce has the node go by the core's newest answer. Calls do not overlap.
func (h *Host) Enforce(a *kv.PolicyAnswer) {
	if a.Policy != nil {
		h.policy.Store(a.Policy)
		h.guard.SetPolicy(a.Policy)
	}
	h.quotas.Store(h.quotas.Load().next(a.Quotas, h.Policy(), time.Now()))
}

// Policy is who may do what; nil until the core has told it.
func (h *Host) Policy() *kv.Policy { return h.policy.Load() }

// Quotas is how full the keyspaces with a quota are, as the core has told it last.
func (h *Host) Quotas() []kv.Quota {
	if q := h.quotas.Load(); q != nil {
		return q.all
	}
	return nil
}
