package partition

import (
	"bytes"
	"encoding/binary"

	"github.com/kvd-db/kvd/invariant"
	"github.com/kvd-db/kvd/partition/command"
	"github.com/kvd-db/kvd/partition/lead"
	"github.com/kvd-db/kvd/partition/view"
	"github.com/kvd-db/kvd/txn"
)

// To encode tens of MiB keeps the loop for longer than other nodes wait for its heartbeats. So what a large intent
// writes is encoded by a reader, after it was evaluated and while it holds its latches. What is known later, above all
// the timestamp, is put before it when the command is taken for the log, into room that was left there.

// writing is a command whose writes may be encoded ahead.
type preEncodable interface {
	lead.Proposal
	// head appends what precedes the writes, tail what follows them.
	head(dst []byte) []byte
	tail(dst []byte) []byte
}

// evaluatedWell goes on with an intent that may be done, a large one once its writes are encoded.
func (in *intents) finishEvaluation(x *intent) {
	if x.declared.bytes < in.opts.EncodeAheadBytes {
		x.owner.ready()
		return
	}
	a := &view.Ahead{Writes: x.req.Writes, Values: x.declared.values}
	if a.Room, a.Locks = x.owner.headerBytes(); a.Room == 0 {
		x.owner.ready()
		return
	}
	a.Size = a.Room + bodyLen(x)
	x.in = in
	x.task = &view.Task{Partition: in.id, Term: in.term, Ahead: a, Owner: x, Timer: x.timer}
	in.sink.Read(x.task)
}

// headBytes has room for the format of the entry, the length of the command and the header of a write.
const headBytes = 1 + command.WriteHeaderBytes + 3*binary.MaxVarintLen64

// bodyLen is not less than what the writes and shared locks of an intent take, whatever the command.
func bodyLen(x *intent) (n int) {
	for i := range x.req.Writes {
		v, tombstone := x.written(i)
		n += command.ExclusiveLen(x.req.Writes[i].Key, v, tombstone)
	}
	for i := range x.guard.Latches {
		if s := &x.guard.Latches[i]; s.Mode == txn.Shared {
			n += 1 + command.BytesLen(s.Span.Start) + command.BytesLen(s.Span.End)
		}
	}
	return n
}

// entry makes an entry of one command whose writes were encoded ahead, without copying them; nil: they were not.
func (x *intent) entry(c preEncodable, size int) []byte {
	if x.encoded == nil {
		return nil
	}
	data := x.encoded
	x.encoded = nil // it is the log's from now on
	var buf [256]byte
	head := c.head(binary.AppendUvarint(append(buf[:0], command.Format), uint64(size)))
	from := x.room - len(head)
	if from < 0 {
		return nil
	}
	copy(data[from:], head)
	data = c.tail(data)[from:]
	const checkedMax = 2 << 20 // bytes: to encode more here is what all this avoids
	if invariant.Expensive && len(data) <= checkedMax {
		now := c.Append(binary.AppendUvarint([]byte{command.Format}, uint64(size)))
		invariant.Check(bytes.Equal(data, now), "what is encoded ahead is what would be encoded now: %x, %x", data, now)
	}
	return data
}
