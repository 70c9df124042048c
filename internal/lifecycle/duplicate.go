package lifecycle

import (
	"slices"

	"github.com/kvd-db/kvd/internal/lifecycle/peering"
	"github.com/kvd-db/kvd/kv"
)

// RenewIncarnation durably increments the store's incarnation. Later handshakes of this process
// carry the new value.
func (p *Process) RenewIncarnation(t Task) {
	if err := t.UpdateStore(func(s *Store) { s.Incarnation++ }); err != nil {
		p.RareLog.Error("failed to advance the incarnation after a peer refused this node as a duplicate; will retry", "error", err)
	}
}

// findDuplicate returns an error if another process with this node's store responds at a --join
// address or at this node's previous address. If two such processes start together, the one with
// the smaller address waits for the other to exit and then continues.
func (p *Process) findDuplicate(t Task, answers []*introduction) error {
	s := p.Machine.Store()
	other := p.duplicateOf(t, s, answers)
	if other == nil {
		return nil
	}
	if p.Address < other.GetAddress() && s.IsMember() {
		if !t.Sleep(callTimeout) {
			return errStoppedConsulting
		}
		other = p.duplicateOf(t, s, responses(p.contactAll(t, p.Join, callTimeout)))
		if other == nil {
			return nil
		}
	}
	if !s.IsMember() {
		return kv.Errorf(kv.Denied, "the data directory %s is a copy of the data directory of the node at %s; start this node with an empty directory", p.Data, other.GetAddress())
	}
	return duplicateError(s.Node, p.Address, other.GetAddress())
}

// duplicateOf returns the introduction of another process that has this node's store, or nil if
// none responds.
func (p *Process) duplicateOf(t Task, s *Store, answers []*introduction) *introduction {
	if last := s.lastAddress(); last != "" && last != p.Address && !slices.Contains(p.Join, last) {
		answers = append(slices.Clone(answers), p.contact(t, last, callTimeout).found...)
	}
	for _, in := range answers {
		if in.GetNonce() == s.Nonce && in.GetAddress() != p.Address && !isForeign(s, in) {
			return in
		}
	}
	return nil
}

// checkTwins decides whether a member may start beside other processes on copies of its directory. If
// they are old copies, which will exit, it returns what the node is waiting for.
func (p *Process) checkTwins(t Task, s *survey) (waits string, err error) {
	if _, asked := s.answers[s.store.lastAddress()]; !asked && len(s.twins) == 0 {
		return "", p.findDuplicate(t, nil) // this asks at the node's previous address
	}
	own := s.self.State.Own
	for _, twin := range s.twins {
		// This directory has served records that the twin lacks, so this node must not exit merely
		// because it has started later (rule L100).
		if twin.statement != nil && own.ServedBeyond(twin.statement.State.Own) {
			// If both have served, only witnesses can decide, and only within a branch.
			if theirs := twin.statement.State.Own; !theirs.ServedBeyond(own) ||
				theirs.Branch == own.Branch && !s.self.Alone {
				waits = "waiting until the process at " + twin.GetAddress() + " exits, because it runs on an old copy of this node's data directory"
				continue
			}
		}
		if err := p.findDuplicate(t, []*introduction{twin.introduction}); err != nil {
			return "", err
		}
	}
	return waits, nil
}

// yieldToTwin returns an error if another process has a newer copy of this running node's directory.
func (p *Process) yieldToTwin(s *survey) error {
	own := s.self.State.Own
	for _, twin := range s.twins {
		if twin.statement != nil && twin.statement.State.Own.ServedBeyond(own) &&
			!own.ServedBeyond(twin.statement.State.Own) {
			return duplicateError(s.store.Node, p.Address, twin.GetAddress())
		}
	}
	return nil
}

// duplicateError returns the fatal error of a process at address self that has found another process
// with its node ID at address other.
func duplicateError(node kv.NodeID, self, other string) error {
	return kv.Errorf(kv.Denied, "%v", peering.DuplicateError(node, self, other))
}
