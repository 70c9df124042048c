package lifecycle

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/kvd-db/kvd/internal/recovery/witness"
	"github.com/kvd-db/kvd/kv"
)

const (
	// surveyEvery is the interval at which a running node queries the addresses to which it has no
	// link. Each query costs a connection, so the other addresses are queried only after a finding.
	surveyEvery = 3 * time.Second
	// surveyPause is the shortest time between surveys, however often peers give cause for one.
	surveyPause = 250 * time.Millisecond
	// aloneSurveyTimeout replaces callTimeout when a node starts that needs no vote to serve. No
	// later handshake would protect it if it missed the response of a busy witness.
	aloneSurveyTimeout = 3 * time.Second
)

var errStoppedConsulting = kv.Errorf(kv.Canceled, "stopped before the other nodes were consulted")

// survey holds the responses to one round of Hello calls (rule L100).
type survey struct {
	store   *Store
	self    *witness.Statement
	answers map[string]*introduction // by queried address; nil if it did not respond

	peers   []respondent // the other nodes of this cluster
	twins   []respondent // other processes on copies of this node's directory
	foreign []respondent // nodes of other clusters
	ruling  witness.Ruling
}

// respondent is a process that has responded to a survey.
type respondent struct {
	*introduction
	at        string             // the address that was queried
	statement *witness.Statement // nil if it gave none, like a contradicted node or another cluster's
}

func (r respondent) id() kv.NodeID { return kv.NodeID(r.GetNodeId()) }

// consultPeers blocks until the nodes that respond allow this one to start, and returns their
// responses. It fails if the node must not run.
func (p *Process) consultPeers(t Task) (*survey, error) {
	timeout := callTimeout
	if servesAlone(p.Machine.Store()) {
		timeout = aloneSurveyTimeout
		p.assumeServed()
	}
	for {
		if err := p.refuseContradicted(t); err != nil {
			return nil, err
		}
		s := p.survey(t, p.surveyAddresses(), timeout, false)
		if t.Stopped() {
			return nil, errStoppedConsulting
		}
		if err := s.checkFloor(); err != nil {
			return nil, err
		}
		p.obey(s)
		// obey has recorded the contradiction, for which the next iteration raises the alarm and
		// fails.
		if s.ruling.Outcome == witness.Stop {
			continue
		}
		waits, err := p.checkTwins(t, s)
		if err == nil {
			err = p.checkMembership(t, s)
		}
		switch {
		case err != nil:
			return nil, err
		case s.ruling.Outcome == witness.Wait:
			waits = fmt.Sprintf("waiting for more nodes, because those that respond disagree on which data directory of nodes %v is current; start the others%s, or see docs/operate/recovery.md", s.ruling.Subjects, s.absent())
		case waits == "":
			p.foreigners.update(s, p.Machine.Now())
			return s, recordPeers(t, s)
		}
		p.waitFor(waits)
		t.Sleep(surveyPause)
	}
}

// watchPeers repeats the checks of consultPeers until the task is stopped, because the nodes that
// matter may start later than this one.
func (p *Process) watchPeers(t Task) {
	for more := !p.Portless; more; more = t.Sleep(surveyPause) {
		doubted := p.await(t, surveyEvery, func() bool { return p.continuity.doubted })
		if t.Stopped() {
			return
		}
		if doubted {
			p.continuity.doubted = false
		} else {
			p.raiseAlarmsForCopies(t)
			s := p.survey(t, p.unlinkedAddresses(), callTimeout, true)
			p.foreigners.update(s, p.Machine.Now())
			// This survey omits the linked peers, which are the ones on this node's side. It can
			// show that there is something to decide, but only the full survey below may decide it.
			if len(s.twins)+len(s.foreign)+len(s.ruling.Subjects) == 0 && (!s.self.Alone || len(s.peers) == 0) {
				continue // the handshakes of the missing links check everything else
			}
		}
		s := p.survey(t, p.surveyAddresses(), callTimeout, true)
		if t.Stopped() { // the responses are incomplete
			return
		}
		p.obey(s)
		// obey has halted the node. Supervise stops it, and then exits or consults the peers again.
		if s.ruling.Outcome != witness.Proceed {
			return
		}
		err := p.checkMembership(t, s)
		if err == nil && !p.coreHasResponded() {
			err = p.yieldToTwin(s)
		}
		if err != nil {
			p.Machine.Fail(err)
			return
		}
		p.raiseAlarmsForCopies(t)
	}
}

// surveyAddresses returns the addresses to join, those in the registry, and those of the callers that
// gave cause for a survey.
func (p *Process) surveyAddresses() []string {
	all := slices.Concat(p.Join, p.unlistedPeers(), p.continuity.callers)
	slices.Sort(all)
	return slices.DeleteFunc(slices.Compact(all), func(a string) bool { return a == p.Address })
}

// unlinkedAddresses omits from surveyAddresses those at which a link has verified a registered node.
// A relayed link verifies no address. It also omits shared names, which cost a call to every node.
func (p *Process) unlinkedAddresses() []string {
	linked := map[string]bool{}
	for _, l := range p.Node.Links() {
		if l.Up && l.Direct && p.isRegistered(l.Node) {
			linked[l.Address] = true
		}
	}
	return slices.DeleteFunc(p.surveyAddresses(), func(a string) bool { return linked[a] || p.continuity.shared[a] })
}

// survey queries the given addresses, and weighs the histories in the responses.
func (p *Process) survey(t Task, addresses []string, timeout time.Duration, running bool) *survey {
	store := p.Machine.Store()
	s := &survey{store: store, answers: map[string]*introduction{}}
	s.self = &witness.Statement{Node: store.Node, Running: running, Alone: servesAlone(store)}
	// Copy this node's state before the calls, as Weigh requires. Other tasks run meanwhile, and
	// may record progress of a peer that is newer than the peer's own response.
	p.Machine.Witness(func(w *witness.State) { s.self.State = w.Clone() })
	seen := []*introduction{p.introduce(nil)} // a process may have several addresses
	var statements []*witness.Statement
	for _, r := range p.collect(s, p.contactAll(t, addresses, timeout)) {
		if r.GetClusterId() == 0 ||
			slices.ContainsFunc(seen, func(in *introduction) bool { return sameProcess(in, r.introduction) }) {
			continue
		}
		seen = append(seen, r.introduction)
		if state, err := witness.Decode(r.GetHistory()); err == nil {
			r.statement = &witness.Statement{Node: r.id(), State: state, Running: r.GetRunning()}
		}
		switch {
		case isForeign(store, r.introduction):
			s.foreign = append(s.foreign, r)
		case r.id() == store.Node:
			s.twins = append(s.twins, r)
		default:
			s.peers = append(s.peers, r)
			if r.statement != nil {
				statements = append(statements, r.statement)
			}
		}
	}
	members := []kv.NodeID{store.Node}
	for _, n := range otherMembers(store) {
		members = append(members, n.ID)
	}
	s.ruling = witness.Weigh(s.self, statements, members)
	return s
}

// collect fills in s.answers, and returns all responses. At a shared name, another node of this cluster
// stands for the address.
func (p *Process) collect(s *survey, heard []contact) (all []respondent) {
	for _, c := range heard {
		if slices.Contains(p.Join, c.address) {
			p.continuity.shared[c.address] = c.shared()
		}
		s.answers[c.address] = nil
		for _, in := range c.found {
			if isForeign(s.store, in) && !p.Machine.Confirmed(c.address) {
				continue // another cluster at an outdated IP address is no reason to give way
			}
			if before := s.answers[c.address]; before == nil || p.isSelf(before) || p.isOther(in) {
				s.answers[c.address] = in
			}
			r := respondent{introduction: in, at: c.address}
			if c.shared() {
				r.at = in.GetAddress()
			}
			all = append(all, r)
		}
	}
	return all
}

// agreeing returns the peers that continue the same history as this node.
func (s *survey) agreeing() []respondent {
	return slices.DeleteFunc(slices.Clone(s.peers), func(r respondent) bool {
		return slices.Contains(s.ruling.Opponents, r.statement)
	})
}

// absent lists the members that have not responded, for a message.
func (s *survey) absent() string {
	var nodes []string
	for _, n := range otherMembers(s.store) {
		if !slices.ContainsFunc(s.peers, func(r respondent) bool { return r.id() == n.ID }) {
			nodes = append(nodes, fmt.Sprintf("node %d at %s", n.ID, n.Address))
		}
	}
	if len(nodes) == 0 {
		return ""
	}
	return " (" + strings.Join(nodes, ", ") + ")"
}

// recordPeers stores the responders that the directory does not know yet.
func recordPeers(t Task, found *survey) error {
	return t.UpdateStore(func(s *Store) {
		for _, r := range found.agreeing() {
			if !slices.ContainsFunc(s.Peers, func(n kv.NodeInfo) bool { return n.ID == r.id() }) {
				s.Peers = append(slices.Clone(s.Peers),
					kv.NodeInfo{ID: r.id(), Address: r.GetAddress(), Locality: r.GetLocality(), Nonce: r.GetNonce()})
			}
			// After an old copy has run in its place, the intact directory would be taken for a duplicate.
			s.Incarnation = max(s.Incarnation, r.GetCallerIncarnation())
		}
	})
}

// checkMembership returns an error if the responders' cluster is not, or no longer, this node's.
func (p *Process) checkMembership(t Task, s *survey) error {
	if err := p.checkForeign(t, s); err != nil {
		return err
	}
	// AwaitRemoval believes the core, but a copy from the time when its node was alone has its own.
	for _, r := range s.agreeing() {
		if s.self.Alone && !p.isRegistered(r.id()) && isRemovedFrom(p.registryOf(t, r), s.store.Node) {
			return p.removedError()
		}
	}
	return nil
}

// registryOf returns a responder's copy of its cluster's registry, or nil if that is unavailable.
func (p *Process) registryOf(t Task, r respondent) []kv.NodeInfo {
	if p.NoAdmin {
		return nil
	}
	return registryAt(t, r.at, r.GetClusterId())
}

func registryAt(t Task, address string, cluster uint64) []kv.NodeInfo {
	a, err := t.Admin(Call{Address: address, Timeout: adminTimeout},
		&kv.AdminRequest{Topology: &kv.TopologyQuery{Local: true}})
	if err != nil || a.Topology.ClusterID != cluster {
		return nil
	}
	return a.Topology.Nodes
}
