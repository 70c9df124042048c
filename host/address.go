package host

import (
	"cmp"
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/kvd-db/kvd/host/internal/link"
	"github.com/kvd-db/kvd/internal/backoff"
	"github.com/kvd-db/kvd/internal/cadence"
	"github.com/kvd-db/kvd/internal/identity"
	"github.com/kvd-db/kvd/kv"
)

// addresses keeps the addresses of the cluster's nodes up to date. All nodes may restart at new
// addresses, but the registry can change only after a majority has reconnected. So a node that
// cannot reach a peer queries the --join addresses and tries the addresses that they report (see
// link.AddressBook). Each node also registers its own address until the registry contains it.
type addresses struct {
	book     *link.AddressBook
	registry atomic.Pointer[[]kv.NodeInfo] // latest registry received since startup, or nil
}

const registerCheckEvery = 250 * time.Millisecond // interval between checks of this node's registry entry

var (
	// peerSearch is the pause between rounds of --join queries.
	peerSearch = backoff.Policy{Min: 500 * time.Millisecond, Max: 30 * time.Second}
	// registerBackoff is the pause between registrations. The updated registry reaches some nodes late.
	registerBackoff = backoff.Policy{Min: 2 * time.Second, Max: time.Minute}
)

// findMissingPeers queries the --join addresses, with backoff, whenever a peer has no link. It runs
// until ctx is done.
func (h *Host) findMissingPeers(ctx context.Context, r *running) {
	pause := peerSearch.Min
	for !h.options.portless() && sleep(ctx, pause) {
		if len(r.peers.Missing()) == 0 {
			pause = cadence.Until(peerSearch.Min)
			continue
		}
		h.bootstrap.hello(ctx)
		pause = peerSearch.Next(max(pause, peerSearch.Min))
	}
}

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
func (h *Host) saveRegistry(nodes []kv.NodeInfo) {
	h.addresses.registry.Store(&nodes)
	h.group.Go(func() {
		err := h.dir.Update(func(s *Store) {
			newest := *h.addresses.registry.Load() // not nodes: these goroutines may run out of order
			s.Peers = h.addresses.book.WithAnnounced(newest)
			s.Address = cmp.Or(addressIn(newest, s.Node), s.Address)
		})
		if err != nil {
			h.retryLog.Error("failed to save the node registry", "error", err)
		}
	})
}

// registeredAddress returns this node's address in the registry, or "" if it is not known yet.
func (h *Host) registeredAddress() string {
	if nodes := h.addresses.registry.Load(); nodes != nil {
		return addressIn(*nodes, h.dir.Current().Node)
	}
	return ""
}

// isRegistered reports whether the core has listed a node since this process started.
func (h *Host) isRegistered(id kv.NodeID) bool {
	nodes := h.addresses.registry.Load()
	return nodes != nil && addressIn(*nodes, id) != ""
}

func addressIn(registry []kv.NodeInfo, id kv.NodeID) string {
	for _, n := range registry {
		if n.ID == id {
			return n.Address
		}
	}
	return ""
}

// registerAddress registers this node's address whenever the registry holds a different one. It
// relies only on the registry, not on earlier responses or on the store file, and runs until ctx is
// done.
func (h *Host) registerAddress(ctx context.Context, r *running) {
	r.peers.AwaitLink(ctx) // a second process with this node's ID exits before this returns
	pause, next, said := registerBackoff.Min, time.Now(), ""
	for cadence.Wait(ctx, registerCheckEvery) {
		before := h.registeredAddress()
		if before == "" || before == h.address || time.Now().Before(next) {
			continue
		}
		if _, err := h.askCore(ctx, r, &kv.AdminRequest{Join: h.bootstrap.joinRequest()}); err != nil {
			if text := err.Error(); text != said && !slices.Contains(retryElsewhere, kv.KindOf(err)) {
				said = text
				h.retryLog.Warn("failed to register this node's new address", "address", h.address, "error", text)
			}
			continue
		}
		h.options.Log.Info("registered this node's new address", "address", h.address, "before", before)
		next, pause = time.Now().Add(pause), registerBackoff.Next(pause)
	}
}

// askCore sends an admin request to the core's leader. If this node cannot serve it, askCore tries
// each connected peer, starting with the presumed leader.
func (h *Host) askCore(ctx context.Context, r *running, req *kv.AdminRequest) (*kv.AdminResponse, error) {
	ask := func(call func(context.Context) (*kv.AdminResponse, error)) (a *kv.AdminResponse, err error, final bool) {
		one, cancel := context.WithTimeout(ctx, peerCallTimeout)
		defer cancel()
		a, err = call(one)
		return a, err, err == nil || !slices.Contains(retryElsewhere, kv.KindOf(err))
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

// retryElsewhere lists the error kinds after which a request may succeed on another node.
var retryElsewhere = []kv.Kind{kv.NotLeader, kv.Unavailable, kv.Timeout, kv.Canceled, kv.Ambiguous}

// isAdvertised reports whether a node of the cluster advertises an address. The store gets a new
// registry only after a sync, by when clients may have asked for the new node.
func (h *Host) isAdvertised(address string) bool {
	nodes := h.dir.Current().Peers
	if latest := h.addresses.registry.Load(); latest != nil {
		nodes = slices.Concat(nodes, *latest)
	}
	return slices.ContainsFunc(h.withCurrentAddresses(nodes), func(n kv.NodeInfo) bool { return n.Address == address && !n.Replaced })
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
