package query

import (
	"context"

	"github.com/kvd-db/kvd/internal/router"
	"github.com/kvd-db/kvd/kv"
)

// Indexed reports whether the cluster keeps lifetimes in the expiry index, as it does at version 12. Otherwise
// the rows that are read at or after a timestamp carry them. If neither holds, Indexed fails.
//
// An upgrade can overtake a reader of the index, which must therefore call lookup.StillIndexed after its reads.
func Indexed(ctx context.Context, r *router.Router, keyspace string, at kv.Timestamp) (bool, *kv.Error) {
	if r.LifetimesFrom(keyspace) == 0 {
		if err := r.Refresh(ctx, keyspace); err != nil {
			return false, err
		}
	}
	switch from := r.LifetimesFrom(keyspace); {
	case from == 0 && r.ClusterVersion() < kv.VersionSafeDefaults:
		return true, nil
	case from == 0:
		return false, kv.Errorf(kv.Unavailable, "an upgrade is converting the TTLs and leases of all keys").
			WithRemedy(": try again when it has finished")
	case at < from:
		return false, kv.Errorf(kv.TooOld, "the TTLs and leases of %v are unknown, because an upgrade converted them later", at).
			WithRemedy(": choose a time from %v on, or restore a backup", from)
	}
	return false, nil
}
