package node

import (
	"bytes"
	"slices"

	"github.com/kvd-db/kvd/kv"
)

// writtenRange holds the lowest and the highest key that a commit writes.
type writtenRange struct{ low, high kv.Key }

// writtenBy returns the zero value unless q commits several writes within one partition.
func writtenBy(q *kv.Request) writtenRange {
	c := q.Commit
	if c == nil || len(c.Writes) < 2 || len(c.Parts) > 0 {
		return writtenRange{}
	}
	byKey := func(a, b kv.Write) int { return bytes.Compare(a.Key, b.Key) }
	// The request is not validated yet, so its keys may have any length.
	bounded := func(w kv.Write) kv.Key { return slices.Clone(w.Key[:min(len(w.Key), kv.KeyBytesMax)]) }
	return writtenRange{bounded(slices.MinFunc(c.Writes, byKey)), bounded(slices.MaxFunc(c.Writes, byKey))}
}

// dividesCommits reports whether a split at a key would turn over a sixth of the requests into
// commits across partitions. Those cost several times as much, so the split would lower the
// throughput.
func (s *keySample) dividesCommits(at kv.Key) bool {
	divided := 0
	for _, k := range s.keys {
		if bytes.Compare(k.written.low, at) < 0 && bytes.Compare(at, k.written.high) <= 0 {
			divided++
		}
	}
	return 6*divided > len(s.keys)
}
