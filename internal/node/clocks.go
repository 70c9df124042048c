package node

import (
	"encoding/binary"
	"time"

	"github.com/kvd-db/kvd/internal/core"
	"github.com/kvd-db/kvd/kv"
)

// This file handles the messages with which nodes compare their wall clocks (rule T1).

// QueryClock sends a request for another node's wall clock, stamped with this node's incarnation.
func (s coreSink) QueryClock(to kv.NodeID, q core.ClockQuery) {
	q.Incarnation = s.n.loop.id.Incarnation
	s.n.loop.send(to, Message{ClockQuery: &q})
}

// ReplyClock sends this node's clock readings to the node that requested them.
func (s coreSink) ReplyClock(to kv.NodeID, r core.ClockReply) {
	s.n.loop.send(to, Message{ClockReply: &r})
}

// clockReplied passes a clock reply to the core. It drops a reply addressed to an earlier
// incarnation of this node, whose monotonic clock was unrelated.
func (c *coreReplica) clockReplied(from kv.NodeID, r *core.ClockReply) {
	if r.Query.Incarnation == c.loop.id.Incarnation {
		c.machine.ClockReply(c.loop.now, from, *r)
	}
}

func appendClockQuery(b []byte, q *core.ClockQuery) []byte {
	return words(b, q.Incarnation, uint64(q.Sent))
}

func decodeClockQuery(d *kv.Decoder) *core.ClockQuery {
	return &core.ClockQuery{Incarnation: word(d), Sent: kv.Instant(word(d))}
}

func appendClockReply(b []byte, r *core.ClockReply) []byte {
	b = binary.AppendUvarint(append(appendClockQuery(b, &r.Query), r.Trust), uint64(r.Term))
	return words(b, uint64(r.Wall), uint64(r.Age), uint64(r.Steady), uint64(r.Jump), uint64(r.JumpAge))
}

func decodeClockReply(d *kv.Decoder) *core.ClockReply {
	return &core.ClockReply{
		Query:   *decodeClockQuery(d),
		Trust:   d.Byte(),
		Term:    kv.Term(word(d)),
		Wall:    int64(word(d)),
		Age:     time.Duration(word(d)),
		Steady:  int64(word(d)),
		Jump:    int64(word(d)),
		JumpAge: time.Duration(word(d)),
	}
}
