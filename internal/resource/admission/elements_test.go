package admission

import (
	"testing"

	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/proto"

	"github.com/kvd-db/kvd/proto/apipb"
)

// FuzzElements checks that decoding never creates more elements than were counted, even if it fails.
func FuzzElements(f *testing.F) {
	seed, _ := proto.Marshal(&apipb.CommitRequest{
		Keyspace: new("k"), ReadTimestamp: 1 << 60, Reads: []*apipb.Key{{}, {Key: []byte{1}}}, Ranges: []*apipb.Range{{}, {}},
		Writes: []*apipb.Write{{Key: []byte("\x22\x00")}, {Op: &apipb.Write_DeleteRange{DeleteRange: &apipb.Range{}}}},
	})
	f.Add(seed)
	f.Add(append([]byte("\xa3\x06\x22\x00\xa4\x06"), seed...)) // after an unknown group
	f.Add(seed[:len(seed)-3])
	f.Fuzz(func(t *testing.T, encoded []byte) {
		m := &apipb.CommitRequest{}
		_ = proto.Unmarshal(encoded, m)
		decoded := len(m.Reads) + len(m.Ranges) + len(m.Writes) + len(m.Fences) + len(m.Keyspaces)
		half := len(encoded) / 2
		r := mem.BufferSlice{mem.SliceBuffer(encoded[:half]), mem.SliceBuffer(encoded[half:])}.Reader()
		defer r.Close()
		if n := countElements(r, m.ProtoReflect().Descriptor(), 0); n < decoded {
			t.Errorf("%x has %d elements, but %d were counted", encoded, decoded, n)
		}
	})
}
