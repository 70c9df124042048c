package sim

import (
	"fmt"
	"slices"

	"github.com/kvd-db/kvd/internal/sim/check"
	"github.com/kvd-db/kvd/kv"
)

// begin records the start of an operation in the history.
func (w *World) begin(c *client, k check.Kind) *check.Op {
	op := &check.Op{Client: c.id, Kind: k, Call: w.now, Return: check.Never, Present: c.expiry.Present}
	w.hist.ops.Ops = append(w.hist.ops.Ops, op)
	return op
}

// end records the result of an operation.
func (w *World) end(op *check.Op, done bool, err *kv.Error) {
	kind := uint64(0)
	if err != nil {
		kind = uint64(err.Kind)
	}
	w.trace.note(30, uint64(op.Client), uint64(op.Timestamp), kind)
	if !done {
		w.hist.count(op, err)
		return
	}
	op.Result = check.Done
	op.Return = w.now
	w.hist.count(op, nil)
	if w.trace.lines {
		w.trace.line("done %s", op)
	}
	w.progress(op)
}

// refused records a commit that returned an error. The session guarantees that it had no effect,
// unless the error is Ambiguous. The actual value that a failed expectation returns is recorded as
// a read.
func (w *World) refused(op *check.Op, err *kv.Error) {
	w.end(op, false, err)
	if err.Kind == kv.Ambiguous {
		return
	}
	op.Result = check.Refused
	op.Return = w.now
	w.noteFailure(op, err)
	if err.Kind != kv.Expectation {
		return
	}
	saw := w.revealed(op, err)
	if !op.Change.FailsOn(saw) {
		w.violate("expectations fail", saw.Key, "%s was rejected because of %s, which meets its conditions", op, saw)
	}
}

// checkFailed is like refused for a commit whose only conditions are checks of its reads.
func (w *World) checkFailed(op *check.Op, err *kv.Error) {
	w.end(op, false, err)
	op.Result = check.Refused
	op.Return = w.now
	saw := w.revealed(op, err)
	if !slices.ContainsFunc(op.Reads, func(r check.Seen) bool { return r.Key == saw.Key && r != saw }) {
		w.violate("expectations fail", saw.Key, "%s was rejected because of %s, which meets its checks", op, saw)
	}
}

// revealed records the value that a failed condition has returned as a read.
func (w *World) revealed(op *check.Op, err *kv.Error) check.Seen {
	saw := check.Seen{Key: string(err.Key)}
	if err.Actual != nil {
		saw = check.Seen{
			Key: string(err.Key), Value: string(err.Actual.Value), Version: err.Actual.Version, Found: true,
		}
	}
	w.hist.ops.Ops = append(w.hist.ops.Ops, &check.Op{
		Client: op.Client, Kind: check.Read, Result: check.Done, Call: op.Call,
		Return: w.now, Strong: true, Reads: []check.Seen{saw},
	})
	return saw
}

// history records the clients' operations and the reported outcome of every commit.
type history struct {
	ops      check.History
	lists    []*check.Transaction // transactions of the list workloads
	turns    map[string]int       // retired keys per slot; see World.turn
	feeds    []*check.Feed
	outcomes map[kv.TxID]outcome
	counts   map[string]int
	reached  reached
	values   uint64 // counter that makes values unique
	expiring check.Expiring
	expiries map[kv.Timestamp]bool // those that are in ops
	ttlMax   ns                    // the longest TTL that must end during the run
	ledger   *check.Ledger         // set by judge

	staleReads []check.StaleRead
}

// outcome is the final result that was reported for a commit.
type outcome struct {
	committed bool
	at        kv.Timestamp
}

func newHistory() *history {
	return &history{
		turns: map[string]int{}, outcomes: map[kv.TxID]outcome{}, counts: map[string]int{}, reached: reached{},
		expiring: check.Expiring{Indexed: map[string]*check.Lifetime{}, Alive: map[kv.LeaseID]kv.Timestamp{}},
		expiries: map[kv.Timestamp]bool{},
	}
}

var opNames = [...]string{check.Read: "read", check.Scan: "scan", check.Commit: "commit"}

func (j *history) count(op *check.Op, err *kv.Error) {
	name := opNames[op.Kind]
	if err != nil {
		name += " " + err.Kind.String()
	}
	j.counts[name]++
}

// heardOf checks that all responses to a commit agree, including responses to abandoned attempts, and
// that none lacks a sum.
func (w *World) heardOf(m *kv.Commit, a answer) {
	switch {
	case m.Adopts(): // it is idempotent, and has no outcome
	case a.response != nil:
		w.final(m.ID, outcome{true, a.response.Timestamp})
		if sums := a.response.Sums; len(m.Parts) == 0 && len(sums) != countAdditions(m.Writes) {
			w.violate("sums", "", "commit %.8s has %d additions in one partition, and was told the sums %v", m.ID, countAdditions(m.Writes), sums)
		}
	case a.lost || a.err == nil:
	case a.err.Kind == kv.Aborted, a.err.Kind == kv.Conflict, a.err.Kind == kv.Expectation,
		a.err.Kind == kv.StaleTerm && a.err.Term > m.Term && m.Term != 0:
		w.final(m.ID, outcome{})
	}
}

func countAdditions(writes []kv.Write) (n int) {
	for i := range writes {
		if writes[i].Kind == kv.WriteAdd {
			n++
		}
	}
	return n
}

func (w *World) outcomeTold(id kv.TxID, r *kv.Response, err *kv.Error) {
	switch {
	case err == nil && r.Outcome == kv.OutcomeCommitted:
		w.final(id, outcome{true, r.Timestamp})
	case err == nil && r.Outcome == kv.OutcomeAborted, err != nil && err.Kind == kv.Aborted:
		w.final(id, outcome{})
	}
}

// final records a definite outcome of a commit, and checks that it equals any earlier one.
func (w *World) final(id kv.TxID, f outcome) {
	old, ok := w.hist.outcomes[id]
	if !ok {
		w.hist.outcomes[id] = f
		return
	}
	if old != f {
		w.violate("one outcome", "", "commit %.8s was reported both as %s and as %s", id, old, f)
	}
}

func (f outcome) String() string {
	if !f.committed {
		return "aborted"
	}
	return fmt.Sprintf("committed at %d", uint64(f.at))
}
