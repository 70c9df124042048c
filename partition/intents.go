package partition

import (
	"bytes"
	"math"
	"slices"
	"strconv"

	"github.com/kvd-db/kvd/internal/failureorder"
	"github.com/kvd-db/kvd/internal/spans"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/partition/command"
	"github.com/kvd-db/kvd/partition/limits"
	"github.com/kvd-db/kvd/partition/view"
	"github.com/kvd-db/kvd/txn"
)

// intents validates and evaluates latched intents, for both single-partition and multi-partition
// transactions.
type intents struct {
	*services
	claims  *claims
	sweeper *sweeper
}

// granted evaluates an intent that has received all its latches, unless it must wait for another
// transaction.
func (in *intents) granted(x *intent) {
	if !x.owner.active() {
		in.table.Drop(&x.guard)
		return
	}
	// The latches take the place of the transaction's claims.
	//
	// They end only now, so that no waiter can take the keys in between. A claim, which has no ID,
	// must not end the other claims of its transaction. Neither must a commit without latches,
	// whose keys have moved to a Prepare (see prepareOwnPart).
	if len(in.claims.byAge) > 0 && len(x.guard.Latches) > 0 && !x.owner.transaction().IsZero() {
		in.claims.release(x.guard.Age)
	}
	if !in.passes(x) {
		return
	}
	if in.meetsAppend(x) {
		x.owner.reject(in.aborted(x.owner.transaction()))
		return
	}
	x.owner.unblocked()
	x.timer.End(in.sink.Now(), view.Waiting)
	if x.declared.blind {
		in.finishEvaluation(x)
		return
	}
	in.evaluate(x)
}

// passes reports whether neither an older waiter nor a lock conflicts with a latched intent.
// Otherwise the intent has released its latches, normally to wait (rules C2, F1, F7, F9).
func (in *intents) passes(x *intent) bool {
	for {
		g := in.table.OlderWaiter(&x.guard)
		if g == nil {
			g = in.table.Blocker(&x.guard)
		}
		if g == nil {
			return true
		}
		other := g.Owner.(*intent).owner
		if k, ok := other.(*claim); ok {
			// A claim also yields to its own age, which is that of every copy of its commit.
			if !g.Age.OlderThan(x.guard.Age) {
				k.end()
				continue
			}
			if err := k.overtakenBy(x); err != nil {
				x.owner.reject(err)
				return false
			}
		}
		if !x.owner.blocked() {
			in.table.Wait(&x.guard, g)
			// An older waiter that only has reservations needs no query or wound. It wakes x when
			// it proceeds or gives up.
			if g.Locked() {
				other.awaited(x)
			}
		}
		return false
	}
}

// evaluator receives the result of a view.Task that the leader started for its own use, as opposed
// to one whose result the node sends to a client.
type evaluator interface {
	evaluated(t *view.Task, r *view.Result)
}

// evaluate validates the reads (rule C3) and computes the written values, while all latches are
// held. Pending versions count as versions (rule C5b), so the current value of a written key is
// read from the engine only if the key has no pending version.
func (in *intents) evaluate(x *intent) {
	scanned := spans.Merge(x.req.Spans) // so that overlapping spans visit each key once
	if key := in.pendingConflict(x, scanned); key != nil {
		x.owner.reject(in.conflict(x, key, in.pendingWriter(key)))
		return
	}
	if x.evaluation.due == nil {
		x.clock = nil
	}
	x.clock = in.clockSince(x.clock)
	x.evaluation.failure = nil
	x.evaluation.due = nil
	x.evaluation.doubted = false
	x.in = in
	x.beginEvaluation()
	ev := &view.Evaluation{Start: x.req.Start, Keys: x.req.Reads, Spans: scanned}
	for i := range x.req.Writes {
		w := &x.req.Writes[i]
		if isBlindWrite(w) {
			continue
		}
		p, ok := in.table.Newest(w.Key)
		if !ok {
			ev.Newest = append(ev.Newest, w.Key)
			continue
		}
		v := pendingVersion(p)
		x.evaluateWrite(i, &v)
	}
	in.evaluateChecks(x, ev)
	if len(ev.Newest) == 0 && len(ev.Keys) == 0 && len(ev.Spans) == 0 {
		in.conclude(x)
		return
	}
	x.task = &view.Task{Partition: in.id, Term: in.term, Evaluation: ev, Clock: x.clock, Owner: x, Timer: x.timer}
	if len(ev.Spans) > 0 {
		in.sweeper.noteLag(x.task, ev.Start)
	}
	in.sink.Read(x.task)
}

// evaluated continues with the result of the intent's evaluation or pre-encoding task.
func (x *intent) evaluated(t *view.Task, r *view.Result) {
	if x.task != t {
		return // the intent has already ended
	}
	x.task = nil
	x.timer.Read(x.in.sink.Now(), r)
	switch {
	case r.Err != nil:
		x.owner.reject(r.Err)
		return
	case t.Ahead != nil:
		x.encoded = r.Encoded
		x.headerRoom = t.Ahead.Room
		x.owner.ready()
		return
	case r.Conflict != nil:
		x.owner.reject(x.in.conflict(x, r.Conflict, r.Writer))
		return
	// The proposed GC threshold is at least that of the engine snapshot that was just read.
	case x.req.Start != 0 && len(x.req.Reads)+len(x.req.Spans) > 0 && x.req.Start < x.in.retained.gcProposed:
		x.owner.reject(limits.TooOld(x.in.id, x.req.Start, x.in.retained.gcProposed))
		return
	}
	// Evaluation.Newest lists, in the order of the writes, the keys that evaluate could not take
	// from a pending version, and then those of the checks. r.Versions is parallel to it.
	versions, next := x.evaluateUnread(r.Versions), 0
	for i := range x.req.Writes {
		w := &x.req.Writes[i]
		if next == len(versions) || !bytes.Equal(t.Evaluation.Newest[next], w.Key) {
			continue
		}
		x.evaluateWrite(i, &versions[next])
		next++
	}
	// The expiry of a key that was read makes the transaction conflict (rule T27).
	for _, k := range r.Overdue {
		if _, replaced := x.in.table.Newest(k); !replaced {
			x.evaluation.due = append(x.evaluation.due, k)
		}
	}
	x.in.conclude(x)
}

// evaluateWrite resolves write i, and records its failure unless another takes precedence.
func (x *intent) evaluateWrite(i int, v *view.FoundVersion) {
	if x.evaluation.provisional {
		x.evaluation.bases[i] = *v
	}
	x.noteExpiry(x.req.Writes[i].Key, v)
	if err := x.resolve(i, v); err != nil {
		x.noteFailure(failureorder.Of(&x.req.Writes[i], err), err)
	}
}

// noteExpiry records whether the version that the intent depends on is due or in doubt.
func (x *intent) noteExpiry(key kv.Key, v *view.FoundVersion) {
	if x.clock.Due(v.Life) {
		x.evaluation.due = append(x.evaluation.due, key)
	}
	x.evaluation.doubted = x.evaluation.doubted || x.clock.Doubts(v.Life, txn.Strong)
}

func (x *intent) noteFailure(rank failureorder.Rank, err *kv.Error) {
	if f := x.evaluation.failure; f == nil || rank.Precedes(f.rank) {
		x.evaluation.failure = &failure{rank, err}
	}
}

// conclude continues once the reads are validated and all writes are evaluated. Only then may a
// write's failure be reported, because a conflict or another failure may take precedence (rule C8).
func (in *intents) conclude(x *intent) {
	if f := x.evaluation.unmet; f != nil {
		x.noteFailure(f.rank, f.err)
	}
	switch e := &x.evaluation; {
	case e.doubted:
		x.owner.reject(x.clock.Doubt(in.id))
	case e.due != nil:
		in.sweeper.forceIntent(x)
	case e.failure != nil && !e.provisional:
		x.owner.rejectOnValue(e.failure)
	case !in.admitRenewal(x) || !in.admitBases(x):
		x.owner.reject(in.overloaded("bytes of unapplied commits", in.opts.CommitBytesMax))
	default:
		in.finishEvaluation(x)
	}
}

// admitRenewal counts the value that a renewal stores again, which was unknown when the intent was admitted.
// It reports whether that fits.
func (in *intents) admitRenewal(x *intent) bool {
	i := slices.IndexFunc(x.req.Writes, renews)
	if i < 0 {
		return true
	}
	more := len(x.evaluation.values[i].Bytes) - x.declared.renewed // it may have been evaluated before
	if !in.hasRoom(x, more) {
		return false
	}
	x.declared.renewed += more
	x.declared.bytes += more
	in.admittedBytes += more
	return true
}

// hasRoom reports whether an admitted intent may hold more bytes. One that runs alone always may.
func (in *intents) hasRoom(x *intent, more int) bool {
	return in.admittedBytes <= x.declared.bytes || in.admittedBytes+more <= in.opts.CommitBytesMax
}

// pendingConflict returns a key in the read set that has a pending version above the read
// timestamp, or nil.
func (in *intents) pendingConflict(x *intent, scanned []kv.Span) kv.Key {
	for _, m := range x.req.Reads {
		if p, ok := in.table.Newest(m.Key); ok && p.Timestamp > x.req.Start && !m.IsCheck() {
			return m.Key
		}
	}
	for _, s := range append(x.declared.readTails.Spans(), scanned...) {
		if k := in.table.NewerIn(s, x.req.Start); k != nil {
			return k
		}
	}
	return nil
}

// pendingWriter returns the transaction that wrote the newest pending version of key, or zero if
// there is none.
func (in *intents) pendingWriter(key kv.Key) (id kv.TxID) {
	if g := in.table.Writer(key); g != nil {
		id = g.Owner.(*intent).owner.transaction()
	}
	return id
}

// conflict returns the error for a key that was written after the transaction read it. by is the
// writer's ID, or zero if it is unknown.
func (in *intents) conflict(x *intent, key kv.Key, by kv.TxID) *kv.Error {
	return modified(in.id, key, x.req.Start, x.owner.transaction(), by)
}

func modified(p kv.PartitionID, key kv.Key, start kv.Timestamp, id, by kv.TxID) *kv.Error {
	e := limits.KeyError(kv.Conflict, key,
		"modified after %v, when commit %v read it; read it again and commit with a new ID", start, id)
	e.Partition = p
	e.ID = by
	return e
}

// resolve checks the condition of write i against v, the newest version of its key. For a derived write
// it also computes the value and the lifetime. Under an add lock, both depend on the other holders (rules F11, F12).
func (x *intent) resolve(i int, v *view.FoundVersion) *kv.Error {
	w := &x.req.Writes[i]
	x.evaluation.newest = max(x.evaluation.newest, v.Timestamp)
	if w.Derived() && x.evaluation.values == nil {
		x.evaluation.values = make([]command.Value, len(x.req.Writes))
	}
	if x.latchOf(i).Mode == txn.Add {
		if x.evaluation.bases == nil {
			x.evaluation.bases = make([]view.FoundVersion, len(x.req.Writes))
		}
		x.evaluation.bases[i] = *v
		x.evaluation.values[i] = command.Value{Bytes: command.AdditionOf(w).Encode(), AddLock: true}
		return nil
	}
	if err := unmet(w.Key, &w.Expect, v); err != nil {
		return err
	}
	if !w.Derived() {
		return nil
	}
	next := command.Value{Bytes: w.Value, Life: w.Life.After(v.Life)}
	if w.Life.Mode == kv.LifeRenew {
		next.Bytes = v.Value
	}
	if w.Kind == kv.WriteAdd {
		var err *kv.Error
		if next.Sum, err = add(w, v); err != nil {
			return err
		}
		next.Bytes = strconv.AppendInt(nil, next.Sum, 10)
	}
	x.evaluation.values[i] = next
	return nil
}

// integerOf returns the decimal integer in a version, or 0 if the key is absent.
func integerOf(v *view.FoundVersion) (n int64, ok bool) {
	if !v.Present() {
		return 0, true
	}
	n, err := strconv.ParseInt(string(v.Value), 10, 64)
	return n, err == nil
}

func add(w *kv.Write, v *view.FoundVersion) (int64, *kv.Error) {
	n, ok := integerOf(v)
	if !ok {
		return 0, limits.KeyError(kv.Invalid, w.Key,
			"cannot add to the value because it is not a 64-bit decimal integer")
	}
	if w.Delta > 0 && n > math.MaxInt64-w.Delta || w.Delta < 0 && n < math.MinInt64-w.Delta {
		return 0, limits.KeyError(kv.Invalid, w.Key, "the value is %d, and adding %d would overflow a 64-bit integer",
			n, w.Delta)
	}
	return n + w.Delta, nil
}
