package lifecycle

import (
	"slices"

	"github.com/kvd-db/kvd/kv"
)

// callLoneCopies calls the addresses at which an old copy could start that believes itself alone. Without
// --join, such a copy has nobody to ask. A call makes it survey the caller, and three calls fit into the
// time for which it does not vote after its start (rules L6 and L132).
func (p *Process) callLoneCopies(t Task) {
	var settled []string // addresses that lead to a member or to another cluster, as of the last survey period
	for next := p.Machine.Now(); !p.Portless && !t.Stopped(); {
		if now := p.Machine.Now(); now >= next {
			settled, next = nil, now+surveyEvery
		}
		addresses := slices.DeleteFunc(p.loneAddresses(), func(a string) bool { return slices.Contains(settled, a) })
		if len(addresses) == 0 {
			t.Sleep(p.untilTick(registerCheckEvery))
			continue
		}
		var calls []func(Task) bool
		for _, address := range addresses {
			calls = append(calls, beside(func(t Task) { // each at its own pace, because one may time out
				for p.Machine.Now() < next && !t.Stopped() {
					if slices.ContainsFunc(p.contact(t, address, callTimeout).found, p.isSettled) {
						settled = append(settled, address)
						return
					}
					t.Sleep(p.untilTick(p.Machine.Store().Support / 3))
				}
			}))
		}
		t.Parallel(calls...)
	}
}

// isSettled reports whether a responder is a member of this cluster or of another one.
func (p *Process) isSettled(in *introduction) bool {
	s := p.Machine.Store()
	return isForeign(s, in) ||
		slices.ContainsFunc(s.Peers, func(n kv.NodeInfo) bool { return n.Nonce == in.GetNonce() && !n.Replaced })
}

// loneAddresses returns the addresses without a link that a node may have had while it was the core's
// only voter. It returns none unless this node is a voter that has joined such a node.
func (p *Process) loneAddresses() []string {
	s := p.Machine.Store()
	peers := s.Peers
	if p.registry != nil {
		peers = p.registry
	}
	votes := slices.ContainsFunc(peers, func(n kv.NodeInfo) bool { return n.ID == s.Node && n.Core })
	// A core that was founded with several voters did not begin with a node that was alone.
	if !votes || coreVoters(len(s.Founders)) > 1 {
		return nil
	}
	// The oldest node is the one that was alone. A later one may have taken its address.
	addresses, links := slices.Concat(p.Join, []string{peers[0].Address}), p.Node.Links()
	slices.Sort(addresses)
	return slices.DeleteFunc(slices.Compact(addresses), func(a string) bool {
		linked := slices.ContainsFunc(links, func(l Link) bool { return l.Up && l.Address == a })
		return linked || a == p.Address || p.continuity.shared[a]
	})
}
