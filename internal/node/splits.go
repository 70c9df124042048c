package node

import (
	"bytes"
	"fmt"
	"slices"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvd-db/kvd/internal/core"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
	"github.com/kvd-db/kvd/replication"
)

// splits drives the splits of the partitions that this loop leads (docs/design/splits.md). A split
// has these steps:
//
//   - The leader chooses the split key. The keys from there on are the upper half.
//   - It blocks new writes to the upper half and waits for the writes in progress to finish.
//   - It blocks reads of the upper half as well and proposes the split entry.
//   - When the entry is applied, the new replica starts (splitreplicas.go), and the blocked requests are
//     redirected to it.
type splits struct {
	loop  *loop
	sizes *sizes
	all   []*split
}

// split is a split in progress. It is abandoned when the leadership ends.
type split struct {
	core.SplitOrder
	rep      *replica
	core     kv.NodeID // node of the core leader that ordered the split
	phase    splitPhase
	until    kv.Instant  // deadline for sampling keys, or for the writes in progress to finish
	sample   keySample   // used in the sampling phase
	proposed kv.LogIndex // upper bound on the split entry's index; 0 if not known yet
	freezes  bool        // all keys are drained, and the entry freezes them for the merge with the ID New
	slack    kv.Instant  // extra time for the drain, if nodes are distant, or the disks of a merge are slow
}

type splitPhase uint8

const (
	splitMeasuring splitPhase = iota // the engine is searching for the middle key
	splitSampling                    // the keys of requests are being sampled
	splitDraining
	splitProposed
)

const (
	sampleTime = kv.Instant(2 * time.Second)
	drainMax   = kv.Instant(time.Second) // longest time that a failing split may block writers
	// drainRoundTrips is the number of round trips that a transaction over several partitions needs
	// until its record is deleted (rule L120).
	drainRoundTrips = 8
)

// begin handles a split order. The core repeats the order until the split is done.
func (s *splits) begin(from kv.NodeID, o *core.SplitOrder) {
	x := s.admit(from, o)
	switch {
	case x == nil:
	case len(o.At) > 0:
		s.drain(x, o.At)
	case o.ByLoad:
		x.phase = splitSampling
		x.until = s.loop.now + sampleTime
	default:
		m := &middleSearch{split: x, span: x.rep.group.Descriptor().Span}
		if s.sizes.estimates(x.rep) {
			m.probe = x.rep.sizing.estimate.newProbe()
		}
		s.loop.out.Collects = append(s.loop.out.Collects, &CollectTask{partition: o.Partition, rep: x.rep, middle: m})
	}
}

// drainLimit is longer for a split by load, because transactions queue on an overloaded node, which
// could otherwise never shed the partition's work.
func (x *split) drainLimit() kv.Instant {
	if x.ByLoad {
		return 3*drainMax + x.slack
	}
	return drainMax + x.slack
}

// admit registers a split, or returns nil if this loop cannot follow the order now.
func (s *splits) admit(from kv.NodeID, o *core.SplitOrder) *split {
	r := s.loop.replicas[o.Partition]
	if r == nil || !r.leading || r.timestamped == nil {
		return nil
	}
	if r.change != nil || r.applied.mergingInto != 0 || r.group.Descriptor().Generation != o.Generation {
		return nil
	}
	// A real split replaces an order that only samples the requests (New == 0).
	if x := r.split; x != nil && (x.New != 0 || o.New == 0) {
		return nil
	}
	x := &split{SplitOrder: *o, rep: r, core: from}
	x.slack = kv.Instant((drainRoundTrips * s.loop.groups.Farthest()).Round(100 * time.Millisecond))
	r.split = x
	s.all = append(s.all, x)
	return x
}

// middleSearch is the result of a search for a split key: the key that halves the partition's
// bytes, or the partition's only key.
type middleSearch struct {
	split        *split
	span         kv.Span
	probe        *probe // nil unless the replica's samples may save reading all its keys
	key, onlyKey kv.Key
}

func (m *middleSearch) run(e *mvcc.Engine) (err error) {
	if m.probe != nil {
		if err := m.probe.run(e); err != nil {
			return err
		}
		m.key = middleOf(m.probe.live())
	}
	if m.key == nil {
		m.key, m.onlyKey, err = e.MiddleKey(m.span)
	}
	return err
}

// middleFound continues a split after the engine has searched for the middle key.
func (s *splits) middleFound(m *middleSearch, err error) {
	switch x := m.split; {
	case x.rep.split != x:
	case err != nil:
		s.giveUp(x, "its keys cannot be read")
	case m.key != nil:
		s.drain(x, m.key)
	case m.onlyKey != nil:
		s.decline(x, kv.SkewLargeKey, m.onlyKey)
	default:
		s.decline(x, kv.SkewNone, nil)
	}
}

func (s *splits) drain(x *split, at kv.Key) {
	span := x.rep.group.Descriptor().Span
	// A tail must stay with the keys that it will create (rule W11).
	if prefix, ok := at.TailPrefix(); ok && !x.freezes {
		at = kv.AppendedKey(prefix, s.loop.observed, 0)
	}
	if x.New == 0 || !span.Contains(at) || bytes.Equal(at, span.Start) && !x.freezes {
		s.decline(x, kv.SkewNone, nil)
		return
	}
	x.At = at
	x.phase = splitDraining
	x.until = s.loop.now + x.drainLimit()
	x.rep.usedAt = s.loop.now
	s.loop.activate(x.rep)
	x.rep.timestamped.Drain(at)
}

// advance performs the next step of each split. It runs at the end of every event-loop iteration,
// not only on ticks, because writers are blocked.
func (s *splits) advance() {
	s.all = slices.DeleteFunc(s.all, func(x *split) bool { return x.rep.split != x })
	for _, x := range s.all {
		switch g := x.rep.group; {
		case x.rep.split != x:
		case x.phase == splitSampling && s.loop.now >= x.until:
			if key, skew := x.sample.splitKey(); skew == kv.SkewNone {
				s.drain(x, key)
			} else {
				s.decline(x, skew, key)
			}
		case x.phase == splitDraining:
			s.proposeSplit(x)
		case x.phase == splitProposed && x.proposed == 0:
			x.proposed = g.LastProposed()
		case x.phase == splitProposed && g.Applied() >= x.proposed:
			// Raft replaced the split entry with an empty entry.
			s.giveUp(x, "a membership change was in progress")
		}
	}
}

// proposeSplit proposes the split entry once no work is in progress in the upper half.
func (s *splits) proposeSplit(x *split) {
	g := x.rep.group
	if g.Descriptor().Generation != x.Generation || len(g.Conf().Learners) > 0 {
		s.giveUp(x, "a membership change was in progress")
		return
	}
	if left := x.rep.timestamped.Shut(); left != "" {
		if s.loop.now >= x.until {
			s.giveUp(x, fmt.Sprintf("it waited %v for %s; run kvcli txs for details",
				time.Duration(x.drainLimit()), left))
		}
		return
	}
	if g.HandsOver() || g.ProposeConf(x.entry()) != nil {
		s.end(x, nil) // the core will repeat the order
		return
	}
	x.phase = splitProposed
	if x.freezes {
		x.rep.timestamped.Freeze()
	}
}

func (x *split) entry() *raftpb.ConfChangeV2 {
	d := x.rep.group.Descriptor()
	if x.freezes {
		return replication.Freeze(d, x.New)
	}
	return replication.SplitEntry(d.Split(x.At, x.New))
}

// announce sends a NewReplica message for each replica that r's splits have created, so that the
// owning loop opens it.
func (s *splits) announce(r *replica, fromSplit []*kv.Descriptor) {
	for _, d := range fromSplit {
		s.loop.send(s.loop.id.Node, Message{NewReplica: &NewReplica{
			Partition: d.Partition,
			First:     r.group.Leads(),
			Again:     r.group.Replaying(),
			portion:   s.sizes.portion(r, d.Span),
		}})
	}
}

// applied updates r's size estimate after it has applied split entries, and completes its split in
// progress.
func (s *splits) applied(r *replica, fromSplit []*kv.Descriptor) {
	for _, d := range fromSplit {
		s.sizes.halve(r, d)
		if x := r.split; x != nil && x.New == d.Partition {
			s.end(x, d)
		}
	}
}

func (s *splits) end(x *split, upper *kv.Descriptor) {
	x.rep.split = nil
	x.rep.timestamped.Reopen(upper)
}

// giveUp abandons a split and tells the core why. The reason is cut to the length that
// decodeOrderDone accepts.
func (s *splits) giveUp(x *split, why string) {
	s.end(x, nil)
	s.loop.send(x.core, Message{OrderDone: &core.OrderDone{
		Partition: x.Partition,
		Err:       why[:min(len(why), kv.LocalityBytesMax)],
	}})
}

func (s *splits) decline(x *split, skew kv.Skew, key kv.Key) {
	s.end(x, nil)
	s.loop.send(x.core, Message{SplitDeclined: &core.SplitDeclined{Partition: x.Partition, Skew: skew, Key: key}})
}
