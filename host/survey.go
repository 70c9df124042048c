package host

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/kvd-db/kvd/internal/dial"
	"github.com/kvd-db/kvd/internal/route"
	"github.com/kvd-db/kvd/internal/witness"
	"github.com/kvd-db/kvd/kv"
)

const (
	// surveyEvery is the interval at which a running node queries the addresses to which it has no
	// link. Each query costs a connection, so the other addresses are queried only after a finding.
	surveyEvery = 3 * time.Second
	// surveyPause is the shortest time between surveys, however often peers give cause for one.
	surveyPause = 250 * time.Millisecond
	// aloneSurveyTimeout replaces peerCallTimeout when a node starts that needs no vote to serve. No
	// later handshake would protect it if it missed the response of a busy witness.
	aloneSurveyTimeout = 3 * time.Second
)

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
	statement *witness.Statement // nil if it gave none, like the releases before 0.4.0
}

func (r respondent) id() kv.NodeID { return kv.NodeID(r.GetNodeId()) }

// consultPeers blocks until the nodes that respond allow this one to start, and returns their
// responses. It fails if the node must not run.
func (h *Host) consultPeers(ctx context.Context) (*survey, error) {
	timeout := peerCallTimeout
	if servesAlone(h.dir.Current()) {
		timeout = aloneSurveyTimeout
		h.continuity.assumeServed()
	}
	for {
		if err := h.refuseContradicted(ctx); err != nil {
			return nil, err
		}
		s := h.survey(ctx, h.surveyAddresses(), timeout, false)
		if ctx.Err() != nil {
			return nil, kv.Errorf(kv.Canceled, "stopped before the other nodes were consulted")
		}
		if h.continuity.obey(s); s.ruling.Outcome == witness.Stop {
			continue
		}
		waits, err := h.checkTwins(ctx, s)
		if err == nil {
			err = h.checkMembership(ctx, s)
		}
		switch {
		case err != nil:
			return nil, err
		case s.ruling.Outcome == witness.Wait:
			waits = fmt.Sprintf("waiting for more nodes, because those that respond disagree on which data directory of nodes %v is current; start the others, or see docs/operate/recovery.md", s.ruling.Subjects)
		case waits == "":
			h.foreigners.update(s)
			return s, h.recordPeers(s)
		}
		h.bootstrap.logProgress(waits)
		sleep(ctx, surveyPause)
	}
}

// watchPeers repeats the checks of consultPeers until ctx is done, because the nodes that matter may
// start later than this one.
func (h *Host) watchPeers(ctx context.Context, r *running) {
	for more := !h.options.portless(); more; more = sleep(ctx, surveyPause) {
		select {
		case <-ctx.Done():
			return
		case <-h.continuity.doubts:
		case <-time.After(surveyEvery):
			h.raiseAlarmsForCopies(ctx, r)
			s := h.survey(ctx, h.unlinkedAddresses(r), peerCallTimeout, true)
			h.foreigners.update(s)
			if len(s.twins)+len(s.foreign)+len(s.ruling.Subjects) == 0 && (!s.self.Alone || len(s.peers) == 0) {
				continue // the handshakes of the missing links check everything else
			}
		}
		s := h.survey(ctx, h.surveyAddresses(), peerCallTimeout, true)
		if ctx.Err() != nil { // the responses are incomplete
			return
		}
		if h.continuity.obey(s); s.ruling.Outcome != witness.Proceed {
			return
		}
		err := h.checkMembership(ctx, s)
		if err == nil && r.coreAnswered() == 0 {
			err = h.yieldToTwin(s)
		}
		if err != nil {
			h.fail(err)
			return
		}
		h.raiseAlarmsForCopies(ctx, r)
	}
}

// surveyAddresses returns the addresses to join, those in the registry, and those of the callers that
// gave cause for a survey.
func (h *Host) surveyAddresses() []string {
	all := slices.Concat(h.bootstrap.join, h.bootstrap.unlistedPeers(), h.continuity.callerAddresses())
	slices.Sort(all)
	return slices.DeleteFunc(slices.Compact(all), func(a string) bool { return a == h.address })
}

// unlinkedAddresses omits from surveyAddresses those at which a link has verified a registered node.
// A relayed link verifies no address.
func (h *Host) unlinkedAddresses(r *running) []string {
	linked := map[string]bool{}
	for id, x := range r.peers.All() {
		if state := x.State(); state.Up && state.Via == route.Direct && h.isRegistered(id) {
			linked[state.Address] = true
		}
	}
	return slices.DeleteFunc(h.surveyAddresses(), func(a string) bool { return linked[a] })
}

// survey queries the given addresses, and weighs the histories in the responses.
func (h *Host) survey(ctx context.Context, addresses []string, timeout time.Duration, running bool) *survey {
	store := h.dir.Current()
	s := &survey{store: store, answers: map[string]*introduction{}}
	s.self = &witness.Statement{Node: store.Node, Running: running, Alone: servesAlone(store)}
	h.dir.Witness.Use(func(w *witness.State) { s.self.State = w.Clone() })
	seen := map[string]bool{fmt.Sprint(store.Nonce, " ", h.address): true} // a process may have several addresses
	var statements []*witness.Statement
	for i, in := range h.bootstrap.helloAll(ctx, addresses, timeout) {
		if isForeign(store, in) && !dial.Current(addresses[i]) {
			in = nil // another cluster at an outdated IP address is no reason to give way
		}
		s.answers[addresses[i]] = in
		process := fmt.Sprint(in.GetNonce(), " ", in.GetAddress())
		if in.GetClusterId() == 0 || seen[process] {
			continue
		}
		seen[process] = true
		r := respondent{introduction: in, at: addresses[i]}
		if state, err := witness.Decode(in.GetHistory()); err == nil {
			r.statement = &witness.Statement{Node: r.id(), State: state, Running: in.GetRunning()}
		}
		switch {
		case isForeign(store, in):
			s.foreign = append(s.foreign, r)
		case r.id() == store.Node:
			s.twins = append(s.twins, r)
		default:
			if s.peers = append(s.peers, r); r.statement != nil {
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

// agreeing returns the peers that continue the same history as this node.
func (s *survey) agreeing() []respondent {
	return slices.DeleteFunc(slices.Clone(s.peers), func(r respondent) bool { return slices.Contains(s.ruling.Opponents, r.statement) })
}

// recordPeers stores the responders that the directory does not know yet.
func (h *Host) recordPeers(found *survey) error {
	return h.dir.Update(func(s *Store) {
		for _, r := range found.agreeing() {
			if !slices.ContainsFunc(s.Peers, func(p kv.NodeInfo) bool { return p.ID == r.id() }) {
				s.Peers = append(slices.Clone(s.Peers), kv.NodeInfo{ID: r.id(), Address: r.GetAddress(), Locality: r.GetLocality(), Nonce: r.GetNonce()})
			}
			// After an old copy has run in its place, the intact directory would be taken for a duplicate.
			s.Incarnation = max(s.Incarnation, r.GetCallerIncarnation())
		}
	})
}

// checkMembership returns an error if the responders' cluster is not, or no longer, this node's.
func (h *Host) checkMembership(ctx context.Context, s *survey) error {
	if err := h.checkForeign(ctx, s); err != nil {
		return err
	}
	// AwaitRemoval believes the core, but a copy from the time when its node was alone has its own.
	for _, r := range s.agreeing() {
		if s.self.Alone && !h.isRegistered(r.id()) && isRemovedFrom(h.registryOf(ctx, r), s.store.Node) {
			return h.removedError()
		}
	}
	return nil
}

// registryOf returns a responder's copy of its cluster's registry, or nil if that is unavailable.
func (h *Host) registryOf(ctx context.Context, r respondent) []kv.NodeInfo {
	if h.options.Admin == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, 2*peerCallTimeout) // one is for the handshake
	defer cancel()
	a, err := h.options.Admin(ctx, r.at, &kv.AdminRequest{Topology: &kv.TopologyQuery{Local: true}})
	if err != nil || a.Topology.ClusterID != r.GetClusterId() {
		return nil
	}
	return a.Topology.Nodes
}

// otherMembers returns the other nodes that belong to the cluster, as far as a store knows.
func otherMembers(s *Store) []kv.NodeInfo {
	return slices.DeleteFunc(slices.Clone(s.Peers), func(n kv.NodeInfo) bool { return n.ID == s.Node || n.Replaced })
}

// servesAlone reports whether a store holds the only voter of the core, as far as it knows.
func servesAlone(s *Store) bool {
	votes := func(n kv.NodeInfo) bool { return n.Core && !n.Replaced }
	return slices.ContainsFunc(s.Peers, votes) && !slices.ContainsFunc(otherMembers(s), votes)
}
