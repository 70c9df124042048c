package partition

import (
	"bytes"
	"encoding/binary"

	"github.com/kvd-db/kvd/internal/invariant"
	"github.com/kvd-db/kvd/partition/command"
	"github.com/kvd-db/kvd/partition/lead"
	"github.com/kvd-db/kvd/partition/view"
	"github.com/kvd-db/kvd/txn"
)

// Encoding tens of MiB would block the event loop for longer than other nodes wait for its
// heartbeats. The writes of a large intent are therefore encoded ahead of time by a reader
// goroutine, after evaluation and while the intent holds its latches. The buffer reserves space for
// the header, which contains the timestamp and is filled in when the command is handed to the log.

// preEncodable is a command whose writes can be encoded ahead of time.
type preEncodable interface {
	lead.Proposal
	// head appends the bytes that precede the writes, and tail appends the bytes that follow them.
	head(dst []byte) []byte
	tail(dst []byte) []byte
}

// finishEvaluation notifies the owner that the intent was evaluated successfully. For a large
// intent, it first has a reader goroutine encode the writes.
func (in *intents) finishEvaluation(x *intent) {
	if x.declared.bytes < in.opts.EncodeAheadBytes {
		x.owner.ready()
		return
	}
	a := &view.Ahead{Writes: x.req.Writes, Values: x.evaluation.values}
	a.Room, a.Locks = x.owner.headerBytes()
	if a.Room == 0 {
		x.owner.ready()
		return
	}
	a.Size = a.Room + bodyLen(x)
	x.in = in
	x.task = &view.Task{Partition: in.id, Term: in.term, Ahead: a, Owner: x, Timer: x.timer}
	in.sink.Read(x.task)
}

// headBytes is enough space for the entry's format byte, the command's length and the header of a
// write command.
const headBytes = 1 + command.WriteHeaderBytes + 3*binary.MaxVarintLen64

// bodyLen returns an upper bound on the encoded size of an intent's writes and shared locks, for
// any kind of command.
func bodyLen(x *intent) (n int) {
	for i := range x.req.Writes {
		v := x.written(i)
		n += 1 + v.Len()
	}
	for i := range x.guard.Latches {
		if s := &x.guard.Latches[i]; s.Mode == txn.Shared {
			n += 1 + command.BytesLen(s.Span.Start) + command.BytesLen(s.Span.End)
		}
	}
	return n
}

// entry builds a single-command log entry around the pre-encoded writes, without copying them. It
// returns nil if the writes were not pre-encoded or the header does not fit.
func (x *intent) entry(c preEncodable, size int) []byte {
	if x.encoded == nil {
		return nil
	}
	data := x.encoded
	x.encoded = nil // ownership passes to the log
	var buf [256]byte
	head := c.head(binary.AppendUvarint(append(buf[:0], command.Format), uint64(size)))
	from := x.headerRoom - len(head)
	if from < 0 {
		return nil
	}
	copy(data[from:], head)
	data = c.tail(data)[from:]
	// Checking larger entries would block the event loop, which pre-encoding exists to avoid.
	const checkedMax = 2 << 20
	if invariant.Expensive && len(data) <= checkedMax {
		now := c.Append(binary.AppendUvarint([]byte{command.Format}, uint64(size)))
		invariant.Check(bytes.Equal(data, now), "a pre-encoded entry must equal its regular encoding: %x, %x",
			data, now)
	}
	return data
}
