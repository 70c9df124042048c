package route

import (
	"time"

	"github.com/kvd-db/kvd/kv"
)

// This file decides which links lose packets (L134). The evidence is TCP's own count of lost
// segments. Late messages would not do, because a busy process is late as well, while its kernel
// acknowledges every segment in time.

const (
	// A link's score changes once per lossPeriod: up by a weight for each lost segment, and down by one
	// for each sent segment. It thus rises if more than one segment in lossWeight is lost.
	lossPeriod = time.Second
	lossWeight = 20
	// lossyWeight applies once the link is lossy, so that a rate near the threshold does not make it
	// change back and forth.
	lossyWeight = 100
	// lossStepMax limits the change in one period, so that an outage or a burst alone decides nothing.
	lossStepMax = 25
	// A link is lossy from when its score reaches lossyScore until the score is 0 again.
	lossyScore   = 4 * lossStepMax
	lossScoreMax = 2 * lossyScore
)

// Segments counts the TCP segments with data that a connection has sent, and those of them that did
// not arrive. The difference of two counts can have a negative Lost, because a sender learns only later
// that a retransmission was needless.
type Segments struct{ Sent, Lost int }

// loss is the record of the direct path to a peer.
type loss struct {
	counted Segments   // since the score last changed
	dueAt   kv.Instant // earliest time of its next change
	score   int
	lossy   bool
}

func (l *loss) add(now kv.Instant, s Segments) {
	l.counted.Sent += s.Sent
	l.counted.Lost += s.Lost
	if now < l.dueAt {
		return
	}
	weight := lossWeight
	if l.lossy {
		weight = lossyWeight
	}
	step := min(max(weight*l.counted.Lost-l.counted.Sent, -lossStepMax), lossStepMax)
	l.score = min(max(l.score+step, 0), lossScoreMax)
	l.lossy = l.score >= lossyScore || l.lossy && l.score > 0
	l.counted = Segments{}
	l.dueAt = now.Add(lossPeriod)
}

// Counted records the segments of a direct link or a probe since the last call for that connection.
// The driver calls it at a pulse, so a peer that is down adds nothing.
func (t *Table) Counted(now kv.Instant, id kv.NodeID, s Segments) {
	if p := t.peer(id); p != nil {
		p.loss.add(now, s)
	}
}

// Lossy returns the sorted peers to which the direct path loses packets, or the path to their relay.
func (t *Table) Lossy() (ids []kv.NodeID) {
	for _, p := range t.peers {
		if p.loss.lossy || p.via != Direct && t.peer(p.via).loss.lossy {
			ids = append(ids, p.id)
		}
	}
	return ids
}
