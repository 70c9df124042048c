package router

import (
	"context"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// ClusterVersion returns a version that the cluster has reached. It is 0 until a node has sent a map.
func (r *Router) ClusterVersion() kv.Version {
	if local := r.config.Local; local != nil {
		return local.Version()
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.version
}

// upgradePoll is how often LifetimesFrom asks whether an upgrade has finished.
const upgradePoll = time.Second

// LifetimesFrom returns kv.Topology.LifetimesFrom as of the last map. While that is 0, it refreshes the
// map of a keyspace in the background.
func (r *Router) LifetimesFrom(keyspace string) kv.Timestamp {
	r.mu.Lock()
	from, ask := r.lifetimesFrom, r.lifetimesFrom == 0 && time.Since(r.upgradeAsked) > upgradePoll
	if ask {
		r.upgradeAsked = time.Now()
	}
	r.mu.Unlock()
	if ask {
		r.refresher.start(refreshKey{keyspace: keyspace, precaution: true})
	}
	return from
}

// RequireUpgrade refuses a feature that nodes before kv.VersionSafeDefaults would misunderstand.
func (r *Router) RequireUpgrade(ctx context.Context, feature string) *kv.Error {
	if r.ClusterVersion() >= kv.VersionSafeDefaults {
		return nil
	}
	// The last map may be older than the upgrade.
	if err := r.Refresh(ctx, ""); err != nil || r.ClusterVersion() >= kv.VersionSafeDefaults {
		return err
	}
	return kv.Errorf(kv.Invalid, "%s requires cluster version %d: finish the upgrade", feature, kv.VersionSafeDefaults)
}
