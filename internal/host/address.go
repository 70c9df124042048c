package host

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/kvd-db/kvd/internal/lifecycle"
	"github.com/kvd-db/kvd/internal/lifecycle/peering"
	"github.com/kvd-db/kvd/internal/transport/identity"
	"github.com/kvd-db/kvd/kv"
)

// addresses holds the addresses of the cluster's nodes, which package lifecycle keeps up to date.
type addresses struct {
	book     *peering.AddressBook
	registry atomic.Pointer[[]kv.NodeInfo] // latest registry received since startup, or nil
}

// An admin call to another node may take peerCallTimeout, and peerCallRoundTrips on top: five for a new
// connection with TLS through a relay, and one each for the call, its forwarding and a commit.
const (
	peerCallTimeout    = time.Second
	peerCallRoundTrips = 8
)

func (h *Host) callTimeout() time.Duration { return peerCallTimeout + peerCallRoundTrips*h.Farthest() }

// sleep waits for d and returns true, or returns false as soon as ctx is done.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}

// saveRegistry publishes a new node registry and persists it in the background for the next start.
// An event loop calls it, and must not wait for the sync.
func (h *Host) saveRegistry(self kv.NodeInfo, nodes []kv.NodeInfo) {
	h.addresses.registry.Store(&nodes)
	h.decide(func(p *lifecycle.Process) { p.NoteRegistry(self, nodes) })
	h.group.Go(func() {
		h.decide(func(p *lifecycle.Process) { p.SaveRegistry(task{host: h, ctx: context.Background()}) })
	})
}

// registeredAddress returns this node's address in the registry, or "" if it is not known yet.
func (h *Host) registeredAddress() string {
	if nodes := h.addresses.registry.Load(); nodes != nil {
		return lifecycle.AddressIn(*nodes, h.dir.Current().Node)
	}
	return ""
}

// askCore sends an admin request to the core's leader. If this node cannot serve it, askCore tries
// each connected peer, starting with the presumed leader.
func (h *Host) askCore(ctx context.Context, r *running, req *kv.AdminRequest) (*kv.AdminResponse, error) {
	ask := func(call func(context.Context) (*kv.AdminResponse, error)) (a *kv.AdminResponse, err error, final bool) {
		one, cancel := context.WithTimeout(ctx, h.callTimeout())
		defer cancel()
		a, err = call(one)
		return a, err, err == nil || !lifecycle.RetriesElsewhere(err)
	}
	a, err, final := ask(func(ctx context.Context) (*kv.AdminResponse, error) { return h.Admin(ctx, req) })
	if final || h.options.Admin == nil {
		return a, err
	}
	for _, id := range r.peers.Reached(kv.AsError(err).Leader) {
		a, err, final = ask(func(ctx context.Context) (*kv.AdminResponse, error) {
			return h.options.Admin(identity.Expect(ctx, h), h.addresses.book.Find(id), req)
		})
		if final {
			break
		}
	}
	return a, err
}

// isAdvertised reports whether a node of the cluster advertises an address. The store gets a new
// registry only after a sync, by when clients may have asked for the new node.
func (h *Host) isAdvertised(address string) bool {
	nodes := h.dir.Current().Peers
	if latest := h.addresses.registry.Load(); latest != nil {
		nodes = slices.Concat(nodes, *latest)
	}
	return slices.ContainsFunc(h.withCurrentAddresses(nodes), func(n kv.NodeInfo) bool {
		return n.Address == address && !n.Replaced
	})
}

// withCurrentAddresses returns a copy of the registry for clients, with each node's most recently
// announced address in place of the registered one.
func (h *Host) withCurrentAddresses(nodes []kv.NodeInfo) []kv.NodeInfo {
	nodes = h.addresses.book.WithAnnounced(nodes)
	self := h.dir.Current().Node
	for i := range nodes {
		if nodes[i].ID == self && !nodes[i].Replaced {
			nodes[i].Address = h.address
		}
	}
	return nodes
}
