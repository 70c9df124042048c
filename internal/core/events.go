package core

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/kvd-db/kvd/kv"
)

const (
	eventsKept        = 4096
	eventsEvery       = kv.Instant(250 * time.Millisecond) // minimum interval between proposals
	eventKindBytesMax = 32
	eventTextBytesMax = 512
	eventBytesMin     = 5 // minimum encoded size
)

// Event kinds that are used in more than one place.
const (
	eventSkew        = "skew"
	eventGivenUp     = "given-up"
	eventNodeSilent  = "node-silent"
	eventNodeDead    = "node-dead"
	eventNodeBack    = "node-back"
	eventNodeRemoved = "node-removed"
)

// addEvents assigns sequence numbers to events and stores them. It deletes the oldest events beyond
// eventsKept.
type addEvents struct{ Events []kv.Event }

func (*addEvents) kind() kind { return kindAddEvents }

func (c *addEvents) appendBody(b []byte) []byte {
	b = binary.AppendUvarint(b, uint64(len(c.Events)))
	for _, e := range c.Events {
		b = appendEvent(b, e)
	}
	return b
}

func (c *addEvents) decodeBody(d *kv.Decoder) {
	for range d.Count(eventsKept, eventBytesMin) {
		c.Events = append(c.Events, decodeEvent(d, 0))
	}
}

func (c *addEvents) apply(s *state) result {
	if s.cluster == nil {
		return result{err: notInitialized()}
	}
	for _, e := range c.Events {
		e.Seq = 1
		if n := len(s.events); n > 0 {
			e.Seq += s.events[n-1].Seq
		}
		s.events = append(s.events, e)
		s.put(idKey(prefixEvent, e.Seq), appendEvent([]byte{valueFormat}, e))
		if len(s.events) > eventsKept {
			s.del(idKey(prefixEvent, s.events[0].Seq))
			s.events = s.events[1:]
		}
	}
	return result{}
}

// appendEvent encodes an event without its Seq, which is part of the system key.
func appendEvent(b []byte, e kv.Event) []byte {
	b = binary.AppendUvarint(b, uint64(e.At))
	b = binary.AppendUvarint(b, uint64(e.Partition))
	b = binary.AppendUvarint(b, uint64(e.Node))
	return kv.AppendString(kv.AppendString(b, e.Kind), e.Text)
}

func decodeEvent(d *kv.Decoder, seq uint64) kv.Event {
	return kv.Event{
		Seq:       seq,
		At:        kv.Timestamp(d.Uvarint(maxUint64)),
		Partition: kv.PartitionID(d.Uvarint(maxUint64)),
		Node:      kv.NodeID(d.Uvarint(maxUint64)),
		Kind:      d.String(eventKindBytesMax),
		Text:      d.String(eventTextBytesMax),
	}
}

// sortEvents restores the order of the events after Load, which reads keys in any order.
func (s *state) sortEvents() {
	slices.SortFunc(s.events, func(a, b kv.Event) int { return cmp.Compare(a.Seq, b.Seq) })
}

// eventLog batches events and proposes them to the log. Events that have not been proposed are lost
// when leadership ends.
type eventLog struct {
	env        *leaderEnv
	state      *state
	oracle     *oracle
	partitions *partitionTable
	nodes      *nodeTable

	pending []kv.Event
	due     kv.Instant // earliest time of the next proposal
}

// add stamps an event with the current time and queues it for the next proposal.
func (el *eventLog) add(e kv.Event) {
	if len(el.pending) < eventsKept {
		e.At = kv.MakeTimestamp(el.oracle.clock, 0)
		e.Text = shorten(e.Text, eventTextBytesMax)
		el.pending = append(el.pending, e)
	}
}

// addDecision queues an event, and records its text as the reason for a partition's current
// placement.
func (el *eventLog) addDecision(p kv.PartitionID, kind string, n kv.NodeID, text string) {
	el.partitions.edit(p).reason = text
	el.add(kv.Event{Kind: kind, Partition: p, Node: n, Text: text})
}

// restore initializes a new leader from the stored events. It recovers the last placement reason of
// each partition and the last logged liveness of each node.
func (el *eventLog) restore() {
	for _, e := range el.state.events {
		isDecision := !slices.Contains([]string{eventSkew, eventGivenUp, eventMismatch, eventMatch}, e.Kind)
		if _, ok := el.state.partition(e.Partition); ok && isDecision {
			el.partitions.edit(e.Partition).reason = e.Text
		}
		switch ns := el.nodes.byID[e.Node]; {
		case ns == nil:
		case e.Kind == eventNodeSilent:
			ns.logged = kv.NodeSuspected
		case e.Kind == eventNodeDead:
			ns.logged = kv.NodeDead
		case e.Kind == eventNodeBack:
			ns.logged = 0
		}
	}
}

// addNodeChange queues an event if an applied command has changed a node's membership or duty.
func (el *eventLog) addNodeChange(c command, res result) {
	switch c := c.(type) {
	case *join:
		el.add(kv.Event{
			Kind: "node-joined",
			Node: res.node,
			Text: fmt.Sprintf("node %d joined at %s", res.node, c.Address),
		})
	case *changeMember:
		el.add(c.event(res))
	case *settleDisplaced:
		el.add(c.event())
	case *recordContradiction:
		el.add(kv.Event{Kind: eventContradiction, Node: c.Node, Text: c.text()})
	case *retireNode:
		el.add(kv.Event{
			Kind: eventNodeRemoved,
			Node: c.Node,
			Text: fmt.Sprintf("node %d was removed after all its replicas had moved", c.Node),
		})
	case *setDuty:
		kind, duty := "node-duty", el.state.duties[c.Node]
		if duty == kv.DutyRemoved {
			kind = eventNodeRemoved
		}
		el.add(kv.Event{
			Kind: kind,
			Node: c.Node,
			Text: fmt.Sprintf("node %d is %v: %s", c.Node, duty, reasonAdministrator),
		})
	}
}

// shorten truncates s to at most bytesMax bytes of valid UTF-8.
func shorten(s string, bytesMax int) string {
	if len(s) > bytesMax {
		s = s[:bytesMax-len("...")] + "..."
	}
	return strings.ToValidUTF8(s, "")
}

func (el *eventLog) flush() {
	if len(el.pending) > 0 && el.env.now >= el.due {
		el.env.propose(&addEvents{Events: el.pending})
		el.pending = nil
		el.due = el.env.now + eventsEvery
	}
}

// flushNow is like flush, but does not wait for eventsEvery to pass.
func (el *eventLog) flushNow() {
	el.due = 0
	el.flush()
}

// Events returns the applied events that match the query. It also works on a machine that is not
// the leader.
func (m *Machine) Events(q *kv.EventsQuery) *kv.EventsAnswer {
	all := m.state.events
	for len(all) > 0 && all[0].Seq <= q.After {
		all = all[1:]
	}
	switch {
	case q.Limit <= 0 || q.Limit >= len(all):
	case q.After != 0:
		all = all[:q.Limit]
	default:
		all = all[len(all)-q.Limit:]
	}
	return &kv.EventsAnswer{Events: slices.Clone(all)}
}
