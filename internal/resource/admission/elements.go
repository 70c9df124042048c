package admission

import (
	"encoding/binary"

	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/kvd-db/kvd/kv"
)

// elementBytesMin is the encoded size of an empty element of a list. Decoded, it takes about a
// hundred bytes, so the size of a request does not bound its memory.
const elementBytesMin = 2

// checkElements rejects an encoded request whose lists have more than p.ElementsMax elements.
func (p *Port) checkElements(data mem.BufferSlice, request any) *kv.Error {
	m, ok := request.(proto.Message)
	// A request that is too short to hold more than the limit need not be parsed.
	if !ok || p.ElementsMax == 0 || data.Len() <= elementBytesMin*p.ElementsMax {
		return nil
	}
	r := data.Reader()
	defer r.Close()
	if n := countElements(r, m.ProtoReflect().Descriptor(), 0); n > p.ElementsMax {
		return kv.LimitError("keys and ranges of one request", int64(p.ElementsMax),
			int64(n), "read and write less in one transaction")
	}
	return nil
}

// countElements returns the number of strings and messages in the lists of a message, at any depth.
// It reads until only rest bytes remain. It skips what is malformed, where decoding stops too.
func countElements(r *mem.Reader, m protoreflect.MessageDescriptor, rest int) (n int) {
	for r.Remaining() > rest {
		tag, err := binary.ReadUvarint(r)
		number, kind := protowire.DecodeTag(tag)
		var length uint64
		switch kind {
		case protowire.VarintType:
			_, err = binary.ReadUvarint(r)
		case protowire.Fixed32Type:
			length = 4
		case protowire.Fixed64Type:
			length = 8
		case protowire.BytesType:
			length, err = binary.ReadUvarint(r)
		}
		if err != nil || length > uint64(r.Remaining()) {
			_, _ = r.Discard(r.Remaining()) // never fails
			break
		}
		end := r.Remaining() - int(length)
		if f := m.Fields().ByNumber(number); f != nil && kind == protowire.BytesType {
			if f.IsList() {
				n++
			}
			if f.Message() != nil {
				n += countElements(r, f.Message(), end)
			}
		}
		_, _ = r.Discard(max(r.Remaining()-end, 0)) // never fails
	}
	return n
}
