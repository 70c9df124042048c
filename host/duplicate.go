package host

import (
	"context"
	"slices"
	"time"

	"github.com/kvd-db/kvd/host/internal/link"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/peerpb"
)

// renewIncarnation gives the store a new incarnation, which this process's next handshakes say.
func (h *Host) renewIncarnation() {
	if err := h.dir.Update(func(s *Store) { s.Incarnation++ }); err != nil {
		h.options.Log.Error("taking a new incarnation, since a node refuses this one for a copy of it; it is tried again", "error", err)
	}
}

// findDuplicate looks for this node among those that answer at the addresses of --join, and at its own former address:
// whoever is this node under another address is a copy. Of two that start together the one with the smaller address goes on.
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
		return kv.Errorf(kv.Denied, "the data directory %s is a copy of that of the node at %s: start this node with an empty one", b.dir.Path(), other.GetAddress())
	}
	return kv.Errorf(kv.Denied, "%v", link.DuplicateError(s.Node, b.address, other.GetAddress()))
}

// copyOf is another process with this node's store, nil if none answers.
func (b *bootstrapper) duplicateOf(ctx context.Context, s *Store, answers []*peerpb.Introduction) *peerpb.Introduction {
	if s.Address != "" && s.Address != b.address && !slices.Contains(b.join, s.Address) {
		ctx, cancel := context.WithTimeout(ctx, peerCallTimeout)
		defer cancel()
		answers = append(slices.Clone(answers), b.helloAt(ctx, s.Address))
	}
	for _, in := range answers {
		if in.GetNonce() == s.Nonce && in.GetAddress() != b.address {
			return in
		}
	}
	return nil
}
