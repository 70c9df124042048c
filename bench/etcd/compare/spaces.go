package main

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/load/ycsb"
)

// The keyspaces of kvd. In etcd, they all map to its single keyspace.
const (
	spaceHash8  = "hash8"
	spaceHash1  = "hash1"
	spaceHash2  = "hash2"
	spaceHash64 = "hash64"
	spaceHash16 = "hash16"
	spaceRange8 = "range8"
	spaceRange  = "range"  // splits as it grows
	spaceOrders = "orders" // the items and one warehouse, in a partition each
)

// schemeOf returns the partitioning scheme for a keyspace that holds the records 0..keys-1.
func schemeOf(space string, keys int) (client.Scheme, error) {
	if space == spaceEtcd {
		return client.Revisioned(), nil
	}
	if n := bucketsOf(space); n > 0 {
		return client.ByHash(n), nil
	}
	if space == spaceRange {
		return client.ByRange(), nil
	}
	if space == spaceOrders {
		return client.ByRange(oneWarehouse(1).Splits()...), nil
	}
	if space == spaceRange8 {
		return client.ByRange(evenSplits(8, keys)...), nil
	}
	return client.Scheme{}, fmt.Errorf("unknown keyspace %q", space)
}

// hashSpace returns the name of the keyspace with n hash partitions.
func hashSpace(n int) string { return fmt.Sprint("hash", n) }

// bucketsOf returns the number of hash partitions of a keyspace, or 0 if it is not hashed.
func bucketsOf(space string) int {
	n, _ := strconv.Atoi(strings.TrimPrefix(space, "hash")) // 0 for any other name
	return n
}

// evenSplits returns the split keys that divide the records into n equal ranges.
func evenSplits(n, keys int) [][]byte {
	var at [][]byte
	for i := 1; i < n; i++ {
		at = append(at, ycsb.AppendKey(nil, uint64(i*keys/n), ycsb.Ordered))
	}
	return at
}
