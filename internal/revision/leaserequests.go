package revision

import (
	"encoding/binary"
	"maps"
	"slices"
	"time"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
	"github.com/kvd-db/kvd/partition/command"
	"github.com/kvd-db/kvd/partition/lead"
	"github.com/kvd-db/kvd/partition/view"
)

// leaseRequest is a request that waits until its own entry, or the earlier entries that its
// response may reveal, are committed. Compactions, jumps, state queries and receipt queries use it
// too.
type leaseRequest struct {
	in       *leader
	ticket   lead.Ticket
	proposed bool
}

func (s *leases) admit(id RequestID, write kv.WriteID, scope *kv.LeaseScope, q *kv.LeaseRequest) {
	s.advanceClock()
	switch err := s.validateRequest(scope, q); {
	case err != nil:
		s.reply(id, nil, err)
	case q.Grant != nil:
		s.grant(id, write, q.Grant)
	case q.Revoke != 0:
		s.end(id, write, q.Revoke)
	case len(q.Renew) > 0:
		s.renew(id, q.Renew)
	case q.Look != nil:
		s.look(id, q.Look)
	case q.List:
		list := make([]kv.LeaseState, 0, s.byID.Len())
		s.byID.Ascend(func(x *lease) bool {
			list = append(list, s.state(x))
			return true
		})
		s.reply(id, list, nil)
	default:
		s.reply(id, nil, kv.Errorf(kv.Invalid, "the lease request is empty"))
	}
}

func (s *leases) validateRequest(scope *kv.LeaseScope, q *kv.LeaseRequest) *kv.Error {
	switch {
	case q.Revoke != 0:
		return s.validate(scope, q.Revoke, true)
	case q.Look != nil:
		return s.validate(scope, q.Look.ID, false)
	case q.List && scope != nil && scope.Shared:
		var err *kv.Error
		s.byID.Ascend(func(x *lease) bool {
			err = s.validate(scope, x.id, false)
			return err == nil
		})
		return err
	}
	for _, l := range q.Renew {
		if err := s.validate(scope, l, false); err != nil {
			return err
		}
	}
	return nil
}

// reply responds with the current proposed state, once that state is committed.
func (s *leases) reply(id RequestID, list []kv.LeaseState, err *kv.Error) {
	w := s.wait(id, false)
	a := &kv.RevisedAnswer{Revision: s.leader.history.proposed, Leases: list}
	s.leader.sequencer.replyAfterCommit(&w.ticket, a, err)
}

func (s *leases) wait(id RequestID, proposed bool) *leaseRequest {
	w := &leaseRequest{in: s.leader, proposed: proposed}
	s.leader.requests.Add(&w.ticket, id, w)
	return w
}

func (s *leases) state(x *lease) kv.LeaseState {
	return kv.LeaseState{ID: x.id, TTL: x.ttl, Left: max(x.end-s.time, 0)}
}

// look responds with the state of a lease. A long list of keys is read from the engine, off the
// event loop.
func (s *leases) look(id RequestID, q *kv.LeaseLook) {
	l, x := s.leader, s.get(q.ID)
	if x == nil {
		s.reply(id, []kv.LeaseState{{ID: q.ID}}, nil)
		return
	}
	state := s.state(x)
	if q.Keys && x.size > s.listedMax() {
		l.reads.await(id, l.history.proposed, &leaseKeysLook{keyspace: l.desc.Keyspace, state: state})
		return
	}
	if q.Keys {
		for _, k := range slices.Sorted(maps.Keys(x.keys)) {
			state.Keys = append(state.Keys, kv.Key(k))
		}
	}
	s.reply(id, []kv.LeaseState{state}, nil)
}

// leaseKeysLook adds the attached keys to the state of a lease, unless the lease has ended in the
// meantime.
type leaseKeysLook struct {
	keyspace kv.KeyspaceID
	state    kv.LeaseState
}

// Length makes the listing of a lease's keys a scan that yields to other reads.
func (x *leaseKeysLook) Length() view.Length { return view.Scan }

// ExecuteCached returns false, because a lease's keys are not in the version cache.
func (x *leaseKeysLook) ExecuteCached(*view.Task, mvcc.Newest) (*view.Result, bool) {
	return nil, false
}

// Execute reads the lease's keys from the engine and builds the response.
func (x *leaseKeysLook) Execute(t *view.Task, r *mvcc.Reader) *view.Result {
	newest, err := appliedRevision(r, x.keyspace)
	if err != nil {
		return view.Failed(err)
	}
	state, prefix := x.state, attachedPrefix(x.keyspace, x.state.ID)
	_, alive, err := r.Row(leaseRow(x.keyspace, state.ID))
	if err != nil {
		return view.Failed(err)
	}
	if !alive {
		state = kv.LeaseState{ID: state.ID}
	}
	if err := r.Rows(kv.Span{Start: prefix, End: kv.PrefixEnd(prefix)}, func(row kv.Key, _ []byte) error {
		state.Keys = append(state.Keys, kv.MakeKey(x.keyspace, row[len(prefix):]))
		return nil
	}); err != nil {
		return view.Failed(err)
	}
	a := &kv.RevisedAnswer{Revision: newest, Leases: []kv.LeaseState{state}}
	return &view.Result{Response: &kv.Response{Term: t.Term, Revisioned: a}}
}

func grantedTTL(q *kv.LeaseGrant) time.Duration { return min(max(q.TTL, leaseTTLMin), leaseTTLMax) }

func (s *leases) grant(id RequestID, write kv.WriteID, q *kv.LeaseGrant) {
	x := &lease{id: q.ID, ttl: grantedTTL(q)}
	switch {
	case q.TTL > leaseTTLMax:
		s.reply(id, nil, kv.LimitError("lease TTL in seconds",
			int64(leaseTTLMax/time.Second), int64(q.TTL/time.Second), "choose a shorter TTL"))
		return
	case x.id != 0 && s.has(x.id):
		s.reply(id, nil, kv.Errorf(kv.Exists, "lease %s already exists; choose another ID, or omit the ID",
			kv.DescribeLease(x.id)))
		return
	}
	for x.id == 0 || s.has(x.id) {
		x.id = kv.LeaseID(s.leader.partition.sink.Rand() >> 1)
	}
	s.add(x)
	w := s.wait(id, true)
	a := &kv.RevisedAnswer{Revision: s.leader.history.proposed, Leases: []kv.LeaseState{s.state(x)}}
	row := command.Row{
		Key:   leaseRow(s.leader.desc.Keyspace, x.id),
		Value: binary.AppendUvarint(nil, uint64(x.ttl.Milliseconds())),
	}
	s.leader.sequencer.propose(&entry{
		leader: s.leader,
		id:     write,
		rows:   []command.Row{row},
		ticket: &w.ticket,
		answer: a,
	})
}

// end handles a client's request to revoke a lease.
func (s *leases) end(id RequestID, write kv.WriteID, lease kv.LeaseID) {
	x := s.get(lease)
	if x == nil {
		s.reply(id, nil, noLease(lease))
		return
	}
	q, most := &s.leader.sequencer, s.leader.partition.opts.CommitBytesMax
	if q.admitted > 0 && q.admitted+x.size > most {
		s.leader.partition.sink.Reply(id, nil, s.leader.overloaded("bytes of unapplied transactions", most))
		return
	}
	w := s.wait(id, true)
	e := &entry{leader: s.leader, id: write, ticket: &w.ticket, answer: &kv.RevisedAnswer{}}
	s.revoke(x, e)
	e.answer.Revision = s.leader.history.proposed
}

// renew resets leases to their full TTL. The response is sent only under the leader's own lease,
// because a newer leader would be counting down without knowing of the renewal.
func (s *leases) renew(id RequestID, ids []kv.LeaseID) {
	list, ended := make([]kv.LeaseState, len(ids)), false
	for i, l := range ids {
		if x := s.get(l); x != nil {
			x.end = s.time + x.ttl
			list[i] = kv.LeaseState{ID: l, TTL: x.ttl, Left: x.ttl}
		} else {
			list[i] = kv.LeaseState{ID: l}
			ended = true
		}
	}
	if ended { // the end of the lease may not be committed yet
		s.reply(id, list, nil)
		return
	}
	s.leader.replyUnderLease(id, &kv.RevisedAnswer{Revision: s.leader.history.committed, Leases: list}, nil)
}

// Canceled does nothing. An entry that the request has proposed still takes effect.
func (w *leaseRequest) Canceled(*lead.Ticket) {}

// Expired fails a request that has waited longer than Options.WaitMax, as ambiguous if it has
// proposed an entry.
func (w *leaseRequest) Expired(t *lead.Ticket) {
	w.in.partition.sink.Reply(t.ID, nil, w.failure(w.in.waitedTooLong()))
}

// Deposed returns the error for a request that is waiting when leadership ends: Ambiguous if it has
// proposed an entry, and NotLeader otherwise.
func (w *leaseRequest) Deposed(_ *lead.Ticket, leader kv.NodeID, term kv.Term) *kv.Error {
	return w.failure(w.in.partition.notLeader(leader, term))
}

// failure returns the error for a request that is abandoned. That is err if nothing was proposed,
// and an unknown outcome otherwise.
func (w *leaseRequest) failure(err *kv.Error) *kv.Error {
	if w.proposed {
		return w.in.unknown()
	}
	return err
}
