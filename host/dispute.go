package host

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/kvd-db/kvd/certs"
	"github.com/kvd-db/kvd/host/internal/link"
	"github.com/kvd-db/kvd/internal/witness"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/peerpb"
)

// errForked refuses a link without ErrRolledBack, which would make the peer give up its writes.
var errForked = kv.Errorf(kv.Denied, "the two nodes continue different histories, because an old copy of a data directory has served; see docs/operate/recovery.md")

// callersMax bounds the addresses that are surveyed only because a node has called from there.
const callersMax = 16

// doubt requests a survey that includes the given address.
func (c *continuity) doubt(address string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !slices.Contains(c.callers, address) && len(c.callers) < callersMax {
		c.callers = append(c.callers, address)
	}
	signal(c.doubts)
}

func (c *continuity) callerAddresses() []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.callers)
}

// screen refuses a stream to or from a peer that may continue another history (rule L99). Once a fork
// is known, that is every peer until a survey has shown its side.
func (c *continuity) screen(h *link.Handshake) error {
	var err error
	if c.judge(h.Node, h.History) == witness.Forked {
		c.sides.CompareAndSwap(nil, &map[kv.NodeID]bool{})
		err = errForked
	} else if c.opposes(h.Node) {
		err = errForked
	} else if sides := c.sides.Load(); sides != nil && !(*sides)[h.Node] {
		err = kv.Errorf(kv.Unavailable, "the two nodes have not compared their histories yet")
	}
	if err != nil {
		c.doubt(h.Address)
	}
	return err
}

// opposes reports whether a survey has found a peer on the other side of a fork.
func (c *continuity) opposes(peer kv.NodeID) bool {
	sides := c.sides.Load()
	if sides == nil {
		return false
	}
	agrees, known := (*sides)[peer]
	return known && !agrees
}

// checkWitness returns an error unless the process at an address may refuse this node as a duplicate
// or as rolled back (rule L99). A cluster that has grown from a copy knows another node by this ID,
// and its refusal can precede every survey.
func (h *Host) checkWitness(ctx context.Context, peer kv.NodeID, address string, tunnel certs.Connect) error {
	in := h.helloWitness(ctx, address, tunnel)
	if kv.NodeID(in.GetNodeId()) != peer {
		return kv.Errorf(kv.Unavailable, "node %d has refused this node, but has not stated its own history yet", peer)
	}
	state, err := witness.Decode(in.GetHistory()) // releases before 0.4.0 state none
	forked := err == nil && h.continuity.judge(peer, state.Own) == witness.Forked
	if forked || h.continuity.opposes(peer) || isForeign(h.dir.Current(), in) {
		h.continuity.doubt(address)
		return errForked
	}
	return nil
}

// helloWitness returns the introduction of the process that has refused a link, or nil if it does not
// respond. It takes the tunnel of that link, if there is one, because the direct path is then broken.
func (h *Host) helloWitness(ctx context.Context, address string, tunnel certs.Connect) *introduction {
	if tunnel == nil {
		return h.bootstrap.helloAt(ctx, address, aloneSurveyTimeout)
	}
	conn, err := h.dialThrough(address, tunnel)
	if err != nil {
		return nil
	}
	defer conn.Close()
	ctx, cancel := context.WithTimeout(ctx, aloneSurveyTimeout)
	defer cancel()
	r, _ := peerpb.NewPeerClient(conn).Hello(ctx, &peerpb.HelloRequest{From: h.bootstrap.introduce(nil)}) // the next refusal retries
	return r.GetFrom()
}

// obey acts on the ruling of a survey of all addresses.
func (c *continuity) obey(s *survey) {
	c.recordSides(s)
	switch r := s.ruling; {
	case r.Outcome == witness.Stop && slices.Contains(r.Subjects, s.store.Node):
		c.contradict(servedCopy(s.store.Node))
	case r.Outcome == witness.Stop:
		c.contradict(fmt.Sprintf("node %d was started on another copy of its data directory, and the cluster has worked with that copy", r.Subjects[0]))
	case r.Outcome == witness.Wait && s.self.Running && !c.halted.Swap(true):
		signal(c.halt)
	}
}

func servedCopy(id kv.NodeID) string {
	return fmt.Sprintf("an old copy of the data directory of node %d has served apart from the cluster", id)
}

// recordSides notes which peers may have links, and for which an alarm is due.
func (c *continuity) recordSides(s *survey) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.callers = slices.DeleteFunc(c.callers, func(address string) bool {
		_, asked := s.answers[address]
		return asked && s.ruling.Outcome != witness.Wait
	})
	sides := map[kv.NodeID]bool{}
	if before := c.sides.Load(); before != nil {
		maps.Copy(sides, *before)
	} else if len(s.ruling.Opponents) == 0 {
		return
	}
	for _, r := range s.peers {
		sides[r.id()] = false
		if _, known := c.copies[r.id()]; !known && slices.Contains(s.ruling.Copies, r.statement) {
			c.log.Error("refusing a node whose data directory is an old copy that has served; it may hold writes of its own", "node", r.id(), "address", r.GetAddress())
			c.copies[r.id()] = &kv.JoinCluster{Address: r.GetAddress(), Nonce: r.GetNonce(), Cluster: s.store.Cluster, Node: r.id(), Contradiction: servedCopy(r.id())}
		}
	}
	for _, r := range s.agreeing() {
		sides[r.id()] = true
	}
	c.sides.Store(&sides)
}

// raiseAlarmsForCopies reports the served copies that this node has met. A copy does so too, but it may
// exit before the cluster has a quorum, or run release 0.4.0.
func (h *Host) raiseAlarmsForCopies(ctx context.Context, r *running) {
	for id, alarm := range h.continuity.copies {
		if alarm == nil || h.Version() < kv.VersionIdentities || h.coreSilent(r) != "" {
			continue
		}
		if _, err := h.askCore(ctx, r, &kv.AdminRequest{Join: alarm}); !slices.Contains(retryElsewhere, kv.KindOf(err)) {
			h.continuity.copies[id] = nil
		}
	}
}

// checkLog applies rule L95 to the recovered log, which ends at the given record, before the node can
// serve or vote. As in a handshake, a witness that knows a later start refuses the node as a duplicate.
func (h *Host) checkLog(s *survey, end uint64) error {
	own := s.self.State.Clone()
	own.Begin(1, end) // no record depends on this run, so any unused ID will do
	var by kv.NodeID
	for _, r := range s.agreeing() {
		if own.RolledBack || r.statement == nil || r.statement.State.Judge(s.store.Node, own.Own) == witness.Continues {
			continue
		}
		if by = r.id(); h.dir.Current().Incarnation < r.GetAcceptedIncarnation() {
			h.renewIncarnation() // a refused start counts, so a supervisor's retries end in a repair
			return kv.Errorf(kv.Denied, "%v", link.DuplicateError(s.store.Node, h.address, h.addresses.book.Find(s.store.Node)))
		}
	}
	if by != 0 {
		h.continuity.markRolledBack(by)
	}
	return nil
}
