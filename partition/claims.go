package partition

import (
	"bytes"
	"slices"
	"time"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
	"github.com/kvd-db/kvd/partition/lead"
	"github.com/kvd-db/kvd/partition/limits"
	"github.com/kvd-db/kvd/partition/view"
	"github.com/kvd-db/kvd/txn"
)

// claims tracks the claims of a leader (rule F9).
type claims struct {
	*services
	reads *reads
	byAge map[kv.Age][]*claim // waiting and held; never iterated
	held  []*claim            // those that have ended stay until the next tick
	bytes int                 // of the keys of all claims
}

// claim keeps younger writers from the keys that a transaction reads, until its commit arrives. It
// waits in the same queues as commits, and yields to every older transaction.
//
// Correctness does not depend on a claim. It exists only in this leader's memory, and commits are
// validated as if there were none.
type claim struct {
	in *claims
	intent
	read         *read      // waits for the keys; nil once it has proceeded
	since, until kv.Instant // set when it is granted
	// token is that of the first timestamp request after the claim's arrival, and observed is the node's
	// observed timestamp at that arrival.
	token    uint64
	observed kv.Timestamp
	ended    bool
	ticket   lead.Ticket
}

// claimBytesMax limits the memory of a leader's claims, which outlive their requests.
const claimBytesMax = 16 << 20

// pendingBytesMax limits the pending values that one read copies. It waits for the others.
const pendingBytesMax = 64 << 10

// add makes a read wait until its transaction has claimed the keys. The read gets its timestamp only
// after that.
func (ks *claims) add(r *read, id RequestID) {
	q := r.task.Read
	part := &kv.Commit{}
	if p := q.Protect; p != nil {
		ks.release(q.Claim)
		part.Reads = p.Reads
		part.Spans = p.Spans
		part.Writes = p.Writes
	} else {
		for _, key := range q.Keys {
			part.Writes = append(part.Writes, kv.Write{Kind: kv.WritePut, Key: key})
		}
	}
	k := &claim{in: ks, read: r, token: ks.partition.tokens, observed: ks.sink.Observed()}
	r.claim = k
	k.intent = intent{owner: k, req: part, locks: true}
	if err := k.declare(ks.opts.EncodeAheadBytes); err != nil {
		ks.sink.Reply(id, nil, err)
		return
	}
	k.guard.Age = q.Claim
	// A claim only takes its latches and writes nothing, so it skips the evaluation.
	k.declared.blind = true
	if ks.bytes+k.size() > claimBytesMax || !ks.table.Acquire(&k.guard) {
		ks.proceed(r, id) // too many claims or waiters: read without a claim
		return
	}
	ks.bytes += k.size()
	ks.byAge[q.Claim] = append(ks.byAge[q.Claim], k)
	ks.requests.Add(&k.ticket, id, k)
}

// size returns the approximate memory of a claim in bytes.
func (k *claim) size() int {
	const overhead = 256 // of a latch with its entry in the table, or of the claim
	n := overhead*(1+len(k.guard.Latches)) + k.declared.bytes
	for _, m := range k.req.Reads {
		n += len(m.Key)
	}
	for _, s := range k.req.Spans {
		n += len(s.Start) + len(s.End)
	}
	return n
}

func (k *claim) active() bool { return !k.ended }

func (k *claim) transaction() kv.TxID { return kv.TxID{} }

func (k *claim) headerBytes() (int, bool) { return 0, false }

// ready locks the keys, and starts the read and the claim's timeout.
func (k *claim) ready() {
	lasts := kv.ClaimTimeout
	if p := k.read.task.Read.Protect; p != nil {
		lasts = min(p.For, kv.ClaimTimeoutMax)
	}
	k.in.table.Lock(&k.guard)
	k.since = k.in.sink.Now()
	k.until = k.since.Add(lasts)
	k.in.held = append(k.in.held, k)
	k.resume()
}

// resume lets the claim's read proceed, if it is still waiting.
func (k *claim) resume() {
	if r := k.read; k.in.requests.Has(&k.ticket) {
		k.read = nil
		k.in.requests.Remove(&k.ticket)
		r.task.Timer.End(k.in.sink.Now(), view.Waiting)
		k.in.proceed(r, k.ticket.ID)
	}
}

func (ks *claims) proceed(r *read, id RequestID) {
	// Any timestamp that was allocated after the read arrived is as good as a new one (rule F9).
	if r.at == 0 && ks.timestamps.served > r.claim.token {
		r.at = ks.sink.Observed()
	}
	if r.at != 0 {
		ks.reads.readAt(r, id, 0)
		return
	}
	ks.reads.requestTimestamp(r, id)
}

// takePending gives a read the pending versions of the keys that it has claimed, so that it need not
// wait for them (rule F17). While the claim is held, no write of those keys lacks its timestamp, and no
// other transaction holds a lock on them.
func (k *claim) takePending(r *read) {
	if k.ended || !k.guard.Locked() {
		return
	}
	room := pendingBytesMax
	r.keys = slices.DeleteFunc(slices.Clone(r.keys), func(key kv.Key) bool {
		p, ok := k.in.table.Newest(key)
		// Only a read of the engine checks whether a lifetime has ended.
		if !ok || !k.writes(key) || p.Timestamp > r.at || !p.Life.IsZero() || len(p.Value) > room {
			return false
		}
		room -= len(p.Value)
		if r.task.Pending == nil {
			r.task.Pending = map[string]mvcc.Version{}
		}
		r.task.Pending[string(key)] = mvcc.Version{
			Timestamp: p.Timestamp, Value: bytes.Clone(p.Value), Tombstone: p.Tombstone,
		}
		return true
	})
}

// awaited does nothing, because only younger requests wait for a claim.
func (k *claim) awaited(*intent) {}

func (k *claim) blocked() bool { return false }

func (k *claim) unblocked() {}

func (k *claim) yields() {}

// reject responds with err. It is not expected to run, because a claim has nothing to evaluate.
func (k *claim) reject(err *kv.Error) { k.in.requests.Answer(&k.ticket, nil, err) }

func (k *claim) rejectOnValue(f *failure) { k.reject(f.err) }

// end releases a claim and unblocks the requests behind it.
func (k *claim) end() {
	if k.ended {
		return
	}
	ks, age := k.in, k.guard.Age
	k.ended = true
	ks.bytes -= k.size()
	ks.byAge[age] = slices.DeleteFunc(ks.byAge[age], func(o *claim) bool { return o == k })
	if len(ks.byAge[age]) == 0 {
		delete(ks.byAge, age)
	}
	ks.releaseGuard(&k.guard)
	k.resume()
}

// release ends all claims of a transaction.
func (ks *claims) release(age kv.Age) {
	for len(ks.byAge[age]) > 0 {
		ks.byAge[age][0].end()
	}
}

// extend makes the claims that a transaction holds last for d from now. They stay in place, because
// their waiters would pass a new claim.
func (ks *claims) extend(age kv.Age, d time.Duration) {
	until := ks.sink.Now().Add(min(d, kv.ClaimTimeoutMax))
	for _, k := range ks.byAge[age] {
		if k.guard.Locked() {
			k.until = min(until, k.since.Add(kv.ClaimExtendedMax))
		}
	}
}

// releaseAll ends all claims, for a split. Their commits would wait for the split, which would wait
// for each claim to time out in turn.
func (ks *claims) releaseAll() {
	for _, t := range slices.Collect(ks.requests.All()) {
		if k, ok := t.Work.(*claim); ok {
			k.end()
		}
	}
	for _, k := range ks.held {
		k.end()
	}
}

// overtakenBy returns the error for a younger commit that has read and now writes a key that k will
// write, or nil. That commit would fail its validation after the wait, and hold other keys
// meanwhile.
func (k *claim) overtakenBy(x *intent) *kv.Error {
	id := x.owner.transaction()
	if id.IsZero() {
		return nil
	}
	for i := range x.req.Writes {
		if key := x.req.Writes[i].Key; x.reads(i) && k.writes(key) {
			err := limits.KeyError(kv.Conflict, key,
				"claimed by another transaction, which commit %v would overtake; claim the key or read it again, then commit with a new ID",
				id)
			err.Partition = k.in.id
			return err
		}
	}
	return nil
}

func (k *claim) writes(key kv.Key) bool {
	i, found := slices.BinarySearchFunc(k.guard.Latches, key, func(l txn.Latch, key kv.Key) int {
		if l.Wide { // spans follow the keys
			return 1
		}
		return bytes.Compare(l.Span.Start, key)
	})
	return found && k.guard.Latches[i].Mode == txn.Exclusive
}

// tick ends the claims that have timed out.
func (ks *claims) tick() {
	ks.held = slices.DeleteFunc(ks.held, func(k *claim) bool {
		if k.until <= ks.sink.Now() {
			k.end()
		}
		return k.ended
	})
}

func (k *claim) Canceled(_ *lead.Ticket) { k.end() }

func (k *claim) Expired(t *lead.Ticket) {
	k.end()
	k.in.sink.Reply(t.ID, nil, k.read.addTiming(k.in.waitedTooLong()))
}

func (k *claim) Deposed(_ *lead.Ticket, leader kv.NodeID, term kv.Term) *kv.Error {
	return k.in.partition.notLeader(leader, term)
}
