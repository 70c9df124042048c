package node

import (
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/partition"
)

// InboundRequest is a bit that the node sets in the IDs that it assigns to requests from other
// partitions' leaders. IDs assigned by the host never have it.
const InboundRequest RequestID = 1 << 57

// inboundRequests tracks the requests from other partitions' leaders that this loop is processing.
// They are never canceled. Every request gets a response and is removed at that point.
type inboundRequests struct {
	loop     *loop
	core     *coreReplica
	locator  *coreLocator
	requests *requests
	next     RequestID
	open     map[RequestID]inboundRequest // requests in progress; never iterated, as map order is not deterministic
	steps    map[commitStep]RequestID     // the requests in progress that their senders may resend; never iterated
	slots    slots
}

// inboundRequest records where to send the response.
type inboundRequest struct {
	node     kv.NodeID
	number   uint64
	loop     int
	deferred bool // the response only lets the sender delete its transaction record, so it can wait
	slot     slot
	step     commitStep // zero unless the request is in steps
}

// commitStep identifies a Prepare, Stage or Resolve across its resends. The response to any of
// them is valid for all. That does not hold for outcome queries (rule D9), which have no commitStep.
type commitStep struct {
	node      kv.NodeID
	loop      int
	partition kv.PartitionID
	kind      kv.RequestKind
	id        kv.TxID
	attempt   uint64 // the term of a Prepare, or else the commit timestamp
}

func commitStepOf(from kv.NodeID, c *RemoteRequest) commitStep {
	q := c.Request
	s := commitStep{node: from, loop: c.Loop, partition: q.Partition, kind: q.Kind()}
	switch s.kind {
	case kv.RequestPrepare:
		s.id = q.Prepare.ID
		s.attempt = uint64(q.Prepare.Term)
	case kv.RequestStage:
		s.id = q.Stage.ID
		s.attempt = uint64(q.Stage.Commit)
	case kv.RequestResolve:
		s.id = q.Resolve.ID
		s.attempt = uint64(q.Resolve.Commit)
	default:
		return commitStep{}
	}
	return s
}

// inboundMax is the maximum number of inbound requests of each priority in progress.
const inboundMax = 1 << 16

// receive handles a request from another partition's leader by routing it like a client request.
func (b *inboundRequests) receive(from kv.NodeID, c *RemoteRequest) {
	b.loop.observe(c.Observed)
	w := inboundRequest{
		node:     from,
		number:   c.Number,
		loop:     c.Loop,
		deferred: c.Request != nil && c.Request.Resolve != nil,
	}
	switch q := c.Request; {
	case c.Find != 0:
		b.respond(w, nil, b.locate(c.Find, c.Key))
	case q == nil || !q.AllowedBetweenPartitions():
		b.respond(w, nil, kv.Errorf(kv.Invalid,
			"request from node %d is not a prepare, stage, resolve, outcome or validation request", from))
	default:
		w.step = commitStepOf(from, c)
		w.slot = slotFor(b.loop.replicas[q.Partition], q)
		b.admit(w, q)
	}
}

// admit routes a request if there is a slot for it. A resend instead takes the place of its
// predecessor, whose sender has stopped waiting (rule H12).
func (b *inboundRequests) admit(w inboundRequest, q *kv.Request) {
	if id, resent := b.steps[w.step]; resent {
		if earlier := b.open[id]; earlier.number < w.number {
			w.slot = earlier.slot
			b.open[id] = w
			b.respond(earlier, nil, kv.Errorf(kv.Timeout, "the request was replaced by its resend"))
			return
		}
		w.step = commitStep{} // the network has delayed this copy, so it must not take the response
	}
	if !b.slots.fits(w.slot, 1) {
		e := kv.Errorf(kv.Unavailable,
			"node %d has too many requests from other partitions in progress for the keyspace of partition %d",
			b.loop.id.Node, q.Partition).WithRemedy("; try again")
		e.Partition = q.Partition
		b.respond(w, nil, partition.NoRoom(e))
		return
	}
	b.slots.take(w.slot)
	b.next++
	id := b.next | InboundRequest
	b.open[id] = w
	if w.step.kind != kv.RequestNone {
		b.steps[w.step] = id
	}
	b.requests.route(id, q, nil)
}

// reply sends the response to an inbound request.
func (b *inboundRequests) reply(id RequestID, resp *kv.Response, err *kv.Error) {
	w, ok := b.open[id]
	if !ok {
		return
	}
	delete(b.open, id)
	delete(b.steps, w.step)
	b.slots.release(w.slot)
	b.respond(w, resp, err)
}

func (b *inboundRequests) respond(w inboundRequest, resp *kv.Response, err *kv.Error) {
	m := Message{RemoteResponse: &RemoteResponse{
		Number:   w.number,
		Loop:     w.loop,
		Observed: b.loop.observed,
		Response: resp,
		Err:      err,
	}}
	if w.deferred && err == nil {
		b.loop.sendDeferred(w.node, m)
		return
	}
	b.loop.send(w.node, m)
}

// locate looks up partition p, or the partition that contains key if key is set, in the local core
// replica. The result is always an error value: WrongPartition with the descriptor if the partition
// is found. Only the core's leader may state that a partition does not exist; other nodes redirect
// to it.
func (b *inboundRequests) locate(p kv.PartitionID, key kv.Key) *kv.Error {
	e := kv.Errorf(kv.WrongPartition, "the core has no record of partition %d", p)
	d, ok := b.core.descriptor(p)
	if key != nil {
		d, ok = b.core.locate(key)
	}
	switch to := b.locator.leader(); {
	case ok:
		e = kv.Errorf(kv.WrongPartition,
			"this node did not serve the request for partition %d; "+
				"send it to one of the replicas in the attached descriptor",
			p)
		e.Descriptors = []*kv.Descriptor{d}
		if b.core.machine.Retired(p) { // d proves that the keyspace still has its records
			e.What = partitionMerged
		}
	case to == 0:
		e = kv.Errorf(kv.Unavailable,
			"node %d knows neither partition %d nor the core's leader", b.loop.id.Node, p).
			WithRemedy("; try again")
	case to != b.loop.id.Node:
		e = kv.Errorf(kv.NotLeader,
			"node %d does not know partition %d; send the request to node %d, which leads the core",
			b.loop.id.Node, p, to)
		e.Leader = to
	}
	e.Partition = p
	return e
}

func (b *inboundRequests) gauges() []Gauge {
	return []Gauge{b.slots.gauge("requests from other partitions")}
}
