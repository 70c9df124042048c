package kv

import (
	"bytes"
	"cmp"
	"slices"
)

// HotKey is a key with its recent request rates, which are estimated from a sample.
type HotKey struct {
	Key           Key     // a full key
	Truncated     bool    // Key may be only a prefix, and then stands for all keys that have it
	Reads, Writes float64 // requests per second
}

// HottestKeys adds up the hot keys that nodes have reported, and returns them busiest first.
func HottestKeys(nodes ...*NodeStatus) (all []HotKey) {
	index := map[string]int{}
	for _, n := range nodes {
		for _, k := range n.Hot {
			if i, ok := index[string(k.Key)]; ok {
				all[i].Reads += k.Reads
				all[i].Writes += k.Writes
			} else {
				index[string(k.Key)] = len(all)
				all = append(all, k)
			}
		}
	}
	slices.SortFunc(all, func(a, b HotKey) int {
		return cmp.Or(cmp.Compare(b.Reads+b.Writes, a.Reads+a.Writes), bytes.Compare(a.Key, b.Key))
	})
	return all
}
