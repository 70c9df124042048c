package partition

import (
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/partition/command"
	"github.com/kvd-db/kvd/partition/lead"
)

// barrierEntry is a no-op command. Once it is applied, all earlier commands are applied too, and
// this node is known to have been the leader when it was proposed.
type barrierEntry struct {
	in      *participant
	tickets *lead.Ticket // requests waiting for the barrier
	err     *kv.Error    // error to respond with, or nil to acknowledge
}

// respondAfterBarrier discards a Prepare that is not proposed, and responds to it with err, or with
// an acknowledgment, once a new barrier entry is applied.
func (pa *participant) respondAfterBarrier(p *prepared, err *kv.Error) {
	b := &barrierEntry{in: pa, tickets: pa.dropPrepare(p), err: err}
	for t := b.tickets; t != nil; t = t.Duplicate {
		t.Work = b
	}
	pa.proposals.Add(b)
}

func (b *barrierEntry) EncodedLen() int { return 1 }

func (b *barrierEntry) Append(dst []byte) []byte { return append(dst, byte(command.KindBarrier)) }

func (b *barrierEntry) Taken() {}

func (b *barrierEntry) Committed() bool { return true }

func (b *barrierEntry) Applied() {
	for t := b.tickets; t != nil; t = t.Duplicate {
		switch {
		case !b.in.requests.Has(t): // the request has already timed out
		case b.err != nil:
			b.in.requests.Answer(t, nil, b.err)
		default:
			b.in.requests.Answer(t, b.in.acknowledgement(), nil)
		}
	}
}

func (b *barrierEntry) Canceled(*lead.Ticket) {}

func (b *barrierEntry) Expired(t *lead.Ticket) { b.in.sink.Reply(t.ID, nil, b.in.waitedTooLong()) }

func (b *barrierEntry) Deposed(_ *lead.Ticket, leader kv.NodeID, term kv.Term) *kv.Error {
	return b.in.partition.notLeader(leader, term)
}
