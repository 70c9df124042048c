package host

import (
	"context"

	"github.com/kvd-db/kvd/internal/host/link"
	"github.com/kvd-db/kvd/internal/lifecycle"
	"github.com/kvd-db/kvd/internal/node"
	"github.com/kvd-db/kvd/internal/transport/certs"
	"github.com/kvd-db/kvd/kv"
)

// gateLinks lets the lifecycle.Process decide which links open, and which messages reach the node.
func (h *Host) gateLinks(o *link.Options, r *running) {
	peer := func(s *link.Handshake) lifecycle.Peer {
		return lifecycle.Peer{Node: s.Node, Nonce: s.Nonce, Address: s.Address, History: s.History}
	}
	o.Screen = func(s *link.Handshake) (err error) {
		h.decide(func(p *lifecycle.Process) { err = p.Screen(peer(s)) })
		return err
	}
	o.Verify = func(s *link.Handshake) (err error) {
		h.decide(func(p *lifecycle.Process) { err = p.Admit(peer(s)) })
		return err
	}
	o.Deliver = func(from kv.NodeID, messages []node.Message, bytes int) (ok bool) {
		h.decide(func(p *lifecycle.Process) { messages, ok = p.Receive(from, messages) })
		if !ok {
			return false
		}
		return r.receive(from, messages, bytes)
	}
	o.RolledBack = func(by kv.NodeID) { h.decide(func(p *lifecycle.Process) { p.RolledBack(by) }) }
	o.RenewIncarnation = func() {
		h.decide(func(p *lifecycle.Process) { p.RenewIncarnation(task{host: h, ctx: context.Background()}) })
	}
	o.CheckWitness = func(ctx context.Context, id kv.NodeID, address string, tunnel certs.Connect) error {
		return h.runTask(ctx, func(p *lifecycle.Process, t task) error {
			t.tunnel = tunnel
			return p.CheckWitness(t, id, address)
		})
	}
}

// halted reports whether the node must receive nothing more.
func (h *Host) halted() (yes bool) {
	h.decide(func(p *lifecycle.Process) { yes = p.Halted() })
	return yes
}
