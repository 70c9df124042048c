package api

import (
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/kvd-db/kvd/kv"
)

// event is one change, encoded once and shared by all watchers. It copies its data, so that a small
// change does not keep a large store response in memory.
type event struct {
	revision kv.Revision
	key      kv.Key
	deleted  bool
	message  []byte // an encoded mvccpb.Event
	bare     int    // length of message without the previous value
	position int    // index within its revision; set only for a revision read in pieces
	// omitted is set if the event is a placeholder for a large revision whose changes lie in this
	// span. The only other field that is set is revision. Placeholders exist only in the hub.
	omitted *kv.Span
}

// size returns the approximate memory used by the event.
func (e *event) size() int { return len(e.message) + len(e.key) + eventBytes }

const eventBytes = 128

func sizeOfEvents(events []*event) (n int) {
	for _, e := range events {
		n += e.size()
	}
	return n
}

// body returns the encoded event, with the previous value only if the watcher should receive it.
func (n *notice) body(e *event) []byte {
	if n.previous && e.revision > n.oldest {
		return e.message
	}
	return e.message[:e.bare]
}

// Field numbers from etcd's kv.proto and rpc.proto.
const (
	fieldEventType, fieldEventKV, fieldEventPrevKV = 1, 2, 3

	fieldKey, fieldCreateRevision, fieldModRevision, fieldVersion, fieldValue, fieldLease = 1, 2, 3, 4, 5, 6

	fieldClusterID, fieldMemberID, fieldRevision, fieldRaftTerm = 1, 2, 3, 4

	fieldHeader, fieldWatchID, fieldCreated, fieldCanceled              = 1, 2, 3, 4
	fieldCompactRevision, fieldCancelReason, fieldFragment, fieldEvents = 5, 6, 7, 11
)

const typeDelete = 1 // mvccpb.Event_DELETE

func newEvent(c *kv.Change) *event {
	n := 32 + sizeOfRow(&c.KeyValue)
	if c.Previous != nil {
		n += sizeOfRow(c.Previous)
	}
	b := make([]byte, 0, n+len(c.Key))
	if c.Deleted {
		b = appendNumber(b, fieldEventType, typeDelete)
		b = appendRow(b, fieldEventKV, &kv.KeyValue{Key: c.Key, ModRevision: c.ModRevision})
	} else {
		b = appendRow(b, fieldEventKV, &c.KeyValue)
	}
	e := &event{revision: c.ModRevision, deleted: c.Deleted, bare: len(b), position: c.Position}
	if c.Previous != nil {
		b = appendRow(b, fieldEventPrevKV, c.Previous)
	}
	e.message = b[:len(b):len(b)]
	e.key = append(b[len(b):], c.Key...) // shares the allocation of message
	return e
}

// appendNumber appends a varint field. It omits a zero value, as proto3 does.
func appendNumber(b []byte, field protowire.Number, v uint64) []byte {
	if v == 0 {
		return b
	}
	return protowire.AppendVarint(protowire.AppendTag(b, field, protowire.VarintType), v)
}

func sizeOfNumber(field protowire.Number, v uint64) int {
	if v == 0 {
		return 0
	}
	return protowire.SizeTag(field) + protowire.SizeVarint(v)
}

func appendBytes[T string | []byte](b []byte, field protowire.Number, v T) []byte {
	if len(v) == 0 {
		return b
	}
	b = protowire.AppendVarint(protowire.AppendTag(b, field, protowire.BytesType), uint64(len(v)))
	return append(b, v...)
}

func sizeOfBytes(field protowire.Number, length int) int {
	if length == 0 {
		return 0
	}
	return protowire.SizeTag(field) + protowire.SizeBytes(length)
}

// appendRow appends an mvccpb.KeyValue.
func appendRow(b []byte, field protowire.Number, r *kv.KeyValue) []byte {
	b = protowire.AppendTag(b, field, protowire.BytesType)
	b = protowire.AppendVarint(b, uint64(sizeOfRow(r)))
	b = appendBytes(b, fieldKey, user(r.Key))
	b = appendNumber(b, fieldCreateRevision, uint64(r.CreateRevision))
	b = appendNumber(b, fieldModRevision, uint64(r.ModRevision))
	b = appendNumber(b, fieldVersion, uint64(r.Version))
	b = appendBytes(b, fieldValue, r.Value)
	return appendNumber(b, fieldLease, uint64(r.Lease))
}

func sizeOfRow(r *kv.KeyValue) int {
	return sizeOfBytes(fieldKey, len(user(r.Key))) + sizeOfNumber(fieldCreateRevision, uint64(r.CreateRevision)) +
		sizeOfNumber(fieldModRevision, uint64(r.ModRevision)) + sizeOfNumber(fieldVersion, uint64(r.Version)) +
		sizeOfBytes(fieldValue, len(r.Value)) + sizeOfNumber(fieldLease, uint64(r.Lease))
}

// notice is an item of a watch stream's queue. It represents a pb.WatchResponse, which it encodes
// from already encoded events.
type notice struct {
	cluster, member, term uint64
	revision              kv.Revision
	id                    int64
	created, canceled     bool
	compacted             kv.Revision
	reason                string
	fragment              bool // more events of the same revision follow
	events                []*event
	previous              bool        // include the previous values
	oldest                kv.Revision // previous values are compacted for events up to this revision
	watcher               *watcher    // the recipient of the events
	own                   bool        // the events slice is not shared, and may be modified
	behind                bool        // not sent; tells the sender to start the watcher's catch-up
}

func (n *notice) headerBytes() int {
	return sizeOfNumber(fieldClusterID, n.cluster) + sizeOfNumber(fieldMemberID, n.member) +
		sizeOfNumber(fieldRevision, uint64(n.revision)) + sizeOfNumber(fieldRaftTerm, n.term)
}

// EncodedLen returns the size of the notice as an encoded pb.WatchResponse. It implements
// wire.Encoder.
func (n *notice) EncodedLen() int {
	size := sizeOfBytes(fieldHeader, n.headerBytes()) + sizeOfNumber(fieldWatchID, uint64(n.id)) +
		sizeOfNumber(fieldCreated, number(n.created)) + sizeOfNumber(fieldCanceled, number(n.canceled)) +
		sizeOfNumber(fieldCompactRevision, uint64(n.compacted)) + sizeOfBytes(fieldCancelReason, len(n.reason)) +
		sizeOfNumber(fieldFragment, number(n.fragment))
	for _, e := range n.events {
		size += sizeOfBytes(fieldEvents, len(n.body(e)))
	}
	return size
}

// AppendTo appends the notice to b as an encoded pb.WatchResponse. It implements wire.Encoder.
func (n *notice) AppendTo(b []byte) []byte {
	b = protowire.AppendVarint(protowire.AppendTag(b, fieldHeader, protowire.BytesType), uint64(n.headerBytes()))
	b = appendNumber(b, fieldClusterID, n.cluster)
	b = appendNumber(b, fieldMemberID, n.member)
	b = appendNumber(b, fieldRevision, uint64(n.revision))
	b = appendNumber(b, fieldRaftTerm, n.term)
	b = appendNumber(b, fieldWatchID, uint64(n.id))
	b = appendNumber(b, fieldCreated, number(n.created))
	b = appendNumber(b, fieldCanceled, number(n.canceled))
	b = appendNumber(b, fieldCompactRevision, uint64(n.compacted))
	b = appendBytes(b, fieldCancelReason, n.reason)
	b = appendNumber(b, fieldFragment, number(n.fragment))
	for _, e := range n.events {
		b = appendBytes(b, fieldEvents, n.body(e))
	}
	return b
}

func number(b bool) uint64 {
	if b {
		return 1
	}
	return 0
}

// byRevisions splits the notice into messages of about bytesMax each, without splitting a revision.
func (n *notice) byRevisions(bytesMax int) (out []*notice) {
	first, start, size := 0, 0, 0 // start of the message, start of the revision, message size
	for i := 0; i < len(n.events); i++ {
		e := n.events[i]
		if e.revision != n.events[start].revision {
			start = i
		}
		size += sizeOfBytes(fieldEvents, len(n.body(e)))
		if size > bytesMax && start > first {
			part := *n
			part.events = n.events[first:start]
			part.revision = e.revision - 1
			out = append(out, &part)
			first = start
			size = 0
			// The revision that did not fit begins the next message, and is counted again.
			i = start - 1
		}
	}
	rest := *n
	rest.events = n.events[first:]
	return append(out, &rest)
}

// parts splits the notice into fragments of at most bytesMax each. A single event is never split.
func (n *notice) parts(bytesMax int) []*notice {
	if n.EncodedLen() < bytesMax || len(n.events) < 2 {
		return []*notice{n}
	}
	var out []*notice
	for events := n.events; len(events) > 0; {
		part := *n
		part.events = nil
		part.fragment = true
		size, i := part.EncodedLen(), 0
		for ; i < len(events); i++ {
			size += sizeOfBytes(fieldEvents, len(n.body(events[i])))
			if i > 0 && size >= bytesMax {
				break
			}
		}
		part.events = events[:i]
		events = events[i:]
		out = append(out, &part)
	}
	out[len(out)-1].fragment = n.fragment
	return out
}
