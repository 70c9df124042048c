package host

import (
	"context"
	"slices"
	"time"

	"github.com/kvd-db/kvd/host/internal/link"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/peerpb"
)

// renewIncarnation durably increments the store's incarnation. Later handshakes of this process
// carry the new value.
func (h *Host) renewIncarnation() {
	if err := h.dir.Update(func(s *Store) { s.Incarnation++ }); err != nil {
		h.retryLog.Error("failed to advance the incarnation after a peer refused this node as a duplicate; will retry", "error", err)
	}
}

// findDuplicate returns an error if another process with this node's store responds at a --join
// address or at this node's previous address. If two such processes start together, the one with
// the smaller address waits for the other to exit and then continues.
func (b *bootstrapper) findDuplicate(ctx context.Context, answers []*peerpb.Introduction) error {
	s := b.dir.Current()
	other := b.duplicateOf(ctx, s, answers)
	if other == nil {
		return nil
	}
	if b.address < other.GetAddress() && s.IsMember() {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(peerCallTimeout):
		}
		if other = b.duplicateOf(ctx, s, b.hello(ctx)); other == nil {
			return nil
		}
	}
	if !s.IsMember() {
		return kv.Errorf(kv.Denied, "the data directory %s is a copy of the data directory of the node at %s; start this node with an empty directory", b.dir.Path(), other.GetAddress())
	}
	return kv.Errorf(kv.Denied, "%v", link.DuplicateError(s.Node, b.address, other.GetAddress()))
}

// duplicateOf returns the introduction of another process that has this node's store, or nil if
// none responds.
func (b *bootstrapper) duplicateOf(ctx context.Context, s *Store, answers []*peerpb.Introduction) *peerpb.Introduction {
	if s.Address != "" && s.Address != b.address && !slices.Contains(b.join, s.Address) {
		answers = append(slices.Clone(answers), b.helloAt(ctx, s.Address, peerCallTimeout))
	}
	for _, in := range answers {
		if in.GetNonce() == s.Nonce && in.GetAddress() != b.address && !isForeign(s, in) {
			return in
		}
	}
	return nil
}

// checkTwins decides whether a member may start beside other processes on copies of its directory. If
// they are old copies, which will exit, it returns what the node is waiting for.
func (h *Host) checkTwins(ctx context.Context, s *survey) (waits string, err error) {
	if _, asked := s.answers[s.store.Address]; !asked && len(s.twins) == 0 {
		return "", h.bootstrap.findDuplicate(ctx, nil) // this asks at the node's previous address
	}
	own := s.self.State.Own
	for _, twin := range s.twins {
		if twin.statement != nil && own.ServedBeyond(twin.statement.State.Own) {
			// If both have served, only witnesses can decide, and only within a branch.
			if theirs := twin.statement.State.Own; !theirs.ServedBeyond(own) || theirs.Branch == own.Branch && !s.self.Alone {
				waits = "waiting until the process at " + twin.GetAddress() + " exits, because it runs on an old copy of this node's data directory"
				continue
			}
		}
		if err := h.bootstrap.findDuplicate(ctx, []*introduction{twin.introduction}); err != nil {
			return "", err
		}
	}
	return waits, nil
}

// yieldToTwin returns an error if another process has a newer copy of this running node's directory.
func (h *Host) yieldToTwin(s *survey) error {
	own := s.self.State.Own
	for _, twin := range s.twins {
		if twin.statement != nil && twin.statement.State.Own.ServedBeyond(own) && !own.ServedBeyond(twin.statement.State.Own) {
			return kv.Errorf(kv.Denied, "%v", link.DuplicateError(s.store.Node, h.address, twin.GetAddress()))
		}
	}
	return nil
}
