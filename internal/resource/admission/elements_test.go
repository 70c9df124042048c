package admission

import (
	"testing"

	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/proto"

	"github.com/kvd-db/kvd/proto/kvpb"
)

// FuzzElements checks that decoding never creates more elements than were counted, even if it fails.
func FuzzElements(f *testing.F) {
	seed, _ := proto.Marshal(&kvpb.CommitRequest{
		Keyspace: "k", ReadTimestamp: 1 << 60, Reads: [][]byte{nil, {1}}, Writes: []*kvpb.Write{{Key: []byte("\x22\x00")}},
		Parts: []*kvpb.CommitPart{{Ranges: []*kvpb.KeyRange{{}, {}}}, {}},
	})
	f.Add(seed)
	f.Add(append([]byte("\xa3\x06\x22\x00\xa4\x06"), seed...)) // after an unknown group
	f.Add(seed[:len(seed)-3])
	f.Fuzz(func(t *testing.T, encoded []byte) {
		m := &kvpb.CommitRequest{}
		_ = proto.Unmarshal(encoded, m)
		decoded := len(m.Reads) + len(m.Ranges) + len(m.Writes) + len(m.Parts)
		for _, p := range m.Parts {
			decoded += len(p.Reads) + len(p.Ranges) + len(p.Writes)
		}
		half := len(encoded) / 2
		r := mem.BufferSlice{mem.SliceBuffer(encoded[:half]), mem.SliceBuffer(encoded[half:])}.Reader()
		defer r.Close()
		if n := countElements(r, m.ProtoReflect().Descriptor(), 0); n < decoded {
			t.Errorf("%x has %d elements, but %d were counted", encoded, decoded, n)
		}
	})
}
