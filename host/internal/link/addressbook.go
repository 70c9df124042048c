package link

import (
	"cmp"
	"slices"
	"sync"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/peerpb"
)

// AddressBook is where the nodes of the cluster may be. The registry may be older than what a node says of itself, or newer: so
// all that was heard is kept, and tried in turn until the node itself answers.
type AddressBook struct {
	mu    sync.Mutex
	nodes map[kv.NodeID]*nodeAddresses
}

// nodeAddresses is where one node may be.
type nodeAddresses struct {
	registered string   // in the registry
	announced  string   // by the node itself, and not found to be wrong; empty: nothing
	tries      []string // where to look for it, the first one next
}

// triesMax is how many addresses of one node are kept.
const triesMax = 4

func NewAddressBook() *AddressBook { return &AddressBook{nodes: map[kv.NodeID]*nodeAddresses{}} }

func (b *AddressBook) of(id kv.NodeID) *nodeAddresses {
	p := b.nodes[id]
	if p == nil {
		p = &nodeAddresses{}
		b.nodes[id] = p
	}
	return p
}

// setRegistry takes over the registry. What a node has said itself is tried before: it registers that as soon as it can.
func (b *AddressBook) setRegistry(nodes []kv.NodeInfo) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, n := range nodes {
		if n.Replaced {
			delete(b.nodes, n.ID)
			continue
		}
		p := b.of(n.ID)
		if p.registered != n.Address && p.announced == "" {
			p.prefer(n.Address)
		}
		p.registered = n.Address
	}
}

// announce notes what a node says of itself over a link.
func (b *AddressBook) announce(id kv.NodeID, address string) {
	if id == 0 || address == "" {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	p := b.of(id)
	p.announced = address
	p.prefer(address)
}

// Suggest notes where a node may be as well: that is tried after all that is known already.
func (b *AddressBook) Suggest(id kv.NodeID, address string) {
	if id == 0 || address == "" {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	p := b.of(id)
	if !slices.Contains(p.tries, address) {
		p.tries = append(p.tries[:min(len(p.tries), triesMax-1)], address)
	}
}

// prefer makes an address the next to be tried.
func (p *nodeAddresses) prefer(address string) {
	others := slices.DeleteFunc(p.tries, func(a string) bool { return a == address })
	p.tries = append([]string{address}, others[:min(len(others), triesMax-1)]...)
}

// Find is where to look for a node now; empty if nothing is known of it.
func (b *AddressBook) Find(id kv.NodeID) string {
	b.mu.Lock()
	defer b.mu.Unlock()
	if p := b.nodes[id]; p != nil && len(p.tries) > 0 {
		return p.tries[0]
	}
	return ""
}

// notFound says that a node was not found at an address. It reports whether there is another one to try.
func (b *AddressBook) notFound(id kv.NodeID, address string) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	p := b.nodes[id]
	if p == nil || len(p.tries) == 0 {
		return false
	}
	if p.announced == address {
		p.announced = ""
	}
	if p.tries[0] == address {
		p.tries = append(p.tries[1:], address)
	}
	if p.registered != "" && !slices.Contains(p.tries, p.registered) {
		p.prefer(p.registered)
	}
	return p.tries[0] != address
}

// All is where each node is, as far as it is known here.
func (b *AddressBook) All() []*peerpb.Whereabouts {
	b.mu.Lock()
	defer b.mu.Unlock()
	var list []*peerpb.Whereabouts
	for id, p := range b.nodes {
		if address := cmp.Or(p.announced, p.registered); address != "" {
			list = append(list, &peerpb.Whereabouts{NodeId: uint64(id), Address: address})
		}
	}
	return list
}

// WithAnnounced is the registry with what its nodes have said of themselves since.
func (b *AddressBook) WithAnnounced(nodes []kv.NodeInfo) []kv.NodeInfo {
	b.mu.Lock()
	defer b.mu.Unlock()
	out := slices.Clone(nodes)
	for i := range out {
		if p := b.nodes[out[i].ID]; p != nil && p.announced != "" && !out[i].Replaced {
			out[i].Address = p.announced
		}
	}
	return out
}
