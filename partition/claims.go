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

// claims are the claims that began, oldest first, until they would end.
type claims struct {
	*services
	reads *reads
	begun txn.FIFO[*claim]
}

// claim is keys that a transaction is about to write, as it says when it reads them: until its commit
// comes nobody else writes them, so that it is not overtaken again and again. Transactions that claim a key get it
// one after the other, each with the version of the one before.
//
// It is no lock of the rules. It is in the memory of this leader only, a commit is validated as if there were no
// claims, and one that is as old as claimMax is dropped, which also ends those of two that wait for each other.
type claim struct {
	in *claims
	intent
	age    kv.Age
	read   *read      // that waits for the keys
	at     kv.Instant // since when they are held
	phase  claimPhase
	ticket lead.Ticket
}

type claimPhase uint8

const (
	claimWaits claimPhase = iota
	claimEarly            // the read goes on; the keys are still locked by one that is committed
	claimHeld
	claimOver
)

// claimMax is how long keys are kept for a transaction whose commit does not come. Ticks end claims, so it
// may be a tick more.
const claimTimeout = 100 * time.Millisecond

// add has a read wait until its transaction has the keys; then its timestamp is drawn.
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
		ks.claimed(r, id) // it does without
		return
	}
	ks.requests.Add(&k.ticket, id, k)
}

func (k *claim) wanted() bool { return k.phase == claimWaits || k.phase == claimEarly }

// transaction has no age: who claims asks what became of a holder, and wounds nobody.
func (k *claim) transaction() (kv.TxID, kv.Age) { return kv.TxID{}, kv.Age{} }

func (k *claim) headerBytes() (int, bool) { return 0, false }

// ready keeps the keys and reads them.
func (k *claim) ready() {
	k.in.table.Lock(&k.guard)
	was := k.phase
	k.phase = claimHeld
	if was == claimWaits {
		k.in.begin(k)
	}
}

// begin lets the read of a claim go on. From now on the claim is to end.
func (ks *claims) begin(k *claim) {
	k.at = ks.sink.Now()
	ks.begun.Push(k)
	ks.requests.Remove(&k.ticket)
	r := k.read
	k.read = nil
	r.task.Timer.End(ks.sink.Now(), view.Waiting)
	ks.claimed(r, k.ticket.ID)
}

// beginEarly lets the first claim that waits for a transaction's locks read, once the transaction is known to be
// committed: the read takes the values of the locks (rule D8a), and need not wait until they are versions.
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

// meetsOnly reports whether no key of a claim is locked by another than p.
func (k *claim) blockedOnlyBy(locked *txn.Guard) bool {
	return !slices.ContainsFunc(k.guard.Latches, func(x txn.Latch) bool {
		g := k.in.table.LockOn(x.Span.Start)
		return g != nil && g != locked
	})
}

// claimed goes on with a read that waited for a claim.
func (ks *claims) claimed(r *read, id RequestID) {
	if r.at != 0 {
		ks.reads.readAt(r, id, 0)
		return
	}
	ks.reads.requestTimestamp(r, id)
}

// awaited: who meets a claim has asked pass.
func (k *claim) awaited(*intent) {}

// Nothing is evaluated for a claim, so it is not refused.
func (k *claim) refuse(err *kv.Error) { k.in.requests.Answer(&k.ticket, nil, err) }

func (k *claim) refuseOnValue(_ kv.Key, err *kv.Error) { k.in.requests.Answer(&k.ticket, nil, err) }

// end ends a claim; those behind it go on.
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

// pass is what an intent does about a claim in its way; it has the latches. It goes on if the claim is its own
// transaction's, which has served its purpose then, or if it only reads what is claimed. If it read what it
// writes, then before whoever claims it, and is refused: it has to claim the key itself. Other claims, and
// writes of what was not read, wait. So no transaction waits for a claim while it holds locks that it needs not have.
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
		err := limits.KeyError(kv.Conflict, key, "claimed by a transaction that commit %v would overtake: claim it, or read again, and commit under a new id", id)
		err.Partition = ks.id
		x.owner.refuse(err)
	default:
		ks.table.Wait(&x.guard, &k.guard)
	}
	return false
}

// claimedOf is a key of a claim that x writes; nil if there is none.
func (ks *claims) claimedKeyWrittenBy(k *claim, x *intent) kv.Key {
	for i := range x.guard.Latches {
		w := &x.guard.Latches[i]
		if w.Mode != txn.Shared && ks.table.LockOn(w.Span.Start) == &k.guard {
			return w.Span.Start
		}
	}
	return nil
}

// tick ends the claims that are too old.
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
