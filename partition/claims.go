package partition

import (
	"slices"
	"time"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/partition/lead"
	"github.com/kvd-db/kvd/partition/limits"
	"github.com/kvd-db/kvd/partition/view"
	"github.com/kvd-db/kvd/txn"
)

// claims tracks the granted claims (reservations of keys by transactions that will write them),
// oldest first. A claim remains in the queue until its timeout, even if it ends earlier.
type claims struct {
	*services
	reads *reads
	begun txn.FIFO[*claim]
}

// claim reserves keys for a transaction that announces, when it reads them, that it will write
// them. Other writers are held off until its commit arrives, so that the transaction does not lose
// the same conflict repeatedly. Transactions that claim the same key receive it in turn, and each
// reads the version that its predecessor wrote.
//
// A claim is not a lock in the sense of the transaction rules, and correctness does not depend on
// it. It exists only in this leader's memory, and commits are validated as if there were no claims.
// A claim is dropped after claimTimeout, which also breaks deadlocks between claims.
type claim struct {
	in *claims
	intent
	age    kv.Age
	read   *read      // read that waits for the keys
	at     kv.Instant // time at which the read was allowed to proceed
	phase  claimPhase
	ticket lead.Ticket
}

type claimPhase uint8

const (
	claimWaits claimPhase = iota
	claimEarly            // read started; a committed transaction still locks the keys
	claimHeld
	claimOver
)

// claimTimeout is how long keys stay claimed if the transaction's commit does not arrive. Claims
// expire on ticks, so one can last up to a tick longer.
const claimTimeout = 100 * time.Millisecond

// add makes a read wait until its transaction has claimed the keys. The read requests its timestamp
// only after that.
func (ks *claims) add(r *read, id RequestID, age kv.Age) {
	k := &claim{in: ks, age: age, read: r}
	writes := make([]kv.Write, len(r.keys))
	for i, key := range r.keys {
		writes[i] = kv.Write{Kind: kv.WritePut, Key: key}
	}
	k.intent = intent{owner: k, req: &kv.Commit{Writes: writes}, locks: true}
	if err := k.declare(ks.opts.EncodeAheadBytes); err != nil {
		ks.sink.Reply(id, nil, err)
		return
	}
	if ks.begun.Len() >= ks.opts.RequestsMax || !ks.table.Acquire(&k.guard) {
		ks.claimed(r, id) // too many claims or waiters: read without a claim
		return
	}
	ks.requests.Add(&k.ticket, id, k)
}

func (k *claim) wanted() bool { return k.phase == claimWaits || k.phase == claimEarly }

// transaction returns a zero age, so a waiting claim queries a lock holder's outcome but never
// wounds (aborts) the holder.
func (k *claim) transaction() (kv.TxID, kv.Age) { return kv.TxID{}, kv.Age{} }

func (k *claim) headerBytes() (int, bool) { return 0, false }

// ready is called once the claim holds its latches. It locks the keys and starts the read, unless
// beginEarly has already started it.
func (k *claim) ready() {
	k.in.table.Lock(&k.guard)
	was := k.phase
	k.phase = claimHeld
	if was == claimWaits {
		k.in.begin(k)
	}
}

// begin resumes the claim's read and starts the claim's timeout.
func (ks *claims) begin(k *claim) {
	k.at = ks.sink.Now()
	ks.begun.Push(k)
	ks.requests.Remove(&k.ticket)
	r := k.read
	k.read = nil
	r.task.Timer.End(ks.sink.Now(), view.Waiting)
	ks.claimed(r, k.ticket.ID)
}

// beginEarly starts the read of the first claim that waits for a transaction's locks, once that
// transaction is known to be committed. The read takes its values from the locks (rule D8a), so it
// need not wait until they are resolved.
func (ks *claims) beginEarly(locked *txn.Guard) {
	var first *claim
	ks.table.Waiters(locked, func(g *txn.Guard) bool {
		k, ok := g.Owner.(*intent).owner.(*claim)
		if ok && k.phase == claimWaits && k.blockedOnlyBy(locked) {
			first = k
		}
		return false
	})
	if first != nil {
		first.phase = claimEarly
		ks.begin(first)
	}
}

// blockedOnlyBy reports whether no guard other than locked holds an exclusive lock on a key of the
// claim.
func (k *claim) blockedOnlyBy(locked *txn.Guard) bool {
	return !slices.ContainsFunc(k.guard.Latches, func(x txn.Latch) bool {
		g := k.in.table.LockOn(x.Span.Start)
		return g != nil && g != locked
	})
}

// claimed resumes a read that waited for a claim.
func (ks *claims) claimed(r *read, id RequestID) {
	if r.at != 0 {
		ks.reads.readAt(r, id, 0)
		return
	}
	ks.reads.requestTimestamp(r, id)
}

// awaited does nothing when another request waits for the claimed keys, because resolveConflict
// handles that case.
func (k *claim) awaited(*intent) {}

// refuse responds with err. It is not expected to run, because a claim has nothing to evaluate.
func (k *claim) refuse(err *kv.Error) { k.in.requests.Answer(&k.ticket, nil, err) }

func (k *claim) refuseOnValue(_ kv.Key, err *kv.Error) { k.in.requests.Answer(&k.ticket, nil, err) }

// end releases a claim and unblocks the requests behind it.
func (ks *claims) end(k *claim) {
	was := k.phase
	k.phase = claimOver
	switch was {
	case claimWaits, claimEarly:
		ks.table.Drop(&k.guard)
	case claimHeld:
		ks.table.Unlock(&k.guard)
	}
}

// resolveConflict handles an intent x that holds its latches and is blocked by claim k. It reports
// whether x can proceed.
//
//   - If k belongs to x's own transaction, or x only reads the claimed keys, k ends and x proceeds.
//   - If x has read and now writes a claimed key, it would overtake the claiming transaction. It is
//     rejected and must claim the key itself.
//   - Other claims, and writes of keys that were not read, wait for k.
//
// As a result, no transaction waits for a claim while it holds locks unnecessarily.
func (ks *claims) resolveConflict(k *claim, x *intent) (proceeds bool) {
	_, age := x.owner.transaction()
	other, claims := x.owner.(*claim)
	if claims {
		age = other.age
	}
	if age == k.age && !age.IsZero() {
		ks.end(k)
		return true
	}
	if claims {
		ks.table.Wait(&x.guard, &k.guard)
		return false
	}
	key := ks.claimedKeyWrittenBy(k, x)
	switch {
	case key == nil:
		ks.end(k)
		return true
	case x.reads(key):
		id, _ := x.owner.transaction()
		err := limits.KeyError(kv.Conflict, key, "claimed by another transaction, which commit %v would overtake; claim the key or read it again, then commit with a new ID", id)
		err.Partition = ks.id
		x.owner.refuse(err)
	default:
		ks.table.Wait(&x.guard, &k.guard)
	}
	return false
}

// claimedKeyWrittenBy returns a key of claim k that x writes, or nil.
func (ks *claims) claimedKeyWrittenBy(k *claim, x *intent) kv.Key {
	for i := range x.guard.Latches {
		w := &x.guard.Latches[i]
		if w.Mode != txn.Shared && ks.table.LockOn(w.Span.Start) == &k.guard {
			return w.Span.Start
		}
	}
	return nil
}

// tick ends the claims that have timed out.
func (ks *claims) tick() {
	late := ks.sink.Now().Add(-claimTimeout)
	for ks.begun.Len() > 0 && (*ks.begun.At(0)).at <= late {
		k, _ := ks.begun.Pop()
		ks.end(k)
	}
}

func (k *claim) Canceled(_ *lead.Ticket) { k.in.end(k) }

func (k *claim) Expired(t *lead.Ticket) {
	k.in.end(k)
	err := k.in.waitedTooLong()
	if k.read != nil {
		err = k.read.addTiming(err)
	}
	k.in.sink.Reply(t.ID, nil, err)
}

func (k *claim) Deposed(_ *lead.Ticket, leader kv.NodeID, term kv.Term) *kv.Error {
	return k.in.partition.notLeader(leader, term)
}
