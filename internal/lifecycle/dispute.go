package lifecycle

import (
	"fmt"
	"maps"
	"slices"

	"github.com/kvd-db/kvd/internal/recovery/witness"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/peerpb"
)

// errForked refuses a link without ErrRolledBack, which would make the peer give up its writes.
var errForked = kv.Errorf(kv.Denied, "the two nodes continue different histories, because an old copy of a data directory has served; see docs/operate/recovery.md")

// callersMax bounds the addresses that are surveyed only because a node has called from there.
const callersMax = 16

// doubt requests a survey that includes the given address.
func (p *Process) doubt(address string) {
	c := &p.continuity
	if !slices.Contains(c.callers, address) && len(c.callers) < callersMax {
		c.callers = append(c.callers, address)
	}
	c.doubted = true
	p.Machine.Wake()
}

// Screen refuses a stream to or from a peer that may continue another history (rule L99). Once a fork
// is known, that is every peer until a survey has shown its side.
func (p *Process) Screen(peer Peer) error {
	c := &p.continuity
	var err error
	switch {
	case p.knowsNamesake(peer):
		err = errForked // its history proves nothing if it, or the node with its ID, has written no record
	case p.judge(peer.Node, peer.History) == witness.Forked:
		if c.sides == nil {
			c.sides = map[kv.NodeID]bool{}
		}
		err = errForked
	case c.opposes(peer.Node):
		err = errForked
	case c.sides != nil && !c.sides[peer.Node]:
		err = kv.Errorf(kv.Unavailable, "the two nodes have not compared their histories yet")
	}
	if err != nil {
		p.doubt(peer.Address)
	}
	return err
}

// knowsNamesake reports whether this node knows another store by a peer's ID. A node that has just started
// publishes an old registry until it has applied its log, so the registry from before the start counts too.
func (p *Process) knowsNamesake(peer Peer) bool {
	return isNamesake(p.Machine.Store(), peer.Node, peer.Nonce) ||
		isNamesake(&p.continuity.startedWith, peer.Node, peer.Nonce)
}

// opposes reports whether a survey has found a peer on the other side of a fork.
func (c *continuity) opposes(peer kv.NodeID) bool {
	agrees, known := c.sides[peer]
	return known && !agrees
}

// CheckWitness returns an error unless the process at an address may refuse this node as a duplicate
// or as rolled back (rule L99). A cluster that has grown from a copy knows another node by this ID,
// and its refusal can precede every survey. The task's calls must take the route of the refused link.
func (p *Process) CheckWitness(t Task, peer kv.NodeID, address string) error {
	// The next refusal repeats a call that fails.
	reply, _ := t.Hello(Call{Address: address, Timeout: aloneSurveyTimeout},
		&peerpb.HelloRequest{From: p.introduce(nil)})
	in := reply.GetFrom()
	p.noteAddresses(in, reply.GetOthers())
	// A node that has been contradicted withholds its history while it exits.
	withheld := len(in.GetHistory()) == 0
	if kv.NodeID(in.GetNodeId()) != peer || withheld && !isForeign(p.Machine.Store(), in) {
		return kv.Errorf(kv.Unavailable, "node %d has refused this node, but has not stated its own history yet", peer)
	}
	state, err := witness.Decode(in.GetHistory()) // a foreign node may state none
	forked := err == nil && p.judge(peer, state.Own) == witness.Forked
	if forked || p.continuity.opposes(peer) || isForeign(p.Machine.Store(), in) {
		p.doubt(address)
		return errForked
	}
	return nil
}

// obey acts on the ruling of a survey of all addresses.
func (p *Process) obey(s *survey) {
	p.recordSides(s)
	switch r := s.ruling; {
	case r.Outcome == witness.Stop && slices.Contains(r.Subjects, s.store.Node):
		p.Contradict(servedCopy(s.store.Node))
	case r.Outcome == witness.Stop:
		p.Contradict(fmt.Sprintf("node %d was started on another copy of its data directory, and the cluster has worked with that copy", r.Subjects[0]))
	case r.Outcome == witness.Wait && s.self.Running:
		p.halt()
	}
}

func servedCopy(id kv.NodeID) string {
	return fmt.Sprintf("an old copy of the data directory of node %d has served apart from the cluster", id)
}

// recordSides notes which peers may have links, and for which an alarm is due.
func (p *Process) recordSides(s *survey) {
	c := &p.continuity
	// A caller's address stays in the surveys until one has asked it and has reached a decision.
	c.callers = slices.DeleteFunc(c.callers, func(address string) bool {
		_, asked := s.answers[address]
		return asked && s.ruling.Outcome != witness.Wait
	})
	if c.sides == nil && len(s.ruling.Opponents) == 0 {
		return
	}
	if c.sides == nil {
		c.sides = map[kv.NodeID]bool{}
	}
	for _, r := range s.peers {
		c.sides[r.id()] = false
		if _, known := c.copies[r.id()]; !known && slices.Contains(s.ruling.Copies, r.statement) {
			p.RareLog.Error("refusing a node whose data directory is an old copy that has served; it may hold writes of its own", "node", r.id(), "address", r.GetAddress())
			c.copies[r.id()] = &kv.JoinCluster{
				Address: r.GetAddress(), Nonce: r.GetNonce(), Cluster: s.store.Cluster,
				Node: r.id(), Contradiction: servedCopy(r.id()),
			}
		}
	}
	for _, r := range s.agreeing() {
		c.sides[r.id()] = true
	}
}

// raiseAlarmsForCopies reports the served copies that this node has met. A copy does so too, but it may
// exit before the cluster has a quorum.
func (p *Process) raiseAlarmsForCopies(t Task) {
	copies := p.continuity.copies
	for _, id := range slices.Sorted(maps.Keys(copies)) {
		if copies[id] == nil || !p.coreResponds() {
			continue
		}
		_, err := p.Node.AskCore(t, &kv.AdminRequest{Join: copies[id]})
		if !RetriesElsewhere(err) {
			copies[id] = nil
		}
	}
}

// checkLog applies rule L95 to the recovered log, which ends at the given record, before the node can
// serve or vote. As in a handshake, a witness that knows a later start refuses the node as a duplicate.
func (p *Process) checkLog(t Task, s *survey, end uint64) error {
	// Judge accepts any run that the witness has seen, whatever its end. So present the history
	// that the next handshake would: a new run at the real end of the log.
	own := s.self.State.Clone()
	own.Begin(1, end) // no record depends on this run, so any unused ID will do
	var by kv.NodeID
	for _, r := range s.agreeing() {
		if own.RolledBack || r.statement == nil || r.statement.State.Judge(s.store.Node, own.Own) == witness.Continues {
			continue
		}
		by = r.id()
		if p.Machine.Store().Incarnation < r.GetAcceptedIncarnation() {
			p.RenewIncarnation(t) // a refused start counts, so a supervisor's retries end in a repair
			return duplicateError(s.store.Node, p.Address, p.Addresses.Find(s.store.Node))
		}
	}
	if by != 0 {
		p.markRolledBack(by)
	}
	return nil
}
