package host

import (
	"context"
	"runtime/pprof"
	"strconv"
	"sync/atomic"

	"github.com/kvd-db/kvd/internal/node"
	"github.com/kvd-db/kvd/internal/wal"
	"github.com/kvd-db/kvd/kv"
)

// loops holds the event loops of a node. Its methods route each input to the loop that owns the
// input's partition, as determined by package node, or to all loops. Loops communicate with each
// other through their inboxes.
type loops []*loop

// labelLoop marks the calling goroutine, in CPU profiles, as working for one event loop.
func labelLoop(index int) {
	pprof.SetGoroutineLabels(pprof.WithLabels(context.Background(), pprof.Labels("loop", strconv.Itoa(index))))
}

// of returns the loop that owns a partition.
func (ls loops) of(p kv.PartitionID) *loop { return ls[p.Loop(len(ls))] }

// do schedules fn to run at the start of the loop's next iteration.
func (l *loop) do(fn func(n *node.Node, now kv.Instant)) {
	l.inbox.do(func(now kv.Instant) { fn(l.node, now) })
}

// every schedules fn to run on all loops.
func (ls loops) every(fn func(n *node.Node, now kv.Instant)) {
	for _, l := range ls {
		l.do(fn)
	}
}

// observed returns the newest timestamp that any loop has observed.
func (ls loops) observed() (t kv.Timestamp) {
	for _, l := range ls {
		t = max(t, kv.Timestamp(l.published.observed.Load()))
	}
	return t
}

// sum returns the total of a published counter over all loops.
func (ls loops) sum(count func(*published) int64) (n int64) {
	for _, l := range ls {
		n += count(&l.published)
	}
	return n
}

// split groups items by the loop that owns their partition, preserving their order.
func split[T any](ls loops, all []T, partition func(*T) kv.PartitionID) [][]T {
	parts := make([][]T, len(ls))
	for i := range all {
		at := partition(&all[i]).Loop(len(ls))
		parts[at] = append(parts[at], all[i])
	}
	return parts
}

// admit passes each request to the admitter of the loop that owns its partition.
func (ls loops) admit(batch []*kv.Submission) {
	ls.distribute(batch, func(l *loop, part []*kv.Submission) { l.admitter.submit(part) })
}

// submit queues each admitted request on the loop that owns its partition.
func (ls loops) submit(batch []*kv.Submission) {
	ls.distribute(batch, func(l *loop, part []*kv.Submission) { l.inbox.submit(part) })
}

func (ls loops) distribute(batch []*kv.Submission, deliver func(*loop, []*kv.Submission)) {
	if len(ls) == 1 {
		deliver(ls[0], batch)
		return
	}
	for i, part := range split(ls, batch, func(s **kv.Submission) kv.PartitionID { return (*s).Request.Partition }) {
		if len(part) > 0 {
			deliver(ls[i], part)
		}
	}
}

// cancel notifies a request's loop that the caller no longer waits for the response.
func (ls loops) cancel(id uint64) {
	if i := int(id >> loopShift); i < len(ls) {
		ls[i].inbox.cancel(id)
	}
}

// cancelSubmission is like cancel, for a request that may not have reached its inbox yet.
func (ls loops) cancelSubmission(s *kv.Submission) {
	ls.cancel(atomic.SwapUint64(&s.Handle, handleCanceled))
}

// handleCanceled is the kv.Submission.Handle of a canceled request. It is the ID of none.
const handleCanceled = slotMask

// receive routes messages from another node to their loops. It blocks while one of those loops is
// behind, which applies backpressure to the sender. It returns false if the node is stopping.
func (ls loops) receive(from kv.NodeID, messages []node.Message, bytes int) bool {
	if len(ls) == 1 {
		return ls[0].inbox.receive(from, messages, bytes)
	}
	parts := make([][]node.Message, len(ls))
	for i := range messages {
		at := messages[i].Loop(len(ls))
		if at != node.EveryLoop {
			parts[at] = append(parts[at], messages[i])
			continue
		}
		for at := range parts {
			parts[at] = append(parts[at], messages[i])
		}
	}
	for i, part := range parts {
		if len(part) > 0 {
			accepted := ls[i].inbox.receive(from, part, bytes*len(part)/len(messages))
			if !accepted {
				return false
			}
		}
	}
	return true
}

// stored notifies each loop of its completed log writes.
func (ls loops) stored(s stored) {
	if len(ls) == 1 {
		ls[0].inbox.storedNow(s)
		return
	}
	parts := make([]stored, len(ls))
	for i, a := range s.appends {
		part := &parts[a.Partition().Loop(len(ls))]
		part.appends = append(part.appends, a)
		part.positions = append(part.positions, s.positions[i])
	}
	for i, part := range parts {
		if len(part.appends) > 0 {
			ls[i].inbox.storedNow(part)
		}
	}
}

// applied notifies each loop of its completed applies.
func (ls loops) applied(applies []*node.Apply) {
	if len(ls) == 1 {
		ls[0].inbox.appliedNow(applies)
		return
	}
	for i, part := range split(ls, applies, func(a **node.Apply) kv.PartitionID { return (*a).Partition() }) {
		if len(part) > 0 {
			ls[i].inbox.appliedNow(part)
		}
	}
}

// readsDone returns finished reads to their loops.
func (ls loops) readsDone(done []readDone) {
	if len(ls) == 1 {
		ls[0].inbox.readsDone(done)
		return
	}
	for i, part := range split(ls, done, func(d *readDone) kv.PartitionID { return d.read.Task.Partition }) {
		if len(part) > 0 {
			ls[i].inbox.readsDone(part)
		}
	}
}

// admin runs an admin request and waits for the response. If the request concerns all loops, it
// merges their statuses.
func (ls loops) admin(ctx context.Context, req *kv.AdminRequest) (*kv.AdminResponse, error) {
	at := node.AdminLoop(req, len(ls))
	if at != node.EveryLoop {
		return ls[at].ask(ctx, req)
	}
	var parts []*kv.NodeStatus
	for _, l := range ls {
		a, err := l.ask(ctx, req)
		if err != nil {
			return nil, err
		}
		parts = append(parts, a.Node)
	}
	return &kv.AdminResponse{Node: node.JoinStatus(parts)}, nil
}

// ask runs an admin request on one loop and waits for the response.
func (l *loop) ask(ctx context.Context, req *kv.AdminRequest) (*kv.AdminResponse, error) {
	answer := make(chan adminAnswer, 1)
	id, err := l.inbox.admin(req, answer)
	if err != nil {
		return nil, err
	}
	var a adminAnswer
	select {
	case a = <-answer:
	case <-ctx.Done():
		l.inbox.cancel(id)
		a = <-answer // the loop also responds to canceled requests
	}
	if a.err != nil {
		return nil, a.err
	}
	return a.resp, nil
}

// stalled reports whether some loop was more than half the support duration behind loop 0 at loop
// 0's last iteration. The node must then stop requesting support (L9). The comparison does not use
// the current time, because after a pause of the whole process one loop always resumes before the
// others.
func (ls loops) stalled(support kv.Instant) bool {
	last := kv.Instant(ls[0].published.iteratedAt.Load())
	for _, l := range ls[1:] {
		if last-kv.Instant(l.published.iteratedAt.Load()) > support/2 {
			return true
		}
	}
	return false
}

// sendLocal delivers a message that this node sends to itself. A message for this loop is processed
// in its next iteration; a message for another loop goes to that loop's inbox immediately.
func (l *loop) sendLocal(m *node.Message) {
	if at := m.Loop(len(l.all)); at >= 0 && at != l.index {
		l.all[at].inbox.handOver(l.self, *m)
		return
	}
	l.carried.messages = append(l.carried.messages, *m)
}

// learnFromLoops runs before each tick. It passes the newest timestamp observed by any loop to the
// node and, on loop 0, reports whether another loop is stalled.
func (l *loop) learnFromLoops(now kv.Instant) {
	if len(l.all) == 1 {
		return
	}
	l.node.Observe(now, l.all.observed())
	if l.index != 0 {
		return
	}
	if stalled := l.all.stalled(l.support); stalled != l.stalled {
		l.stalled = stalled
		l.logger.Warn("event loop stall state changed", "stands still", stalled)
		l.node.LoopStalled(now, stalled)
	}
}

// announceCoreLeader notifies the other loops of the core's current leader.
func (l *loop) announceCoreLeader(c *node.CoreLeader) {
	for _, o := range l.all {
		if o != l {
			o.do(func(n *node.Node, now kv.Instant) { n.CoreLeader(now, *c) })
		}
	}
}

// newestSegment returns the last log segment that a batch of writes reached.
func newestSegment(positions [][]wal.Position) (segment uint64) {
	for _, p := range positions {
		if len(p) > 0 {
			segment = max(segment, p[len(p)-1].Segment)
		}
	}
	return segment
}
