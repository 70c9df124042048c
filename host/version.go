package host

import (
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/node"
)

// Version returns the cluster version as known to this node.
func (h *Host) Version() kv.Version { return h.dir.Current().Version() }

// markVersions durably records the cluster's versions in the store and then notifies the loops.
// From then on, the node exchanges no messages with peers that do not support the version that the
// store is marked for.
func (h *Host) markVersions(r *running, v node.Versions) error {
	was := h.dir.Current().Versions
	now := was.Join(v)
	if now == was {
		return nil
	}
	if err := h.dir.Update(func(s *Store) { s.Versions = s.Join(v) }); err != nil {
		h.options.Log.Error("marking the store for the cluster's next version; it is tried again", "version", v.Marked, "error", err)
		return err
	}
	if now.Oldest() > was.Oldest() {
		r.peers.DropOlder(uint32(now.Oldest()))
		r.receiver.DropOlder(uint32(now.Oldest()))
		h.options.Log.Info("the cluster goes to its next version: an older kvd cannot open this node's store any more", "version", now.Marked)
	}
	if now.Version() > was.Version() {
		h.options.Log.Info("the cluster has reached its next version", "version", now.Reached)
	}
	r.loops.every(func(n *node.Node, at kv.Instant) { n.Marked(at, v) })
	return nil
}
