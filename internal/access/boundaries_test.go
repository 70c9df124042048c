package access

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/kvd-db/kvd/kv"
)

// TestHiddenBoundaries checks random grants and boundaries. The user's map must cover the keyspace, lead to
// the right partition for each readable key, and have no boundary that the grants do not explain.
func TestHiddenBoundaries(t *testing.T) {
	for seed := range uint64(500) {
		rng := rand.New(rand.NewPCG(seed, 0))
		word := func(n int) (b []byte) {
			for range n {
				b = append(b, "abc\xff"[rng.IntN(4)])
			}
			return b
		}
		k, starts := kv.Keyspace{ID: 255, Name: "shop", Scheme: kv.SchemeRange}, []kv.Key{kv.MakeKey(255, nil)}
		if seed%2 == 1 {
			k.Scheme, k.Partitions, starts = kv.SchemeHash, 2, append(starts, kv.MakeHashKey(k.ID, 1, nil))
		}
		for range rng.IntN(12) {
			starts = append(starts, k.FullKey(append(word(2), "secret"...)))
		}
		slices.SortFunc(starts, func(a, b kv.Key) int { return bytes.Compare(a, b) })
		starts = append(slices.CompactFunc(starts, func(a, b kv.Key) bool { return bytes.Equal(a, b) }), k.Span().End)
		actual := &kv.Topology{}
		for i := range starts[1:] {
			d := &kv.Descriptor{Partition: kv.PartitionID(i + 2), Keyspace: k.ID, Span: kv.Span{Start: starts[i], End: starts[i+1]}}
			actual.Partitions = append(actual.Partitions, kv.PartitionInfo{Descriptor: d, Keys: 1})
		}
		user := kv.User{Name: "app"}
		for range rng.IntN(4) {
			user.Grants = append(user.Grants, kv.Grant{Verb: kv.VerbRead, Keyspace: k.ID, Prefix: word(1 + rng.IntN(2))})
		}
		r := compile(&kv.Policy{Users: []kv.User{user}, Keyspaces: []kv.Keyspace{k}}).users[user.Name]
		leaks := func(b kv.Key) bool { return bytes.Contains(b, []byte("secret")) && !r.mayKey(kv.VerbRead, b) }

		shown, end, keys := r.Map(actual), k.Span().Start, int64(0)
		for _, p := range shown.Partitions {
			if s := p.Descriptor.Span; !bytes.Equal(s.Start, end) || s.IsEmpty() || leaks(s.End) {
				t.Fatalf("seed %d: %q follows %q", seed, s, end)
			}
			end, keys = p.Descriptor.Span.End, keys+p.Keys
		}
		if !bytes.Equal(end, k.Span().End) || keys != int64(len(actual.Partitions)) {
			t.Fatalf("seed %d: the map ends at %q, and counts %d keys", seed, end, keys)
		}
		find := func(in *kv.Topology, key kv.Key) kv.PartitionID {
			i := slices.IndexFunc(in.Partitions, func(p kv.PartitionInfo) bool { return p.Descriptor.Span.Contains(key) })
			return in.Partitions[i].Descriptor.Partition
		}
		for range 100 {
			if key := k.FullKey(word(1 + rng.IntN(3))); r.mayKey(kv.VerbRead, key) && find(shown, key) != find(actual, key) {
				t.Fatalf("seed %d: %q leads to partition %d, not %d", seed, key, find(shown, key), find(actual, key))
			}
		}
		for _, p := range actual.Partitions {
			d := p.Descriptor
			err := r.Redirection(&kv.Error{Key: d.Span.End, Message: fmt.Sprintf("%q", d.Span.End), Descriptors: []*kv.Descriptor{d}})
			inSpan := func(d *kv.Descriptor) bool { return leaks(d.Span.Start) || leaks(d.Span.End) }
			if leaks(err.Key) || slices.ContainsFunc(err.Descriptors, inSpan) || leaks(d.Span.End) && strings.Contains(err.Message, "secret") {
				t.Fatalf("seed %d: the error reveals a boundary: %+v", seed, err)
			}
		}
	}
}
