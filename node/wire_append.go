package node

import (
	"encoding/binary"
	"slices"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/kv/codec"
)

// This file encodes and decodes Raft's appends and their acknowledgments, which are nearly all of its
// messages. The bytes are those of package proto, which allocates each number separately and remains
// in charge of all other messages.

// The protobuf tags of the two fields that are not numbers.
const (
	tagEntry = 7<<3 | byte(protowire.BytesType) // in a message
	tagData  = 4<<3 | byte(protowire.BytesType) // in an entry
)

// isPlain reports whether a message has only the fields that appendPlain encodes.
func isPlain(m *raftpb.Message) bool {
	return m != nil && m.Snapshot == nil && m.Reject == nil && m.RejectHint == nil && m.Context == nil && m.Vote == nil && m.Responses == nil
}

func appendPlain(b []byte, m *raftpb.Message) []byte {
	b = appendField(b, 1, m.Type)
	for i, v := range [...]*uint64{m.To, m.From, m.Term, m.LogTerm, m.Index} {
		b = appendField(b, 2+i, v)
	}
	for _, e := range m.Entries {
		head := make([]byte, 0, 4*(1+binary.MaxVarintLen64))
		head = appendField(appendField(appendField(head, 1, e.Type), 2, e.Term), 3, e.Index)
		if e.Data != nil {
			head = binary.AppendUvarint(append(head, tagData), uint64(len(e.Data)))
		}
		b = binary.AppendUvarint(append(b, tagEntry), uint64(len(head)+len(e.Data)))
		b = kv.AppendInSteps(append(b, head...), e.Data)
	}
	return appendField(b, 8, m.Commit)
}

// appendField appends an optional number, whose field number must be below 16.
func appendField[T ~int32 | ~uint64](b []byte, field int, v *T) []byte {
	if v == nil {
		return b
	}
	return binary.AppendUvarint(append(b, byte(field<<3)), uint64(*v))
}

// takeTag consumes the next byte if it is the given tag.
func takeTag(r *codec.Reader, tag byte) bool {
	return len(r.Rest()) > 0 && r.Rest()[0] == tag && r.Byte() == tag
}

// takeField decodes an optional number into room. It returns room, or nil if another field is next.
func takeField[T ~int32 | ~uint64](r *codec.Reader, field int, room *T) *T {
	if !takeTag(r, byte(field<<3)) {
		return nil
	}
	*room = T(r.Uvarint())
	return room
}

// decodePlain decodes the result of appendPlain, and returns nil for any other input. The message
// does not alias b.
func decodePlain(b []byte) *raftpb.Message {
	m, r := &struct {
		raftpb.Message
		kind    raftpb.MessageType
		numbers [6]uint64
	}{}, codec.NewReader(b)
	m.Type = takeField(&r, 1, &m.kind)
	for i, v := range [...]**uint64{&m.To, &m.From, &m.Term, &m.LogTerm, &m.Index} {
		*v = takeField(&r, 2+i, &m.numbers[i])
	}
	for takeTag(&r, tagEntry) {
		e := decodePlainEntry(r.Bytes())
		if e == nil {
			return nil
		}
		m.Entries = append(m.Entries, e)
	}
	if m.Commit = takeField(&r, 8, &m.numbers[5]); !r.Done() {
		return nil
	}
	return &m.Message
}

func decodePlainEntry(b []byte) *raftpb.Entry {
	e, r := &struct {
		raftpb.Entry
		kind        raftpb.EntryType
		term, index uint64
	}{}, codec.NewReader(b)
	e.Type, e.Term, e.Index = takeField(&r, 1, &e.kind), takeField(&r, 2, &e.term), takeField(&r, 3, &e.index)
	if takeTag(&r, tagData) {
		e.Data = slices.Clone(r.Take(r.Count(1)))
	}
	if !r.Done() {
		return nil
	}
	return &e.Entry
}
