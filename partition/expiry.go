package partition

import (
	"math"
	"slices"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
	"github.com/kvd-db/kvd/partition/command"
	"github.com/kvd-db/kvd/partition/lead"
	"github.com/kvd-db/kvd/partition/view"
	"github.com/kvd-db/kvd/txn"
)

// ownIntent is an intent that the leader evaluates by itself, once it holds exclusive latches on the keys
// of its writes. The embedding type supplies ready, reject and blocked.
type ownIntent struct{ intent }

// acquire queues the intent for its latches.
func (x *ownIntent) acquire(s *services, owner intentOwner, writes []kv.Write, age kv.Age) *kv.Error {
	x.intent = intent{owner: owner, req: &kv.Commit{Writes: writes}, locks: true}
	x.guard.Age = age
	if err := x.declare(math.MaxInt); err != nil {
		return err
	}
	x.declared.blind = true // the owner's ready evaluates it
	if !s.table.Acquire(&x.guard) {
		return s.hotKey()
	}
	return nil
}

func (x *ownIntent) active() bool             { return true }
func (x *ownIntent) transaction() kv.TxID     { return kv.TxID{} }
func (x *ownIntent) unblocked()               {}
func (x *ownIntent) yields()                  {}
func (x *ownIntent) awaited(*intent)          {} // it holds no locks
func (x *ownIntent) headerBytes() (int, bool) { return 0, false }
func (x *ownIntent) rejectOnValue(f *failure) { x.owner.reject(f.err) }

// expiryAge precedes that of every transaction. A transaction may hold locks elsewhere while it waits for an
// expiry, so an expiry that waited for a younger one without a wound could close a cycle.
var expiryAge = kv.Age{15: 1}

// cause says which versions an expiry deletes.
type cause struct {
	clock *view.Clock
	ended map[kv.LeaseID]bool // immutable
	from  kv.Timestamp        // no TTL among them elapses earlier; mvcc.MaxTimestamp for a search by lease
}

func (c *cause) ends(l kv.Lifetime) bool { return c.clock.Due(l) || c.ended[l.Lease] }

// expiry is a commit of the leader itself, which deletes keys whose lifetimes have ended (rule T25).
type expiry struct {
	ownIntent
	cause
	in      *sweeper
	read    *forcingRead    // waits until the tombstones are pending; or nil
	newest  []mvcc.Expiring // by write, once they are known
	command []byte
	at      kv.Timestamp
	counted int // its share of sweeper.runningKeys
}

// expire starts an expiry of some of the keys, which must be distinct. read may be nil.
func (s *sweeper) expire(keys []kv.Key, why cause, read *forcingRead) {
	writes := make([]kv.Write, len(keys))
	for i, k := range keys {
		writes[i] = kv.Write{Kind: kv.WriteDelete, Key: k}
	}
	e := &expiry{in: s, cause: why, read: read, counted: len(keys)}
	s.running[e] = struct{}{}
	s.runningKeys += len(keys)
	if err := e.acquire(s.services, e, writes, expiryAge); err != nil {
		e.fail(err)
	}
}

// end forgets an expiry that holds no latches.
func (e *expiry) end() {
	delete(e.in.running, e)
	e.uncount()
}

func (e *expiry) uncount() {
	e.in.runningKeys -= e.counted
	e.counted = 0
}

// fail leaves the keys to a later search.
func (e *expiry) fail(err *kv.Error) {
	e.end()
	e.in.postpone(e.cause)
	e.read.fail(err)
}

func (e *expiry) reject(err *kv.Error) {
	e.in.table.Drop(&e.guard)
	e.fail(err)
}

// replace gives up the latches, and starts an expiry for each list of keys instead.
func (e *expiry) replace(lists ...[]kv.Key) {
	e.in.table.Drop(&e.guard)
	e.end()
	read := e.read
	for _, keys := range lists {
		if len(keys) > 0 {
			e.in.expire(keys, e.cause, read)
			read = nil // it forces the other keys again if they remain
		}
	}
	read.resume()
}

// blocked divides the keys, so that only a locked key waits for its lock.
func (e *expiry) blocked() bool {
	if len(e.req.Writes) == 1 {
		e.uncount() // a stalled transaction must not pause the searches
		e.in.advance()
		return false
	}
	keys := make([]kv.Key, len(e.req.Writes))
	for i := range keys {
		keys[i] = e.req.Writes[i].Key
	}
	e.replace(keys[:len(keys)/2], keys[len(keys)/2:])
	return true
}

// ready looks up the newest versions, which cannot change while the latches are held.
func (e *expiry) ready() {
	e.newest = make([]mvcc.Expiring, len(e.req.Writes))
	look := &view.Lifetimes{}
	for i := range e.req.Writes {
		key := e.req.Writes[i].Key
		if p, ok := e.in.table.Newest(key); ok {
			e.newest[i] = mvcc.Expiring{Key: key, Version: p.Timestamp, Life: p.Life.Of(p.Timestamp)}
		} else {
			look.Keys = append(look.Keys, key)
		}
	}
	e.in.sink.Read(&view.Task{Partition: e.in.id, Term: e.in.term, Look: look, Owner: e})
}

// evaluated requests the timestamp, or starts over without the keys that have been written meanwhile.
func (e *expiry) evaluated(_ *view.Task, r *view.Result) {
	if r.Err != nil {
		e.reject(r.Err)
		return
	}
	found := r.Found.(*view.ExpiringPage).Found
	var keys []kv.Key
	for i := range e.newest {
		if e.newest[i].Key == nil {
			e.newest[i] = found[0]
			found = found[1:]
		}
		if e.ends(e.newest[i].Life) {
			keys = append(keys, e.newest[i].Key)
		}
	}
	if len(keys) < len(e.newest) {
		e.replace(keys)
		e.in.advance()
		return
	}
	e.in.table.NoteTimestampRequest(&e.guard)
	e.in.timestamps.request(e)
}

func (e *expiry) timestampReceived(ts kv.Timestamp) {
	// Cluster time resumes from the stored bound after an outage in doubt. A node that has outlived the
	// core is ahead of it until the next description arrives.
	early := func(x mvcc.Expiring) bool { return !e.ended[x.Life.Lease] && ts < x.Life.End() }
	if slices.ContainsFunc(e.newest, early) {
		e.reject(e.clock.Doubt(e.in.id))
		return
	}
	e.at = ts
	for i := range e.guard.Latches {
		e.guard.Latches[i].Write = txn.Pending{Tombstone: true}
	}
	e.in.table.Propose(&e.guard, ts)
	e.command = command.Append(nil, &command.Command{Kind: command.KindExpire, Timestamp: ts, Expired: e.newest})
	e.in.proposals.Add(e)
	e.in.deleting(e)
	e.read.resume()
}

func (e *expiry) EncodedLen() int { return len(e.command) }

func (e *expiry) Append(dst []byte) []byte { return append(dst, e.command...) }

func (e *expiry) Taken() {}

func (e *expiry) Committed() bool {
	e.in.feeds.committed(&e.guard, e.at)
	return true
}

func (e *expiry) Applied() {
	e.in.feeds.applied(&e.guard, e.at)
	e.in.table.Applied(&e.guard)
	e.end()
	e.in.deleted(e)
	e.in.advance()
}

// forcedMax is the number of running expiries from which requests are refused instead of forcing more. An
// expiry outlives its request, so they would otherwise pile up while the oracle is unavailable.
const forcedMax = 4096

// forcingRead is a read by name that has met due versions, and waits for their expiry (rule T26).
type forcingRead struct {
	in     *sweeper
	ticket lead.Ticket
	task   *view.Task
}

// forceRead deletes the keys that a read has found to be due, and then runs it again.
func (s *sweeper) forceRead(t *view.Task, due []kv.Key) {
	r := &forcingRead{in: s, task: t}
	s.requests.Add(&r.ticket, t.Request, r)
	// The keys may also have been split off since the read was admitted.
	if !s.mayWrite() || len(s.running) >= forcedMax || s.limits().CheckKeys(due...) != nil {
		r.fail(t.Lagging())
		return
	}
	due = distinct(due)
	s.expire(due[:min(len(due), view.ExpiringKeysMax)], cause{clock: t.Clock, from: t.Clock.Now}, r)
}

// distinct sorts keys in place, and removes the duplicates.
func distinct(keys []kv.Key) []kv.Key {
	slices.SortFunc(keys, slices.Compare)
	return slices.CompactFunc(keys, slices.Equal)
}

func (r *forcingRead) waits() bool { return r != nil && r.in.requests.Has(&r.ticket) }

func (r *forcingRead) fail(err *kv.Error) {
	if r.waits() {
		r.in.requests.Answer(&r.ticket, nil, err)
	}
}

func (r *forcingRead) resume() {
	if !r.waits() {
		return
	}
	l, t := r.in.partition.lead, r.task
	req := &kv.Request{Partition: l.id, Read: t.Read, Trace: t.Timer != nil && !t.Timer.Unasked}
	if !t.Undated() || !r.in.mayWrite() {
		r.fail(t.Lagging())
		return
	}
	l.requests.Remove(&r.ticket)
	l.reads.admit(t.Request, req, t.Clock)
}

func (r *forcingRead) Canceled(*lead.Ticket) {}

func (r *forcingRead) Expired(t *lead.Ticket) { r.in.sink.Reply(t.ID, nil, r.in.waitedTooLong()) }

func (r *forcingRead) Deposed(_ *lead.Ticket, leader kv.NodeID, term kv.Term) *kv.Error {
	return r.in.partition.notLeader(leader, term)
}

// forceIntent deletes the keys that an intent has found to be due. The intent gives up its latches, and
// queues for them again behind the expiry (rule T26).
func (s *sweeper) forceIntent(x *intent) {
	if len(s.running) >= forcedMax {
		x.owner.reject(kv.Errorf(kv.Unavailable, "partition %d is still deleting expired keys", s.id).
			WithRemedy("; nothing was written; try again"))
		return
	}
	due := distinct(x.evaluation.due)
	x.owner.yields()
	s.table.Drop(&x.guard)
	for keys := range slices.Chunk(due, view.ExpiringKeysMax) {
		s.expire(keys, cause{clock: x.clock, from: x.clock.Now}, nil)
	}
	if !s.table.Acquire(&x.guard) {
		x.owner.reject(s.hotKey())
	}
}

// clockSince returns the clock for a request that has forced expiries by an earlier one, which may be nil.
// It keeps that clock for up to a second. A request for many keys could otherwise meet new due ones each time.
func (s *services) clockSince(earlier *view.Clock) *view.Clock {
	now := s.opts.Expiries.Clock
	if earlier != nil && now != nil && earlier.Time == now.Time {
		return earlier
	}
	return now
}
