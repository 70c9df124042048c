package partition

import (
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
	"github.com/kvd-db/kvd/partition/command"
	"github.com/kvd-db/kvd/partition/lead"
	"github.com/kvd-db/kvd/partition/view"
)

// adoption is a request that moves lifetimes from the expiry index of cluster version 12 into their versions
// (rule T33). It is idempotent, so it needs no outcome. It keeps its latches until it is applied, because
// it writes no pending versions.
type adoption struct {
	ownIntent
	in      *services
	ticket  lead.Ticket
	command []byte
}

func (s *services) adopt(id RequestID, q *kv.Commit) {
	if s.seal != unsealed {
		s.sink.Reply(id, nil, s.sealed())
		return
	}
	a := &adoption{in: s}
	s.requests.Add(&a.ticket, id, a)
	if err := a.acquire(s, a, q.Writes, ageAt(s.sink.Observed()+1, q.ID)); err != nil {
		a.respond(nil, err)
	}
}

func (a *adoption) respond(resp *kv.Response, err *kv.Error) {
	if a.in.requests.Has(&a.ticket) {
		a.in.requests.Answer(&a.ticket, resp, err)
	}
}

func (a *adoption) reject(err *kv.Error) {
	a.in.table.Drop(&a.guard)
	a.respond(nil, err)
}

func (a *adoption) blocked() bool { return false }

func (a *adoption) ready() {
	look := &view.Adoption{}
	for _, w := range a.req.Writes {
		switch p, pending := a.in.table.Newest(w.Key); {
		case !pending:
			look.Writes = append(look.Writes, w)
		case p.Timestamp <= w.Expect.Version:
			a.reject(kv.Errorf(kv.Unavailable, "a version to adopt is not applied yet").WithRemedy("; try again"))
			return
		}
	}
	a.in.sink.Read(&view.Task{Partition: a.in.id, Term: a.in.term, Look: look, Owner: a})
}

// evaluated proposes the command even if it adopts nothing. Its entry proves that the versions which have
// replaced the others are committed.
func (a *adoption) evaluated(_ *view.Task, r *view.Result) {
	if r.Err != nil {
		a.reject(r.Err)
		return
	}
	a.command = command.Append(nil, &command.Command{Kind: command.KindAdopt, Adopted: r.Found.([]mvcc.Changed)})
	a.in.proposals.Add(a)
}

func (a *adoption) EncodedLen() int { return len(a.command) }

func (a *adoption) Append(dst []byte) []byte { return append(dst, a.command...) }

func (a *adoption) Taken() {}

func (a *adoption) Committed() bool { return true }

func (a *adoption) Applied() {
	a.in.table.Drop(&a.guard)
	a.respond(&kv.Response{Timestamp: a.in.sink.Observed(), Term: a.in.term}, nil)
}

func (a *adoption) Canceled(*lead.Ticket) {}

func (a *adoption) Expired(t *lead.Ticket) { a.in.sink.Reply(t.ID, nil, a.in.waitedTooLong()) }

func (a *adoption) Deposed(_ *lead.Ticket, leader kv.NodeID, term kv.Term) *kv.Error {
	return a.in.partition.notLeader(leader, term)
}
