package host

import (
	"fmt"

	"github.com/kvd-db/kvd/internal/lifecycle"
	"github.com/kvd-db/kvd/internal/node"
	"github.com/kvd-db/kvd/kv"
)

// Version returns the cluster version as known to this node.
func (h *Host) Version() kv.Version { return h.dir.Current().Version() }

// markVersions durably records the cluster version, and the minimum version that programs must
// support, in the store file. It then notifies the event loops. From then on, the node exchanges no
// messages with peers that do not support that minimum.
//
// The order matters. Handshakes read the minimum from the store, so a link that is dropped cannot
// open again at its old version. The loops are told last, because they report the mark to the core,
// which then advances the version (rule V3).
func (h *Host) markVersions(r *running, v node.Versions) error {
	was := h.dir.Current().Versions
	now := was.Join(v)
	if now == was {
		return nil
	}
	if err := h.dir.Update(func(s *lifecycle.Store) { s.Versions = s.Join(v) }); err != nil {
		h.retryLog.Error("failed to mark the store for the next cluster version; will retry",
			"version", v.Marked, "error", err)
		return err
	}
	if now.Oldest() > was.Oldest() {
		r.peers.DropOlder(uint32(now.Oldest()))
		r.receiver.DropOlder(uint32(now.Oldest()))
		h.options.Log.Info(
			"cluster is upgrading to the next version; an older kvd can no longer open this node's store", "version", now.Marked)
	}
	if now.Version() > was.Version() {
		h.options.Log.Info("cluster version upgraded", "version", now.Reached)
	}
	r.loops.every(func(n *node.Node, at kv.Instant) { n.Marked(at, v) })
	return nil
}

// ClusterVersionMaxMin is the lowest value of Options.ClusterVersionMax, as in release 0.6.0. A value
// below kv.VersionFloor starts a node only if its store's mark outranks it.
const ClusterVersionMaxMin = 10

// validateVersionMax also refuses versions that do not exist yet, because a mistyped value would
// otherwise let the upgrade complete.
func (o *Options) validateVersionMax() error {
	if v := o.ClusterVersionMax; v != 0 && (v < ClusterVersionMaxMin || v > kv.VersionNewest) {
		return kv.Errorf(kv.Invalid,
			"cluster-version-max is %d, but this release can hold only versions %d to %d; use the version that kvcli status shows, or 0 to let it advance",
			v, kv.VersionFloor, kv.VersionNewest)
	}
	return nil
}

// versionMaxCheck returns a check that warns once the store's mark has outranked
// Options.ClusterVersionMax (V8).
func (h *Host) versionMaxCheck() func() []kv.Problem {
	limit, logged := h.options.ClusterVersionMax, false
	return func() []kv.Problem {
		if limit == 0 {
			return nil
		}
		s := h.dir.Current()
		if s.Oldest() <= limit {
			return nil
		}
		if !logged {
			logged = true
			h.options.Log.Warn(
				"the store is marked for a version above --cluster-version-max, so a kvd without that version cannot open it",
				"marked", s.Oldest(), "max", limit)
		}
		return []kv.Problem{{Sort: kv.SortAdvice, Text: fmt.Sprintf(
			"its --cluster-version-max is %d, but its store is already marked for version %d; raise or remove the setting", limit, s.Oldest())}}
	}
}
