package host

import (
	"cmp"
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/kvd-db/kvd/host/internal/link"
	"github.com/kvd-db/kvd/kv"
)

// addresses keeps right what is known of the nodes' addresses. All nodes may come back at other ones, and the registry can
// only be changed by a majority that has found together again. So nodes that miss each other ask around by --join,
// try what they hear (link.AddressBook), and each registers its address until the registry has it.
type addresses struct {
	book     *link.AddressBook
	registry atomic.Pointer[[]kv.NodeInfo] // as last heard since the start; nil: not yet
}

const (
	peerSearchMin      = 500 * time.Millisecond // from one question to all of --join to the next, while a node is missing
	peerSearchMax      = 30 * time.Second
	registerCheckEvery = 200 * time.Millisecond // how often this node's entry in the registry is looked at
	registerBackoffMin = 2 * time.Second        // from one registration to the next: to some nodes the registry comes late
	registerBackoffMax = time.Minute
)

// checkJoinList asks the nodes of --join who they are: nodes of another cluster are a mistake
// that must not go on, and the others may have new addresses.
func (h *Host) checkJoinList(ctx context.Context) error {
	s := h.dir.Current()
	peers := slices.Clone(s.Peers)
	answers := h.bootstrap.hello(ctx)
	if err := h.bootstrap.findDuplicate(ctx, answers); err != nil {
		return err
	}
	for _, in := range answers {
		id := kv.NodeID(in.GetNodeId())
		switch {
		case in == nil || in.GetNonce() == s.Nonce || in.GetClusterId() == 0:
		case in.GetClusterId() != s.Cluster:
			return kv.Errorf(kv.Denied, "the data directory %s belongs to node %d of cluster %016x, the node at %s to cluster %016x: correct --join, or give the right --data (an empty one comes as a new node)",
				h.dir.Path(), s.Node, s.Cluster, in.GetAddress(), in.GetClusterId())
		case !slices.ContainsFunc(peers, func(p kv.NodeInfo) bool { return p.ID == id }):
			peers = append(peers, kv.NodeInfo{ID: id, Address: in.GetAddress(), Locality: in.GetLocality(), Nonce: in.GetNonce()})
		}
	}
	return h.dir.Update(func(s *Store) { s.Peers = peers })
}

// findMissingPeers asks around for as long as a node is missing.
func (h *Host) findMissingPeers(ctx context.Context, r *running) {
	pause := peerSearchMin
	for sleep(ctx, pause) {
		if len(r.peers.Missing()) == 0 {
			pause = peerSearchMin
			continue
		}
		h.bootstrap.hello(ctx)
		pause = min(2*pause, peerSearchMax)
	}
}

// sleep reports whether the context still stands after so long.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}

// saveRegistry takes over the registry, and writes it down for the next start.
func (h *Host) saveRegistry(nodes []kv.NodeInfo) {
	h.addresses.registry.Store(&nodes)
	h.group.Go(func() {
		err := h.dir.Update(func(s *Store) {
			newest := *h.addresses.registry.Load() // whichever write comes first
			s.Peers = h.addresses.book.WithAnnounced(newest)
			s.Address = cmp.Or(addressIn(newest, s.Node), s.Address)
		})
		if err != nil {
			h.options.Log.Error("writing the registry down", "error", err)
		}
	})
}

// registeredAddress is the address of this node in the registry; empty if that was not heard yet.
func (h *Host) registeredAddress() string {
	if nodes := h.addresses.registry.Load(); nodes != nil {
		return addressIn(*nodes, h.dir.Current().Node)
	}
	return ""
}

func addressIn(registry []kv.NodeInfo, id kv.NodeID) string {
	for _, n := range registry {
		if n.ID == id {
			return n.Address
		}
	}
	return ""
}

// registerAddress registers this node's address whenever the registry has another one, whatever was answered or written down before.
func (h *Host) registerAddress(ctx context.Context, r *running) {
	r.peers.AwaitLink(ctx) // a copy of this node has ended by then
	pause, next, said := registerBackoffMin, time.Now(), ""
	for sleep(ctx, registerCheckEvery) {
		before := h.registeredAddress()
		if before == "" || before == h.address || time.Now().Before(next) {
			continue
		}
		join := &kv.JoinCluster{Address: h.address, Locality: h.options.Locality, Nonce: h.dir.Current().Nonce}
		if _, err := h.askCore(ctx, r, &kv.AdminRequest{Join: join}); err != nil {
			if text := err.Error(); text != said && !slices.Contains(retryElsewhere, kv.KindOf(err)) {
				said = text
				h.options.Log.Warn("this node's new address is not taken into the registry", "address", h.address, "error", text)
			}
			continue
		}
		h.options.Log.Info("this node's new address is in the registry", "address", h.address, "before", before)
		next, pause = time.Now().Add(pause), min(2*pause, registerBackoffMax)
	}
}

// askCore asks the leader of the core, through another node if this one does not reach it.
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
			return h.options.Admin(ctx, h.addresses.book.Find(id), req)
		})
		if final {
			break
		}
	}
	return a, err
}

// elsewhere are the kinds of errors after which another node may know better.
var retryElsewhere = []kv.Kind{kv.NotLeader, kv.Unavailable, kv.Timeout, kv.Canceled, kv.Ambiguous}

// withCurrentAddresses is the registry as clients should see it: with the addresses at which the nodes are.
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
