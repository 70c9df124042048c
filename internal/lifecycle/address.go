package lifecycle

import (
	"cmp"
	"slices"
	"time"

	"github.com/kvd-db/kvd/internal/lifecycle/peering"
	"github.com/kvd-db/kvd/internal/recovery/witness"
	"github.com/kvd-db/kvd/kv"
)

// All nodes may restart at new addresses, but the registry can change only after a majority has
// reconnected. So a node that cannot reach a peer queries the --join addresses, and its links try the
// addresses that they report. Each node also registers its own address until the registry contains it.

const (
	// The pause between rounds of --join queries doubles from peerSearchMin to peerSearchMax.
	peerSearchMin = 500 * time.Millisecond
	peerSearchMax = 30 * time.Second
	// registerCheckEvery is the interval between checks of this node's registry entry.
	registerCheckEvery = 250 * time.Millisecond
	// The pause between registrations doubles too. The updated registry reaches some nodes late.
	registerPauseMin = 2 * time.Second
	registerPauseMax = time.Minute
)

// NoteRegistry takes a new registry from the core, and this node's own entry. SaveRegistry must follow.
func (p *Process) NoteRegistry(self kv.NodeInfo, nodes []kv.NodeInfo) {
	p.registry = nodes
	p.replaced = self.Replaced
	p.Machine.Witness(func(s *witness.State) { s.Retain(nodes) })
}

// SaveRegistry persists the latest registry for the next start.
func (p *Process) SaveRegistry(t Task) {
	// Updates that wait for the disk may take their turns in any order, so only one task saves.
	p.registryChanged = true
	if p.savingRegistry {
		return
	}
	p.savingRegistry = true
	for p.registryChanged {
		p.registryChanged = false
		registry, peers := p.registry, p.Addresses.WithAnnounced(p.registry)
		err := t.UpdateStore(func(s *Store) {
			s.Peers = peers
			s.Address = cmp.Or(AddressIn(registry, s.Node), s.Address)
		})
		if err != nil {
			p.RareLog.Error("failed to save the node registry", "error", err)
		}
	}
	p.savingRegistry = false
}

// isRegistered reports whether the core has listed a node since this process started.
func (p *Process) isRegistered(id kv.NodeID) bool { return AddressIn(p.registry, id) != "" }

// AddressIn returns the address of a node in a registry, or "" if it is not listed.
func AddressIn(registry []kv.NodeInfo, id kv.NodeID) string {
	for _, n := range registry {
		if n.ID == id {
			return n.Address
		}
	}
	return ""
}

// findMissingPeers queries the --join addresses, with backoff, whenever a peer has no link.
func (p *Process) findMissingPeers(t Task) {
	for pause := peerSearchMin; !p.Portless && t.Sleep(pause); {
		if !slices.ContainsFunc(p.Node.Links(), func(l Link) bool { return !l.Up }) {
			pause = p.untilTick(peerSearchMin)
			continue
		}
		p.contactAll(t, p.Join, callTimeout)
		pause = min(2*max(pause, peerSearchMin), peerSearchMax)
	}
}

// registerAddress registers this node's address whenever the registry holds a different one. It
// relies only on the registry, not on earlier responses or on the store file.
func (p *Process) registerAddress(t Task) {
	p.awaitLink(t)
	pause, next, said := registerPauseMin, p.Machine.Now(), ""
	for t.Sleep(p.untilTick(registerCheckEvery)) {
		before := AddressIn(p.registry, p.Machine.Store().Node)
		if before == "" || before == p.Address || p.Machine.Now() < next {
			continue
		}
		if _, err := p.Node.AskCore(t, &kv.AdminRequest{Join: p.joinRequest()}); err != nil {
			if text := err.Error(); text != said && !RetriesElsewhere(err) {
				said = text
				p.RareLog.Warn("failed to register this node's new address", "address", p.Address, "error", text)
			}
			continue
		}
		p.Log.Info("registered this node's new address", "address", p.Address, "before", before)
		next, pause = p.Machine.Now()+pause, min(2*pause, registerPauseMax)
	}
}

// awaitLink blocks until a link to another node is open, or for long enough that this process would
// have failed if it were a duplicate. It keeps a duplicate's address out of the registry.
func (p *Process) awaitLink(t Task) {
	const pollEvery = 20 * time.Millisecond
	for end := p.Machine.Now() + 2*peering.GracePeriod; p.Machine.Now() < end; {
		links := p.Node.Links()
		if len(links) == 0 || slices.ContainsFunc(links, func(l Link) bool { return l.Up }) || !t.Sleep(pollEvery) {
			return
		}
	}
}
