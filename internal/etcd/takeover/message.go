package takeover

import (
	"iter"

	"google.golang.org/protobuf/encoding/protowire"
)

// message is an encoded protobuf message. Its accessors stop at the first malformed field.
type message []byte

// field is a field of a message. It has a number or data, depending on its wire type.
type field struct {
	id     protowire.Number // 0 if the field is malformed
	number uint64
	data   message
}

func (m message) fields() iter.Seq[field] {
	return func(yield func(field) bool) {
		for b := m; len(b) > 0; {
			id, kind, n := protowire.ConsumeField(b)
			if n < 0 {
				yield(field{})
				return
			}
			f := field{id: id}
			switch _, _, tag := protowire.ConsumeTag(b); kind {
			case protowire.BytesType:
				f.data, _ = protowire.ConsumeBytes(b[tag:])
			case protowire.VarintType:
				f.number, _ = protowire.ConsumeVarint(b[tag:])
			}
			b = b[n:]
			if !yield(f) {
				return
			}
		}
	}
}

// get returns a field that is not repeated, or the zero field.
func (m message) get(id protowire.Number) field {
	for f := range m.fields() {
		if f.id == id {
			return f
		}
	}
	return field{}
}

// parse decodes a message whose varint fields are numbered 1 to 3, and which has at most one field
// of bytes. All records of etcd's log have that shape.
func parse(m message) (number [4]uint64, data message, ok bool) {
	for f := range m.fields() {
		switch {
		case f.id == 0:
			return number, nil, false
		case f.data != nil:
			data = f.data
		case int(f.id) < len(number):
			number[f.id] = f.number
		}
	}
	return number, data, true
}
