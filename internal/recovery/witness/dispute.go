package witness

import (
	"math"
	"slices"

	"github.com/kvd-db/kvd/kv"
)

// Statement is what one process says about its own log and about those of its peers.
type Statement struct {
	Node  kv.NodeID
	State State
	// Running is set if the last run is the process's own. Otherwise that run has ended, and the log
	// may reach beyond the stated end.
	Running bool
	// Alone is set if the directory can serve without any other node. Only the node itself knows that.
	Alone bool
}

// Outcome says what a node must do after it has compared histories with its peers.
type Outcome int

const (
	// Proceed lets the node run, without links to its opponents.
	Proceed Outcome = iota
	// Wait means that too few nodes have responded to tell which history the cluster continues.
	Wait
	// Stop means that the cluster continues another history (rule L98).
	Stop
)

// Ruling is the result of Weigh.
type Ruling struct {
	Outcome Outcome
	// Subjects are the nodes of which two histories are known. It is empty if there is no dispute.
	Subjects []kv.NodeID
	// Opponents are the responders that hold the other history.
	Opponents []*Statement
	// Copies are the opponents that have served without records that this node has witnessed.
	Copies []*Statement
}

// Weigh decides whether a node may run, given the statements of the peers that respond (rule L99).
// members lists the nodes of its registry. self must not be newer than the other statements.
func Weigh(self *Statement, others []*Statement, members []kv.NodeID) Ruling {
	r := findOpponents(self, others)
	if len(r.Opponents) == 0 {
		return r
	}
	// A responder that is no opponent is not thereby on this node's side: it may know neither
	// history. It counts only if its own memory contradicts an opponent's.
	with, against := map[kv.NodeID]bool{self.Node: true}, map[kv.NodeID]bool{}
	for _, o := range others {
		if slices.Contains(r.Opponents, o) {
			against[o.Node] = true
		} else if slices.ContainsFunc(r.Opponents, func(x *Statement) bool { return o.diverges(x, r.Subjects) }) {
			with[o.Node] = true
		}
	}
	if slices.Contains(r.Subjects, self.Node) {
		// This node's own directory is disputed, so it needs a majority to run. Once half of the
		// nodes contradict it, it can never get one. An old copy has an old registry, so the size
		// includes the nodes that have joined since.
		switch size := clusterSize(members, others); {
		case 2*len(with) > size:
		case 2*len(against) >= size, self.Alone && len(with) == 1:
			r.Outcome = Stop
		default:
			r.Outcome = Wait
		}
		return r
	}
	// Both sides would count an absent subject against themselves, so only a starting node does.
	lost := 0
	for _, id := range members {
		if !with[id] && (against[id] || !self.Running && slices.Contains(r.Subjects, id)) {
			lost++
		}
	}
	switch {
	case 2*lost > len(members):
		r.Outcome = Stop
	case !self.Running && len(r.Opponents) > len(r.Copies) && len(with) <= len(against):
		r.Outcome = Wait // a node that knows neither history would accept links from both sides
	}
	return r
}

// findOpponents applies the first two tests of rule L97.
func findOpponents(self *Statement, others []*Statement) (r Ruling) {
	for _, o := range others {
		before := len(r.Subjects)
		if o.forkedFor(self) {
			r.Subjects = append(r.Subjects, o.Node)
			r.Copies = append(r.Copies, o)
		}
		if self.forkedFor(o) {
			r.Subjects = append(r.Subjects, self.Node)
		}
		// A copy may have given the third node's ID to a new node.
		if third := self.State.Disagrees(&o.State); third != 0 && !slices.Contains(r.Copies, o) {
			r.Subjects = append(r.Subjects, third)
		}
		if len(r.Subjects) > before {
			r.Opponents = append(r.Opponents, o)
		}
	}
	slices.Sort(r.Subjects)
	r.Subjects = slices.Compact(r.Subjects)
	for _, o := range others { // a peer may have met the other history without seeing it serve
		if !slices.Contains(r.Opponents, o) && self.diverges(o, r.Subjects) {
			r.Opponents = append(r.Opponents, o)
		}
	}
	return r
}

// forkedFor reports whether s has served without records that a witness remembers.
func (s *Statement) forkedFor(witness *Statement) bool {
	h := s.State.Own
	known, ok := witness.State.remembered(s.Node, h.Branch)
	switch {
	case !ok:
		return false
	case s.Alone && h.servedApart(known): // the cluster has grown from a snapshot of this very run
		return true
	case !s.Running && !s.Alone:
		// Judge takes the last run for a new one, even if it precedes all that the witness remembers.
		// That errs on the safe side only for a directory that can have served on its own.
		h.Runs = append(slices.Clone(h.Runs), Run{First: math.MaxUint64})
	}
	return witness.State.Judge(s.Node, h) == Forked
}

// diverges reports whether two statements attribute a record of one of the subjects to different runs.
func (s *Statement) diverges(o *Statement, subjects []kv.NodeID) bool {
	for _, id := range subjects {
		for _, ours := range s.historiesOf(id) {
			if slices.ContainsFunc(o.historiesOf(id), ours.diverges) {
				return true
			}
		}
	}
	return false
}

func (s *Statement) historiesOf(id kv.NodeID) []History {
	if id == s.Node {
		return []History{s.State.Own}
	}
	return s.State.peers[id]
}

// clusterSize counts the members, and the nodes that have joined since that list was made.
func clusterSize(members []kv.NodeID, others []*Statement) int {
	newest, joined := slices.Max(members), map[kv.NodeID]bool{}
	for _, o := range others {
		for _, id := range append(o.State.witnessed(), o.Node) {
			if id > newest {
				joined[id] = true
			}
		}
	}
	return len(members) + len(joined)
}
