package router

import (
	"fmt"
	"runtime"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/kvd-db/kvd/internal/router/routing"
	"github.com/kvd-db/kvd/internal/wire"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/kvpb"
)

// BenchmarkLargeMap is the map of a keyspace of 100,000 partitions with bounds of 16 bytes, on
// 1,000 nodes. It takes about 10 MB on the wire and 32 MB in the client.
func BenchmarkLargeMap(b *testing.B) {
	const partitions = 100_000
	key := func(i int) kv.Key { return kv.MakeKey(1, fmt.Appendf(nil, "%016d", i)) }
	t := &kv.Topology{Keyspaces: []kv.Keyspace{{ID: 1, Name: "k", Scheme: kv.SchemeRange}}}
	for i := range partitions {
		d := &kv.Descriptor{Partition: kv.PartitionID(i + 2), Keyspace: 1, Generation: 20, NextReplica: 4, Span: kv.Span{Start: key(i), End: key(i + 1)}}
		for j := range 3 {
			d.Replicas = append(d.Replicas, kv.Replica{ID: kv.ReplicaID(j + 1), Node: kv.NodeID(1 + (i+j)%1000), Role: kv.RoleVoter})
		}
		t.Partitions = append(t.Partitions, kv.PartitionInfo{Descriptor: d, Leader: d.Replicas[0].Node, Term: 5, Keys: 1e6, Bytes: 3e8, Applied: 1e6})
	}
	encode := func() []byte {
		data, err := proto.Marshal(wire.TopologyMessage(t))
		if err != nil {
			b.Fatal(err)
		}
		return data
	}
	data := encode()
	learn := func() *routing.Session {
		s, m := routing.New(nil), &kvpb.TopologyResponse{}
		if err := proto.Unmarshal(data, m); err != nil {
			b.Fatal(err)
		}
		s.Learn("k", wire.TopologyOf(m))
		return s
	}
	before := heapBytes()
	s := learn()
	b.Logf("%.1f MB on the wire, %.1f MB in the client", float64(len(data))/1e6, float64(heapBytes()-before)/1e6)
	run := func(name string, do func(i int)) {
		b.Run(name, func(b *testing.B) {
			for i := 0; b.Loop(); i++ {
				do(i)
			}
		})
	}
	run("encode", func(int) { encode() })
	run("learn", func(int) { learn() })
	run("find", func(i int) { s.Map.Find(t.Partitions[i*7919%partitions].Descriptor.Span.Start, false) })
}

func heapBytes() uint64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&m)
	return m.HeapAlloc
}
