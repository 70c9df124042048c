package lifecycle

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// isForeign reports whether a node belongs to another cluster than a store. That includes a cluster
// that has grown from a copy, which has the same ID but has given its node IDs to other stores.
func isForeign(s *Store, in *introduction) bool {
	if !s.IsMember() || in.GetClusterId() == 0 {
		return false
	}
	return in.GetClusterId() != s.Cluster || isNamesake(s, kv.NodeID(in.GetNodeId()), in.GetNonce())
}

// isNamesake reports whether a store's registry lists a node ID with another nonce than the given one.
func isNamesake(s *Store, id kv.NodeID, nonce uint64) bool {
	return slices.ContainsFunc(s.Peers, func(n kv.NodeInfo) bool {
		return n.ID == id && n.Nonce != 0 && n.Nonce != nonce
	})
}

// checkForeign returns an error if this node must give way to another cluster (rule L101).
func (p *Process) checkForeign(t Task, s *survey) error {
	for _, f := range s.foreign {
		if f.GetClusterId() == s.store.Cluster || p.hasReplaced(s.store, f) || !p.encounter(t, s, f).yields() {
			continue
		}
		return kv.Errorf(kv.Denied, "the data directory %s belongs to node %d of cluster %s, but the node at %s belongs to cluster %s; correct --join or --data (an empty directory joins as a new node), or, after a recovery or --force-new-cluster, keep the recovered directory and stop the nodes that have the old data",
			p.Data, s.store.Node, kv.DescribeCluster(s.store.Cluster), f.GetAddress(),
			kv.DescribeCluster(f.GetClusterId()))
	}
	return nil
}

// hasReplaced reports whether f belongs to a cluster that this node's has replaced in a recovery.
func (p *Process) hasReplaced(s *Store, f respondent) bool {
	return f.GetClusterId() == p.RecoveredFrom ||
		slices.ContainsFunc(s.Peers, func(n kv.NodeInfo) bool { return n.Replaced && n.Nonce == f.GetNonce() })
}

// encounter holds the facts that decide whether a node gives way to another cluster.
type encounter struct {
	starting bool
	serving  bool // this node's core responds
	moved    bool // this node is not at its registered address
	joinsIt  bool // this node was told to join the other cluster's nodes, and no others

	members int // nodes in this node's registry, including itself
	running int // of those, the ones that run, including this node
	taken   int // of those, the ones at whose address the other cluster responds

	listed int // addresses to join, including this node's
	theirs int // nodes of the other cluster at those addresses

	recovered bool // the other cluster was recovered from a directory of this one
	expected  bool // the other cluster has a member at this node's address
}

// yields is the table of rule L101. It must stop a node with the wrong directory, without letting
// one stray node stop a healthy cluster. So the more signs there are that this node's own cluster
// is alive, the more evidence it takes. A lone node that is starting interrupts no service, and
// gives way most easily. A node with peers, and with a working core or a running majority, gives
// way only when it starts at a new address that belongs to a member of the other cluster.
func (e encounter) yields() bool {
	outnumbered := 2*e.theirs > e.listed
	switch {
	case e.members == 1 && e.starting:
		return outnumbered || e.joinsIt || e.theirs > 0 && (e.moved || e.recovered)
	case e.members == 1: // the machines of its former peers may have been reused
		return outnumbered && e.expected
	case e.starting && e.moved && outnumbered && e.expected: // the machine has the wrong volume
		return true
	case e.serving || 2*e.running > e.members:
		return false
	}
	// This node's cluster does not work, but its peers may only be down. It gives way if a recovery
	// has superseded the cluster. Being outnumbered suffices only if the node has moved, or if the
	// other cluster has so many of the members' addresses that those left are no majority.
	return e.recovered || outnumbered && (e.moved || 2*e.taken >= e.members)
}

// encounter describes this node's position towards the cluster of f.
func (p *Process) encounter(t Task, s *survey, f respondent) encounter {
	join, members := p.Join, otherMembers(s.store)
	registry := p.registryOf(t, f)
	// A node that is alone may be a copy from before the survivor joined.
	formerPeer := len(members) == 0 || hasNonce(s.store.Peers, f.GetNonce())
	// A survivor does not state this cluster's ID after a second recovery, without its plan, or in 0.4.0.
	declaredLost := slices.ContainsFunc(registry, func(n kv.NodeInfo) bool {
		return n.Replaced && n.Nonce == s.store.Nonce
	})
	registered := s.store.lastAddress()
	e := encounter{
		starting: !s.self.Running, serving: p.coreResponds(), moved: registered != "" && registered != p.Address,
		members: 1 + len(members), running: 1, listed: 1,
		recovered: formerPeer && (f.GetRecoveredFrom() == s.store.Cluster || declaredLost),
		expected: slices.ContainsFunc(registry, func(n kv.NodeInfo) bool {
			return n.Address == p.Address && !n.Replaced
		}),
	}
	for _, n := range members {
		if slices.ContainsFunc(s.peers, func(r respondent) bool { return r.id() == n.ID && r.GetRunning() }) {
			e.running++
		} else if s.answers[n.Address].GetClusterId() == f.GetClusterId() {
			e.taken++
		}
	}
	// Count by advertised address, so that a node with several names in --join counts once.
	seen := map[string]bool{p.Address: true}
	for _, address := range join {
		in := s.answers[address]
		if in != nil {
			address = in.GetAddress()
		}
		if seen[address] {
			continue
		}
		seen[address] = true
		e.listed++
		if in.GetClusterId() == f.GetClusterId() {
			e.theirs++
		}
	}
	// An etcd member's list describes its first start, and is no request to join.
	e.joinsIt = e.theirs > 0 && e.theirs == e.listed-1 && !p.EtcdMember
	return e
}

// foreigners holds the alarms about nodes of other clusters.
type foreigners struct {
	log Logger

	at     map[string]string        // the text of the alarm, by address
	called map[string]time.Duration // the last call from another copy of this cluster, by address
}

// callerSilence is how long the alarm for a caller lasts. It covers several of the caller's surveys.
const callerSilence = 5 * surveyEvery

// noteCaller raises the alarm for a caller whose address this node's surveys may not include.
func (f *foreigners) noteCaller(s *Store, in *introduction, now time.Duration) {
	f.called[in.GetAddress()] = now
	f.note(s, in.GetAddress(), in)
}

// note raises the alarm for a foreign node at an address.
func (f *foreigners) note(s *Store, address string, in *introduction) {
	cluster := "cluster " + kv.DescribeCluster(in.GetClusterId())
	if in.GetClusterId() == s.Cluster {
		cluster = "a copy of this cluster"
	}
	text := fmt.Sprintf("the data directory at %s belongs to %s, and is kept; start that node on the right or an empty directory, or correct --join", address, cluster)
	if f.at[address] != text {
		f.at[address] = text
		f.log.Warn("ignoring a node of another cluster", "error", text)
	}
}

// update applies a survey of the addresses without a link. A foreign node usually exits, so the alarm
// for a member's address lasts until that member is back or removed.
func (f *foreigners) update(s *survey, now time.Duration) {
	for _, x := range s.foreign {
		f.note(s.store, x.at, x.introduction)
	}
	maps.DeleteFunc(f.called, func(_ string, at time.Duration) bool { return now-at > callerSilence })
	maps.DeleteFunc(f.at, func(address, _ string) bool {
		if slices.ContainsFunc(s.foreign, func(r respondent) bool { return r.at == address }) {
			return false
		}
		in, unlinked := s.answers[address]
		if in == nil {
			_, calls := f.called[address]
			return !calls && (!unlinked || !isMemberAddress(s.store, address))
		}
		return !isForeign(s.store, in)
	})
}

// Problems returns the alarms about nodes of other clusters.
func (p *Process) Problems() (problems []kv.Problem) {
	f := &p.foreigners
	for _, address := range slices.Sorted(maps.Keys(f.at)) {
		problems = append(problems, kv.Problem{Sort: kv.ProblemForeign, Text: f.at[address]})
	}
	return problems
}

// ignoreStrays treats as absent the responders whose cluster a node must not join at its first start.
// tied reports that several clusters have the most responders.
func (p *Process) ignoreStrays(heard []contact) (_ []contact, tied bool) {
	chosen := p.wantedCluster()
	if chosen == 0 {
		chosen, tied = p.largestCluster(distinct(heard))
	}
	heard = slices.Clone(heard)
	for i, c := range heard {
		heard[i].found = nil
		for _, in := range c.found {
			if id := in.GetClusterId(); id == 0 || id == chosen {
				heard[i].found = append(heard[i].found, in)
			} else {
				heard[i].err = fmt.Errorf("it belongs to cluster %s", kv.DescribeCluster(id))
			}
		}
	}
	return heard, tied
}

// largestCluster returns the cluster with the most responders, or 0 if there is none to join.
func (p *Process) largestCluster(answers []*introduction) (chosen uint64, tied bool) {
	clusters := map[uint64][]*introduction{}
	for _, a := range answers {
		if id := a.GetClusterId(); id != 0 {
			clusters[id] = append(clusters[id], a)
		}
	}
	restored := p.restored([]*introduction{p.introduce(nil)}) > 0
	for _, id := range slices.Sorted(maps.Keys(clusters)) {
		switch nodes := clusters[id]; {
		case restored && 2*len(nodes) < len(p.Join) && p.restored(nodes) == 0: // a minority with the old data
		case len(nodes) > len(clusters[chosen]):
			chosen, tied = id, false
		case len(nodes) == len(clusters[chosen]):
			tied = true
		}
	}
	return chosen, tied
}

// describeClusters says to which cluster each responder belongs.
func describeClusters(answers []*introduction) string {
	var all []string
	for _, a := range answers {
		if id := a.GetClusterId(); id != 0 {
			all = append(all, a.GetAddress()+" is in cluster "+kv.DescribeCluster(id))
		} else {
			all = append(all, a.GetAddress()+" is empty")
		}
	}
	return strings.Join(all, ", ")
}
