package lifecycle

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// A name may have several IP addresses of one node, or an address for each of several nodes, as that of a
// headless service has. A name server may also return only some of them. So a node calls all addresses
// of a name, and founds a cluster only with nodes whose advertised addresses --join lists (rule L130).

// otherIPsWait is how long the other IP addresses of a name may take once a peer has responded at one,
// besides twice the time of that response. It is the most that a dead IP address then costs.
const otherIPsWait = 200 * time.Millisecond

// contact is the result of calling one address.
type contact struct {
	address string
	found   []*introduction // one per process, sorted by advertised address
	err     error           // why none has responded
}

// shared reports whether the address leads to several processes.
func (c contact) shared() bool { return len(c.found) > 1 }

// has reports whether the store with a nonce has responded.
func (c contact) has(nonce uint64) bool {
	return slices.ContainsFunc(c.found, func(in *introduction) bool { return in.GetNonce() == nonce })
}

// contactAll calls Hello on the addresses concurrently. The result has one element per address.
func (p *Process) contactAll(t Task, addresses []string, timeout time.Duration) []contact {
	out := make([]contact, len(addresses))
	var calls []func(Task) bool
	for i, a := range addresses {
		calls = append(calls, beside(func(t Task) { out[i] = p.contact(t, a, timeout) }))
	}
	t.Parallel(calls...)
	return out
}

// contact calls Hello on every IP address of an address.
func (p *Process) contact(t Task, address string, timeout time.Duration) contact {
	if p.AssumeSelf && address == p.Address {
		return contact{address: address, found: []*introduction{p.introduce(nil)}}
	}
	ips := t.Resolve(address)
	if len(ips) < 2 {
		ips = []string{""} // the call then also tries the result of a lookup that is still pending
	}
	c, begun, pending := contact{address: address}, p.Machine.Now(), len(ips)
	var calls []func(Task) bool
	for _, ip := range ips {
		calls = append(calls, func(t Task) (stopOthers bool) {
			in, err := p.hello(t, Call{Address: address, IP: ip, Timeout: timeout})
			pending--
			c.add(in, err)
			// A response starts the deadline for the other IP addresses. This node's own response
			// at a name that may be shared does not: it comes at once, and says nothing of how long
			// a peer takes.
			if pending > 0 && in != nil && (!p.isSelf(in) || address == p.Address) {
				t.Sleep(otherIPsWait + 2*(p.Machine.Now()-begun))
				return true
			}
			return pending == 0
		})
	}
	t.Parallel(calls...)
	// A name that a node advertises is that node's own. Its other IP addresses are outdated.
	if slices.ContainsFunc(c.found, func(in *introduction) bool { return in.GetAddress() == address }) {
		c.found = slices.DeleteFunc(c.found, func(in *introduction) bool { return in.GetAddress() != address })
	}
	slices.SortStableFunc(c.found, byAddress)
	return c
}

func (c *contact) add(in *introduction, err error) {
	switch {
	case in == nil && c.err == nil:
		c.err = err
	case in != nil && !slices.ContainsFunc(c.found, func(o *introduction) bool { return sameProcess(o, in) }):
		c.found = append(c.found, in)
	}
}

func byAddress(a, b *introduction) int { return strings.Compare(a.GetAddress(), b.GetAddress()) }

func sameProcess(a, b *introduction) bool {
	return a.GetNonce() == b.GetNonce() && a.GetAddress() == b.GetAddress()
}

func (p *Process) isSelf(in *introduction) bool {
	return in.GetNonce() == p.Machine.Store().Nonce && in.GetAddress() == p.Address
}

// responses returns all responses, including several of one process.
func responses(heard []contact) (all []*introduction) {
	for _, c := range heard {
		all = append(all, c.found...)
	}
	return all
}

// distinct returns one response per store, even if it has responded at several addresses.
func distinct(heard []contact) (answers []*introduction) {
	seen := map[uint64]bool{}
	for _, in := range responses(heard) {
		if !seen[in.GetNonce()] {
			seen[in.GetNonce()] = true
			answers = append(answers, in)
		}
	}
	return answers
}

// findClones returns two processes that run on copies of one store, or nil.
func findClones(all []*introduction) (a, b *introduction) {
	for i, a := range all {
		for _, b := range all[:i] {
			if a.GetNonce() == b.GetNonce() && !sameProcess(a, b) {
				return b, a
			}
		}
	}
	return nil, nil
}

// silence lists the addresses at which nobody has responded, and the reasons. Both are empty if there are
// none.
func silence(heard []contact) (missing, why string) {
	var addresses, reasons []string
	for _, c := range heard {
		if len(c.found) == 0 {
			addresses, reasons = append(addresses, c.address), append(reasons, fmt.Sprintf("%s: %v", c.address, c.err))
		}
	}
	return strings.Join(addresses, ", "), strings.Join(reasons, "; ")
}

// listedFounders returns the nodes that the --join addresses stand for one by one. If those cannot found
// a cluster, it returns what the node is waiting for instead.
func (p *Process) listedFounders(heard []contact) (founders []*introduction, waits string) {
	const remedy = "; waiting for a cluster to join there; to found one, list the advertised addresses of all founders in --join on every node, or start exactly one node without --join"
	for _, c := range heard {
		if c.shared() && c.found[0].GetAddress() == c.address {
			return c.found, "" // foundCluster refuses nodes that advertise one address
		}
	}
	// A list that counts them as one would be refused once one is emptied.
	if a, b := findClones(responses(heard)); a != nil {
		return nil, fmt.Sprintf("the data directories at %s and %s are copies of each other; waiting until one of those nodes starts with an empty directory", a.GetAddress(), b.GetAddress())
	}
	founders = distinct(slices.DeleteFunc(slices.Clone(heard), contact.shared))
	if len(founders) == 0 {
		return nil, fmt.Sprintf("%s in --join leads to %d empty nodes, and may lead to more, so it cannot name the founders of a cluster", heard[0].address, len(heard[0].found)) + remedy
	}
	// Each of several nodes may reach only itself at a shared name or a load balancer. Its own address beside
	// that name proves nothing, because each of the others may list its own too.
	if len(founders) == 1 && p.isSelf(founders[0]) {
		if others := slices.DeleteFunc(slices.Clone(p.Join), p.isOwnAddress); len(others) > 0 {
			return nil, fmt.Sprintf("this node is the only founder in --join, but %s is not its own address %s, and may stand for other nodes", strings.Join(others, ","), p.Address) + remedy
		}
	}
	if c := p.findAlias(heard); c != nil {
		return nil, fmt.Sprintf("%s in --join leads to the node that advertises %s, and may lead other nodes elsewhere, so it cannot name a founder", c.address, c.found[0].GetAddress()) + remedy
	}
	return founders, ""
}

// findAlias returns an address that leads to another founder, unless --join also has the address which that
// founder advertises. A name or a load balancer may show each node a different partner. Every member in
// etcd's flags has a name of its own, so those addresses are exempt.
func (p *Process) findAlias(heard []contact) *contact {
	for i, c := range heard {
		if len(c.found) != 1 || p.isSelf(c.found[0]) || p.EtcdMember {
			continue
		}
		if !slices.ContainsFunc(p.Join,
			func(a string) bool { return spelling(a) == spelling(c.found[0].GetAddress()) }) {
			return &heard[i]
		}
	}
	return nil
}

// spelling returns the same text for addresses that are equal whatever a name server does.
func spelling(address string) string {
	address = strings.ToLower(address)
	if port, ok := strings.CutPrefix(address, "localhost:"); ok {
		return "127.0.0.1:" + port
	}
	return address
}

func (p *Process) isOwnAddress(address string) bool {
	return address == p.Address || p.Machine.IsLocal(address)
}
