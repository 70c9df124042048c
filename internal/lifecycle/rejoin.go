package lifecycle

import (
	"slices"
	"strings"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/peerpb"
)

// AddedAgain reports whether the store belongs to an etcd member that was removed and added again:
// its own cluster no longer lists its node, and waits for a new member at this address (rule O9). The
// caller then sets the directory aside, and starts with an empty one. c needs no Node.
func AddedAgain(t Task, c Config) bool {
	s := c.Machine.Store()
	if !s.IsMember() || c.NoAdmin {
		return false
	}
	through := findInformed(t, c, s)
	if through == "" {
		return false
	}
	end := c.Machine.Now() + CoreSilenceMax
	for left := CoreSilenceMax; left > 0; left = end - c.Machine.Now() {
		a, err := t.Admin(Call{Address: through, Timeout: left},
			&kv.AdminRequest{Status: &kv.StatusQuery{Members: &kv.MembersQuery{}}})
		if err == nil {
			return expectsSuccessor(a.Members.Members, s.Node, c.Address)
		}
		if !RetriesElsewhere(err) || !t.Sleep(retryEvery) {
			break
		}
	}
	return false
}

// findInformed returns the address of a node of the store's cluster whose registry suggests that the
// store's node was removed, or "". It needs no leader, because a quorum may be waiting for this node.
func findInformed(t Task, c Config, s *Store) (informed string) {
	suggestsRemoval := func(n kv.NodeInfo) bool {
		return n.ID == s.Node && n.Replaced || n.ID > s.Node && !n.Replaced && n.Address == c.Address
	}
	others := slices.DeleteFunc(slices.Clone(c.Join), func(a string) bool { return a == c.Address })
	pending := len(others)
	var calls []func(Task) bool
	for _, address := range others {
		calls = append(calls, func(t Task) (stopOthers bool) {
			registry := askRegistry(t, address, s.Cluster)
			pending--
			if registry == nil {
				return pending == 0
			}
			if slices.ContainsFunc(registry, suggestsRemoval) {
				informed = address
			}
			if pending > 0 {
				t.Sleep(retryEvery) // a node that is down must not delay every start
			}
			return true
		})
	}
	t.Parallel(calls...)
	return informed
}

// askRegistry returns the registry of the node at an address if that belongs to the given cluster. Only a
// node that responds to Hello gets the time that an admin request may take.
func askRegistry(t Task, address string, cluster uint64) []kv.NodeInfo {
	if _, err := t.Hello(Call{Address: address, Timeout: 2 * callTimeout}, &peerpb.HelloRequest{}); err != nil {
		return nil
	}
	return registryAt(t, address, cluster)
}

// expectsSuccessor reports whether node old is not a member, and a later member that has not started
// has the given address.
func expectsSuccessor(members []kv.Member, old kv.NodeID, address string) bool {
	here := func(url string) bool { return strings.HasSuffix(url, "://"+address) }
	return !slices.ContainsFunc(members, func(m kv.Member) bool { return m.ID == old }) &&
		slices.ContainsFunc(members, func(m kv.Member) bool {
			return m.ID > old && !m.Joined && slices.ContainsFunc(m.PeerURLs, here)
		})
}
