package lookup

import (
	"cmp"
	"context"
	"slices"

	"github.com/kvd-db/kvd/internal/router"
	"github.com/kvd-db/kvd/kv"
)

// Ensure returns the keyspace of the expiry index, creating it if needed.
func Ensure(ctx context.Context, r *router.Router) (kv.Keyspace, *kv.Error) {
	q := &kv.AdminRequest{CreateKeyspace: &kv.CreateKeyspace{
		Name: kv.KeyspaceExpiry, Scheme: kv.SchemeRange, SplitAt: kv.ExpirySplitAt(),
	}}
	for failures := 0; ; failures++ {
		ks, err := r.OrdinaryKeyspace(ctx, kv.KeyspaceExpiry)
		if err == nil || err.Kind != kv.NotFound {
			return ks, err
		}
		_, err = r.Admin(ctx, "", q)
		switch {
		case err == nil:
		case err.Kind == kv.Exists:
			if !r.Wait(ctx, r.Jitter(failures)) {
				return ks, err
			}
		default:
			return ks, err
		}
	}
}

// shardTurnMillis is how long the commits at one node use the same shard of the expiry index.
// Concurrent commits then share log entries, and the keys that are due within a second still lie
// in several shards, which are swept in parallel.
const shardTurnMillis = 128

// Shard chooses the shard for the index entries of a commit that writes key.
func Shard(r *router.Router, index kv.Keyspace, key kv.Key, now kv.Timestamp) uint8 {
	// Nodes that lead no shard must not all choose the same one.
	_, leader := r.Lookup(key)
	turn := uint64(now.UnixMillis()/shardTurnMillis) + uint64(leader)
	if at := index.UserKey(r.Beside(key, index.Span(), turn)); len(at) > 0 {
		return at[0]
	}
	return 0
}

// IndexAt returns the index for a read at a timestamp. It is zero if no key has ever had a lifetime.
func IndexAt(ctx context.Context, r *router.Router, at kv.Timestamp) (kv.Keyspace, *kv.Error) {
	index, err := r.OrdinaryKeyspace(ctx, kv.KeyspaceExpiry)
	if err != nil && err.Kind == kv.NotFound {
		err = checkNeverDropped(ctx, r)
	}
	return index, cmp.Or(err, index.CheckReadAt(at))
}

// checkNeverDropped fails if the index is missing because it was dropped, and not because no key has ever
// had a TTL or a lease. Only an admin can find that out.
func checkNeverDropped(ctx context.Context, r *router.Router) *kv.Error {
	a, err := r.Admin(ctx, "", &kv.AdminRequest{Policy: &kv.PolicyRequest{Former: kv.KeyspaceExpiry}})
	switch {
	case err != nil && err.Kind == kv.Denied:
		return nil
	case err != nil:
		return err
	case slices.ContainsFunc(a.Policy.Policy.Keyspaces, func(k kv.Keyspace) bool {
		return k.Name == kv.KeyspaceExpiry && k.Own()
	}):
		return kv.Errorf(kv.NotFound, "keyspace %s was dropped, so an undo could revive expired keys: restore a backup; "+
			"later intervals can be undone once a write with a TTL has created that keyspace again", kv.KeyspaceExpiry)
	}
	return nil
}

// StillIndexed fails if the cluster has left version 12, so that the expiry index may have been incomplete.
func StillIndexed(ctx context.Context, r *router.Router, keyspace string) *kv.Error {
	if err := r.Refresh(ctx, keyspace); err != nil || r.ClusterVersion() < kv.VersionSafeDefaults {
		return err
	}
	return kv.Errorf(kv.TooOld, "an upgrade has begun to convert the TTLs and leases of all keys").
		WithRemedy(": start over when it has finished")
}
