package partition

import (
	"fmt"
	"slices"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/txn"
)

// gate keeps requests away from the keys that a split takes from the partition (docs/design/splits.md),
// and new work away from a sealed partition.
type gate struct {
	seal     sealPhase
	phase    gatePhase
	keys     kv.Span
	splitOff []*kv.Descriptor // the partitions that were split off last, for those who still ask here
}

type gatePhase uint8

const (
	gateOpen     gatePhase = iota
	gateDraining           // nothing new is written or locked there; what runs comes to its end
	gateShut               // nothing is answered there: the cut may be committed, and another leader may have the keys
)

const splitOffMax = 4

// Drain begins a split at a key: new writes from there on are held back, until Reopen.
func (p *Partition) Drain(from kv.Key) {
	if l := p.lead; l != nil {
		l.gate.phase, l.gate.keys = gateDraining, kv.Span{Start: from, End: l.desc.Span.End}
	}
}

// Shut holds back the reads of the keys as well, if nothing is under way there any more: then the cut may be proposed (rules
// X2, X3). Otherwise it hurries what is left, and names some of it.
func (p *Partition) Shut() (left string) {
	l := p.lead
	if l.gate.seal != unsealed {
		return "the drop of its keyspace"
	}
	if left = l.describeInFlight(l.gate.keys); left != "" {
		l.proposals.FlushDeferred()
		l.sink.Hasten(p)
		return left
	}
	l.gate.phase = gateShut
	l.parkReads()
	return ""
}

// Reopen ends a split, and lets go on what was held back. upper is the partition that has the keys now, nil if the split was
// given up before it was proposed.
func (p *Partition) Reopen(upper *kv.Descriptor) {
	l := p.lead
	if l == nil {
		return
	}
	l.gate.phase = gateOpen
	if upper != nil {
		l.gate.splitOff = append([]*kv.Descriptor{upper}, l.gate.splitOff[:min(len(l.gate.splitOff), splitOffMax-1)]...)
	}
	l.unpark()
	l.run()
}

// underWay names something that has begun in a span and is not at its end; "" if there is nothing.
func (l *leader) describeInFlight(s kv.Span) string {
	if l.restoring {
		return "the locks that earlier leaders have left"
	}
	g := l.table.User(s)
	if g == nil {
		return l.distributed.anchoredIn(s)
	}
	if id, _ := g.Owner.(*intent).owner.transaction(); !id.IsZero() {
		return fmt.Sprintf("transaction %v", id)
	}
	return "a claim"
}

// holdsBack reports whether a request has to wait at the gate. Whatever helps to end what runs passes while it drains.
func (l *leader) mustPark(q *kv.Request) bool {
	switch {
	case l.gate.phase == gateOpen || !touches(q, l.gate.keys):
		return false
	case l.gate.phase == gateShut:
		return true
	case q.Commit != nil:
		return l.seen.Look(q.Commit.ID).Status == txn.Unknown
	}
	return q.Read != nil && !q.Read.Claim.IsZero()
}

// refuses reports whether a new Prepare is turned away. It must not wait: it has locks elsewhere, for which those may wait that
// the split waits for.
func (g *gate) refuses(q *kv.Request) bool { return g.phase == gateDraining && touches(q, g.keys) }

// parkReads takes back the reads of the keys that are not handed to the engine yet. A timestamp that one of them is still to
// get may lie above the first writes of the new partition, which this leader would not see.
func (l *leader) parkReads() {
	for t := range l.requests.All() {
		var q *kv.Request
		switch w := t.Work.(type) {
		case *read:
			q = &kv.Request{Partition: l.id, Read: w.task.Read, Scan: w.task.Scan}
		case *waitingFeed:
			q = w.req
		}
		if q != nil && touches(q, l.gate.keys) {
			l.requests.Cancel(t.ID)
			l.park(t.ID, q)
		}
	}
}

// touches reports whether a request names a key of a span.
func touches(q *kv.Request, s kv.Span) bool {
	switch {
	case q.Commit != nil:
		return partTouches(q.Commit.Reads, q.Commit.Spans, q.Commit.Writes, s)
	case q.Prepare != nil:
		return partTouches(q.Prepare.Reads, q.Prepare.Spans, q.Prepare.Writes, s)
	case q.Read != nil:
		return slices.ContainsFunc(q.Read.Keys, s.Contains)
	case q.Scan != nil:
		return s.Overlaps(q.Scan.Span)
	}
	return q.Outcome != nil && s.Contains(q.Outcome.Anchor)
}

func partTouches(reads []kv.ReadMark, spans []kv.Span, writes []kv.Write, s kv.Span) bool {
	return slices.ContainsFunc(writes, func(w kv.Write) bool { return s.Contains(w.Key) }) ||
		slices.ContainsFunc(reads, func(r kv.ReadMark) bool { return s.Contains(r.Key) }) || slices.ContainsFunc(spans, s.Overlaps)
}
