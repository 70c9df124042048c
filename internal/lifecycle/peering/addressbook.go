package peering

import (
	"cmp"
	"maps"
	"slices"
	"sync"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/peerpb"
)

// AddressBook records the candidate addresses of the cluster's nodes. The registry may be older or
// newer than the address that a node announces, so the book keeps several addresses per node, which
// are tried in turn until the node responds. It is safe for concurrent use.
type AddressBook struct {
	mu    sync.Mutex
	nodes map[kv.NodeID]*nodeAddresses
}

// nodeAddresses holds the candidate addresses of one node.
type nodeAddresses struct {
	registered string   // address in the registry
	announced  string   // address announced by the node; cleared if dialing it fails
	tries      []string // candidates, in the order in which they will be tried
}

// triesMax is the number of candidate addresses kept per node.
const triesMax = 4

// NewAddressBook returns an empty book.
func NewAddressBook() *AddressBook { return &AddressBook{nodes: map[kv.NodeID]*nodeAddresses{}} }

func (b *AddressBook) of(id kv.NodeID) *nodeAddresses {
	p := b.nodes[id]
	if p == nil {
		p = &nodeAddresses{}
		b.nodes[id] = p
	}
	return p
}

// SetRegistry records the addresses in the registry and forgets replaced nodes. An address that a
// node announced itself keeps priority, because the node will register it as soon as it can.
func (b *AddressBook) SetRegistry(nodes []kv.NodeInfo) {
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

// Announce records the address that a node reported in a link handshake, and tries it first.
func (b *AddressBook) Announce(id kv.NodeID, address string) {
	if id == 0 || address == "" {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	p := b.of(id)
	p.announced = address
	p.prefer(address)
}

// Suggest adds a candidate address for a node, to be tried after those already known.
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

// prefer moves an address to the front of the candidates.
func (p *nodeAddresses) prefer(address string) {
	others := slices.DeleteFunc(p.tries, func(a string) bool { return a == address })
	p.tries = append([]string{address}, others[:min(len(others), triesMax-1)]...)
}

// Find returns the address to try next for a node, or "" if none is known.
func (b *AddressBook) Find(id kv.NodeID) string {
	b.mu.Lock()
	defer b.mu.Unlock()
	if p := b.nodes[id]; p != nil && len(p.tries) > 0 {
		return p.tries[0]
	}
	return ""
}

// Lists reports whether an address is the registered or the announced one of a node.
func (b *AddressBook) Lists(id kv.NodeID, address string) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	p := b.nodes[id]
	return p != nil && (p.registered == address || p.announced == address)
}

// NotFound records that a node was not reached at an address. It reports whether there is another
// address to try.
func (b *AddressBook) NotFound(id kv.NodeID, address string) bool {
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

// All returns the best known address of each node, in the order of their IDs.
func (b *AddressBook) All() []*peerpb.Whereabouts {
	b.mu.Lock()
	defer b.mu.Unlock()
	var list []*peerpb.Whereabouts
	for _, id := range slices.Sorted(maps.Keys(b.nodes)) {
		p := b.nodes[id]
		if address := cmp.Or(p.announced, p.registered); address != "" {
			list = append(list, &peerpb.Whereabouts{NodeId: uint64(id), Address: address})
		}
	}
	return list
}

// WithAnnounced returns a copy of the registry in which announced addresses replace the registered
// ones.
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
