package node

import (
	"bytes"
	"fmt"
	"slices"
	"time"

	"github.com/kvd-db/kvd/core"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
	"github.com/kvd-db/kvd/replication"
)

// splits are those that the leaders here drive (docs/design/splits.md):
//
//	a key is chosen ─► writes from there on are held back ─► what runs there ends ─► reads are held back, and the cut is proposed
//	─► it is applied: the new replica is born (births.go), and who was held back is sent there
type splits struct {
	loop  *loop
	sizes *sizes
	all   []*split
}

// split is one that is under way. It ends with the term.
type split struct {
	core.SplitOrder
	rep      *replica
	core     kv.NodeID // that has ordered it
	phase    splitPhase
	until    kv.Instant  // sampling, draining
	sample   keySample   // sampling
	proposed kv.LogIndex // cutting: the cut is not above it; 0 = not known yet
}

type splitPhase uint8

const (
	splitMeasuring splitPhase = iota // the engine looks for the middle
	splitSampling                    // the keys of requests are noted
	splitDraining
	splitCutting
)

const (
	sampleTime = kv.Instant(2 * time.Second)
	drainMax   = kv.Instant(time.Second) // for so long writers may wait for a split that does not happen
)

// begin takes an order. It comes again until it is done.
func (s *splits) begin(from kv.NodeID, o *core.SplitOrder) {
	r := s.loop.replicas[o.Partition]
	if r == nil || !r.leading || r.timestamped == nil || r.change != nil || r.group.Descriptor().Generation != o.Generation {
		return
	}
	if x := r.split; x != nil && (x.New != 0 || o.New == 0) { // a mere look for a skew gives way
		return
	}
	x := &split{SplitOrder: *o, rep: r, core: from}
	r.split, s.all = x, append(s.all, x)
	switch {
	case len(o.At) > 0:
		s.drain(x, o.At)
	case o.ByLoad:
		x.phase, x.until = splitSampling, s.loop.now+sampleTime
	default:
		s.loop.out.Collects = append(s.loop.out.Collects, &CollectTask{
			partition: o.Partition, rep: r, middle: &middle{of: x}, args: mvcc.GCArgs{Span: r.group.Descriptor().Span},
		})
	}
}

// middle is where the bytes of a partition can be halved, or its only key.
type middle struct {
	of        *split
	key, lone kv.Key
}

// measured goes on when the engine has looked for the middle.
func (s *splits) measured(m *middle, err error) {
	switch x := m.of; {
	case x.rep.split != x:
	case err != nil:
		s.giveUp(x, "its keys cannot be read")
	case m.key != nil:
		s.drain(x, m.key)
	case m.lone != nil:
		s.decline(x, kv.SkewLargeKey, m.lone)
	default:
		s.decline(x, kv.SkewNone, nil)
	}
}

func (s *splits) drain(x *split, at kv.Key) {
	if span := x.rep.group.Descriptor().Span; x.New == 0 || !span.Contains(at) || bytes.Equal(at, span.Start) {
		s.decline(x, kv.SkewNone, nil)
		return
	}
	x.At, x.phase, x.until = at, splitDraining, s.loop.now+drainMax
	x.rep.usedAt = s.loop.now
	s.loop.activate(x.rep)
	x.rep.timestamped.Drain(at)
}

// advance does the next step of each split. It is called at the end of each turn: writers wait.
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
			s.cut(x)
		case x.phase == splitCutting && x.proposed == 0:
			x.proposed = g.LastProposed()
		case x.phase == splitCutting && g.Applied() >= x.proposed: // raft has put an empty entry in its place
			s.giveUp(x, "its replicas were changing")
		}
	}
}

// cut proposes the cut once nothing runs in the upper half any more.
func (s *splits) cut(x *split) {
	g := x.rep.group
	if g.Descriptor().Generation != x.Generation || len(g.Conf().Learners) > 0 {
		s.giveUp(x, "its replicas were changing")
		return
	}
	if left := x.rep.timestamped.Shut(); left != "" {
		if s.loop.now >= x.until {
			s.giveUp(x, fmt.Sprintf("it has waited %v for %s; kvcli txs shows more", time.Duration(drainMax), left))
		}
		return
	}
	if g.HandsOver() || g.ProposeConf(replication.Cut(g.Descriptor().Split(x.At, x.New))) != nil {
		s.end(x, nil) // the order comes again
		return
	}
	x.phase = splitCutting
}

// announce has the replicas opened that cuts have made.
func (s *splits) announce(r *replica, fromSplit []*kv.Descriptor) {
	for _, d := range fromSplit {
		s.loop.send(s.loop.id.Node, Message{Birth: &Birth{Partition: d.Partition, First: r.group.Leads(), Again: r.group.Replaying()}})
	}
}

// applied follows the cuts that a replica has applied.
func (s *splits) applied(r *replica, fromSplit []*kv.Descriptor) {
	for _, d := range fromSplit {
		s.sizes.halve(r)
		if x := r.split; x != nil && x.New == d.Partition {
			s.end(x, d)
		}
	}
}

func (s *splits) end(x *split, upper *kv.Descriptor) {
	x.rep.split = nil
	x.rep.timestamped.Reopen(upper)
}

func (s *splits) giveUp(x *split, why string) {
	s.end(x, nil)
	s.loop.send(x.core, Message{OrderDone: &core.OrderDone{Partition: x.Partition, Err: why[:min(len(why), kv.LocalityBytesMax)]}})
}

func (s *splits) decline(x *split, skew kv.Skew, key kv.Key) {
	s.end(x, nil)
	s.loop.send(x.core, Message{SplitDeclined: &core.SplitDeclined{Partition: x.Partition, Skew: skew, Key: key}})
}
