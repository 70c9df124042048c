package node

import (
	"encoding/binary"
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvd-db/kvd/kv"
)

// A Raft append or a Prepare request can be as large as a commit. On a busy machine, copying tens
// of MiB to encode or decode it takes longer than the heartbeat timeout. A large message is
// therefore encoded without its values, and the values follow it uncopied.

// Bulk returns the total size of the values in a Raft append or a Prepare request, and 0 for other
// messages.
func (m *Message) Bulk() (n int) {
	switch {
	case m.Raft != nil:
		for _, e := range m.Raft.Message.GetEntries() {
			n += len(e.GetData())
		}
	case m.RemoteRequest != nil && m.RemoteRequest.Request != nil && m.RemoteRequest.Request.Prepare != nil:
		writes := m.RemoteRequest.Request.Prepare.Writes
		for i := range writes {
			n += len(writes[i].Value)
		}
	}
	return n
}

// AppendsTo returns the partition to whose log the message appends, or 0 if it is not a Raft
// append. Appends to one log must arrive in order: a follower rejects an append whose predecessor
// is missing, and both are then resent.
func (m *Message) AppendsTo() kv.PartitionID {
	if m.Raft != nil && m.Raft.Message.GetType() == raftpb.MsgApp {
		return m.Raft.Partition
	}
	return 0
}

// values returns pointers to the values that Bulk counts.
func (m *Message) values() (all []*[]byte) {
	if m.Raft != nil {
		for _, e := range m.Raft.Message.GetEntries() {
			all = append(all, &e.Data)
		}
	} else if m.RemoteRequest != nil && m.RemoteRequest.Request != nil && m.RemoteRequest.Request.Prepare != nil {
		writes := m.RemoteRequest.Request.Prepare.Writes
		for i := range writes {
			all = append(all, &writes[i].Value)
		}
	}
	return all
}

// AppendBulk encodes a large message as a list of buffers, which the caller must not modify.
// Concatenated, they contain:
//
//   - the length of the next item (4 bytes, big-endian);
//   - the message without its values, as encoded by AppendMessage;
//   - the length of each value (4 bytes each);
//   - the values.
func AppendBulk(m *Message) (pieces [][]byte) {
	bare := m.bare()
	b := AppendMessage(make([]byte, bulkHeadBytes), &bare)
	binary.BigEndian.PutUint32(b, uint32(len(b)-bulkHeadBytes))
	pieces = append(pieces, nil)
	for _, v := range m.values() {
		b = binary.BigEndian.AppendUint32(b, uint32(len(*v)))
		if len(*v) > 0 {
			pieces = append(pieces, *v)
		}
	}
	pieces[0] = b
	return pieces
}

const bulkHeadBytes = 4

// bare returns a shallow copy of the message without its values.
func (m *Message) bare() Message {
	bare := *m
	if m.Raft != nil {
		f, was := *m.Raft, m.Raft.Message
		f.Message = &raftpb.Message{
			Type:    was.Type,
			To:      was.To,
			From:    was.From,
			Term:    was.Term,
			LogTerm: was.LogTerm,
			Index:   was.Index,
			Commit:  was.Commit,
		}
		for _, e := range was.GetEntries() {
			f.Message.Entries = append(f.Message.Entries, &raftpb.Entry{Type: e.Type, Term: e.Term, Index: e.Index})
		}
		bare.Raft = &f
		return bare
	}
	c, q, p := *m.RemoteRequest, *m.RemoteRequest.Request, *m.RemoteRequest.Request.Prepare
	p.Writes = slices.Clone(p.Writes)
	q.Prepare = &p
	c.Request = &q
	bare.RemoteRequest = &c
	for _, v := range bare.values() {
		*v = nil
	}
	return bare
}

// DecodeBulk decodes a message encoded by AppendBulk. The message's values alias b.
func DecodeBulk(b []byte) (Message, error) {
	short := kv.Errorf(kv.Corruption, "large peer message is truncated")
	if len(b) < bulkHeadBytes || uint64(binary.BigEndian.Uint32(b)) > uint64(len(b)-bulkHeadBytes) {
		return Message{}, short
	}
	end := bulkHeadBytes + int(binary.BigEndian.Uint32(b))
	m, err := DecodeMessage(b[bulkHeadBytes:end])
	if err != nil {
		return Message{}, err
	}
	values := m.values()
	lengths := b[end:]
	if len(lengths) < 4*len(values) {
		return Message{}, short
	}
	b = lengths[4*len(values):]
	for i, v := range values {
		n := int(binary.BigEndian.Uint32(lengths[4*i:]))
		if n > len(b) {
			return Message{}, short
		}
		if n > 0 {
			*v = b[:n:n]
		}
		b = b[n:]
	}
	if len(b) > 0 {
		return Message{}, kv.Errorf(kv.Corruption, "large peer message has %d trailing bytes", len(b))
	}
	return m, nil
}
