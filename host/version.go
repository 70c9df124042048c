package host

import (
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/node"
)

// Version returns the cluster version as known to this node.
func (h *Host) Version() kv.Version { return h.dir.Current().Version() }

// markVersions durably records the cluster version, and the minimum version that programs must
// support, in the store file. It then notifies the event loops. From then on, the node exchanges no
// messages with peers that do not support that minimum.
func (h *Host) markVersions(r *running, v node.Versions) error {
	was := h.dir.Current().Versions
	now := was.Join(v)
	if now == was {
		return nil
	}
	if err := h.dir.Update(func(s *Store) { s.Versions = s.Join(v) }); err != nil {
		h.retryLog.Error("failed to mark the store for the next cluster version; will retry", "version", v.Marked, "error", err)
		return err
	}
	if now.Oldest() > was.Oldest() {
		r.peers.DropOlder(uint32(now.Oldest()))
		r.receiver.DropOlder(uint32(now.Oldest()))
		h.options.Log.Info("cluster is upgrading to the next version; an older kvd can no longer open this node's store", "version", now.Marked)
	}
	if now.Version() > was.Version() {
		h.options.Log.Info("cluster version upgraded", "version", now.Reached)
	}
	r.loops.every(func(n *node.Node, at kv.Instant) { n.Marked(at, v) })
	return nil
}
