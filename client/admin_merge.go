package client

import (
	"bytes"
	"context"
	"slices"

	"github.com/kvd-db/kvd/internal/codec/keytext"
	"github.com/kvd-db/kvd/kv"
)

// Merge undoes a split: it merges the partition of the client's keyspace that begins at a key with the
// partition before it. It returns the merged partition, which has a new ID, once that has a leader.
// Requests to both partitions wait briefly.
//
// The error is of kind NotFound if no partition begins at the key, and Limit if the result would be
// split again for its size. It is Aborted, and says why, if the partitions cannot merge now, for example
// because a replica is down.
func (a *Admin) Merge(ctx context.Context, key []byte) (kv.PartitionInfo, error) {
	if len(key) == 0 {
		return kv.PartitionInfo{}, typed(kv.Errorf(kv.Invalid,
			"the key is empty; specify the first key of the second partition"))
	}
	if err := checkKey(key); err != nil {
		return kv.PartitionInfo{}, typed(err)
	}
	// The core accepts any key, because it cannot tell a mistyped one from a repeated request.
	t, err := a.Topology(ctx, a.client.keyspace)
	if err != nil {
		return kv.PartitionInfo{}, err
	}
	if !slices.ContainsFunc(t.Partitions, func(p kv.PartitionInfo) bool {
		return bytes.Equal(p.Descriptor.Span.Start, t.Keyspaces[0].FullKey(key))
	}) {
		return kv.PartitionInfo{}, typed(kv.Errorf(kv.NotFound,
			"no partition of keyspace %q begins at %s; kvcli partitions lists the boundaries, of which those between hash buckets are permanent",
			a.client.keyspace, keytext.Brief(key)))
	}
	p, err := a.ask(ctx, "", &kv.AdminRequest{Split: &kv.Split{Keyspace: a.client.keyspace, MergeAt: key}})
	if err != nil {
		return kv.PartitionInfo{}, err
	}
	return p.Topology.Partitions[0], nil
}
