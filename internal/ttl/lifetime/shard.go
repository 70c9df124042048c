package lifetime

import (
	"slices"

	"github.com/kvd-db/kvd/client/router"
	"github.com/kvd-db/kvd/kv"
)

// shardTurnMillis is how long the commits at one node use the same shard of the expiry index.
// Concurrent commits then share log entries, and the keys that are due within a second still lie
// in several shards, which are swept in parallel.
const shardTurnMillis = 128

// Shard chooses the shard for the index entries of a commit that writes key at about the given time.
func Shard(r *router.Router, index kv.Keyspace, key kv.Key, unixMillis int64) uint8 {
	// Nodes that lead no shard must not all choose the same one.
	_, leader := r.Lookup(key)
	turn := uint64(unixMillis/shardTurnMillis) + uint64(leader)
	if at := index.UserKey(r.Beside(key, index.Span(), turn)); len(at) > 0 {
		return at[0]
	}
	return 0
}

// likelyShards returns the shards that a version's writer has chosen, unless leaders have moved since or
// its commit began with a key of another node. The writer chose shortly before it received its timestamp.
func likelyShards(r *router.Router, index kv.Keyspace, q *kv.LifetimeQuery) []uint8 {
	at := q.Version.UnixMillis()
	neighbor := at - shardTurnMillis
	if at%shardTurnMillis >= shardTurnMillis*3/4 { // the writer's estimate of the time can also be ahead
		neighbor = at + shardTurnMillis
	}
	return slices.Compact([]uint8{Shard(r, index, q.Key, at), Shard(r, index, q.Key, neighbor)})
}
