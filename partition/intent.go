package partition

import (
	"bytes"
	"slices"

	"github.com/kvd-db/kvd/internal/failureorder"
	"github.com/kvd-db/kvd/internal/spans"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/partition/command"
	"github.com/kvd-db/kvd/partition/limits"
	"github.com/kvd-db/kvd/partition/view"
	"github.com/kvd-db/kvd/txn"
)

// intent is the part of a transaction that lies in this partition. It is latched, validated and
// evaluated as a unit.
type intent struct {
	in         *intents // set when the intent is evaluated or starts a view.Task
	owner      intentOwner
	req        *kv.Commit // only Start, Reads, Spans and Writes are used
	guard      txn.Guard
	declared   declared
	evaluation evaluation
	task       *view.Task  // in-flight evaluation or encoding task, or nil
	clock      *view.Clock // of the evaluation; kept for the next one only if that has forced expiries
	timer      *view.Timer // nil unless the request is timed
	locks      bool        // the keys stay locked after evaluation, until the outcome is known
	filled     bool        // the latches hold the written values
	encoded    []byte      // writes encoded in advance, starting at offset headerRoom; or nil
	headerRoom int
	latch      [1]txn.Latch // storage for a single latch, to save an allocation
}

// intentOwner is the commit, Prepare or claim that an intent belongs to, and receives the result of
// its evaluation. After active returns true, one of ready, reject and rejectOnValue is called,
// unless the intent's latches are dropped first.
type intentOwner interface {
	// active reports whether the intent should proceed. It returns false if the intent has already
	// ended, for example by an abort (rule I7).
	active() bool
	// ready is called when all latches are held, no lock conflicts, the reads are valid and the
	// writes are evaluated.
	ready()
	// reject is called when the intent fails.
	reject(err *kv.Error)
	// rejectOnValue is called when the intent fails because of a key's current value.
	rejectOnValue(f *failure)
	// transaction returns the transaction's ID, or zero for a claim.
	transaction() kv.TxID
	// blocked is called before the intent waits for another. It reports whether the owner has given
	// up its latches instead.
	blocked() bool
	// unblocked is called when nothing conflicts with the intent, before it is evaluated.
	unblocked()
	// yields is called before an evaluated intent gives up its latches in order to start over.
	yields()
	// headerBytes returns the maximum number of bytes that precede the writes in a log entry, or 0
	// if the owner writes nothing. It also reports whether the writes are logged as locks.
	headerBytes() (bytes int, locks bool)
	// awaited is called when another intent starts waiting for this one's locks (rule F1).
	awaited(waiter *intent)
}

// declared holds the data derived from an intent's request when its latches are built.
type declared struct {
	bytes   int             // total size of the written keys and values
	renewed int             // the part of bytes that is the stored value of a renewal, once it is evaluated
	blind   bool            // no reads, conditions or additions, so no evaluation
	writes  []declaredWrite // nil for a single write and latch
	// These are the tails from which a later append could create a key that the intent reads or writes.
	readTails, writeTails kv.Tails
	nextStamp             kv.Timestamp // the lowest stamp of the keys in writeTails
}

type declaredWrite struct {
	latch int32 // index of its latch
	read  bool  // the intent also reads the key, by itself or in a span
}

// evaluation holds the results of evaluating an intent's writes under its latches.
type evaluation struct {
	newest  kv.Timestamp        // newest version timestamp seen during evaluation
	values  []command.Value     // evaluated values; nil if the request's values apply
	bases   []view.FoundVersion // by write, its key's newest version; for txn.Add latches, or if provisional
	failure *failure            // of the writes that have failed, the first in precedence; or nil
	unmet   *failure            // the same for the checks, which are never provisional
	unread  []kv.ReadMark       // the checks that wait for the engine
	due     []kv.Key            // the keys whose newest versions must expire first
	doubted bool                // a write depends on a version that is in doubt (rule T15)
	// provisional is true if the writes must be evaluated again once the timestamp arrives (rule C5c).
	provisional bool
	kept        int // size of the values in bases, while they count as admitted bytes
}

// failure is the error of a write or a check that a stored value has caused.
type failure struct {
	rank failureorder.Rank
	err  *kv.Error
}

// spansLatchedMax limits the number of span latches of a commit. Beyond it, neighboring spans share
// a latch that also covers the gaps between them. Validation still uses the exact spans.
const spansLatchedMax = 16

func isBlindWrite(w *kv.Write) bool {
	return !w.Derived() && w.Expect.Kind == kv.ExpectNothing
}

// declare builds the intent's latches, one per key in key order: shared for reads, exclusive for keys
// that are read and written, and in writeMode for the others. The parameter ahead is the size in bytes
// from which writes are encoded outside the event loop.
func (x *intent) declare(ahead int) *kv.Error {
	x.guard.Owner = x
	x.declared.blind = len(x.req.Reads) == 0 && len(x.req.Spans) == 0
	for i := range x.req.Writes {
		w := &x.req.Writes[i]
		x.declared.blind = x.declared.blind && isBlindWrite(w)
		x.declared.bytes += len(w.Key) + len(w.Value)
	}
	mode := x.writeMode(ahead)
	if len(x.req.Writes) == 1 && len(x.req.Reads) == 0 && len(x.req.Spans) == 0 && x.declared.writeTails == nil {
		x.latch[0] = txn.Latch{Span: kv.Span{Start: x.req.Writes[0].Key}, Mode: mode}
		x.guard.Latches = x.latch[:]
		return nil
	}
	return x.declareMany(mode)
}

// keyUse is one read or write of a key in a commit.
type keyUse struct {
	key   kv.Key
	write int // index of the write, or -1 for a read
}

func (x *intent) declareMany(writeMode txn.Mode) *kv.Error {
	uses := make([]keyUse, 0, len(x.req.Writes)+len(x.req.Reads))
	for i := range x.req.Writes {
		uses = append(uses, keyUse{x.req.Writes[i].Key, i})
	}
	for _, r := range x.req.Reads {
		uses = append(uses, keyUse{r.Key, -1})
	}
	slices.SortFunc(uses, func(a, b keyUse) int {
		if c := bytes.Compare(a.key, b.key); c != 0 {
			return c
		}
		return b.write - a.write // sort writes before reads
	})
	scanned := spans.Merge(x.req.Spans)
	wide := spansToLatch(x.declared.withTails(scanned))
	latches := make([]txn.Latch, 0, len(uses)+len(wide))
	x.declared.writes = make([]declaredWrite, len(x.req.Writes))
	for i, u := range uses {
		// The writes of a key sort first, so a write that is not the key's first use is a second
		// write. A read is covered by the latch that the key already has.
		if i > 0 && bytes.Equal(u.key, uses[i-1].key) {
			if u.write >= 0 {
				return limits.KeyError(kv.Invalid, u.key, "written twice in one commit; keep only the last write")
			}
			if w := uses[i-1].write; w >= 0 {
				x.declared.writes[w].read = true
			}
			continue
		}
		mode := txn.Shared
		if u.write >= 0 {
			mode = writeMode
			x.declared.writes[u.write] = declaredWrite{int32(len(latches)), spans.Contain(scanned, u.key)}
		}
		latches = append(latches, txn.Latch{Span: kv.Span{Start: u.key}, Mode: mode})
	}
	for _, w := range x.declared.writes {
		if w.read {
			latches[w.latch].Mode = txn.Exclusive
		}
	}
	for _, s := range wide {
		latches = append(latches, txn.Latch{Span: s, Wide: true, Mode: txn.Shared})
	}
	x.guard.Latches = latches
	return nil
}

// spansToLatch returns at most spansLatchedMax spans that cover the merged spans.
func spansToLatch(merged []kv.Span) (wide []kv.Span) {
	if len(merged) <= spansLatchedMax {
		return merged
	}
	for some := range slices.Chunk(merged, (len(merged)+spansLatchedMax-1)/spansLatchedMax) {
		wide = append(wide, kv.Span{Start: some[0].Start, End: some[len(some)-1].End})
	}
	return wide
}

// latchOf returns the latch of the write with the given index.
func (x *intent) latchOf(write int) *txn.Latch {
	if x.declared.writes == nil {
		return &x.guard.Latches[0]
	}
	return &x.guard.Latches[x.declared.writes[write].latch]
}

// written returns the version that write i produces.
func (x *intent) written(i int) command.Version {
	return command.Written(x.req.Writes, x.evaluation.values, i)
}

// fillLatches stores the evaluated value of each write in its latch.
func (x *intent) fillLatches() {
	x.filled = true
	for i := range x.req.Writes {
		v := x.written(i)
		x.latchOf(i).Write = txn.Pending{Value: v.Value, Life: v.Life, Tombstone: v.Tombstone}
	}
}

// sums returns the evaluated sum of each WriteAdd.
func (x *intent) sums() (sums []int64) {
	for i := range x.req.Writes {
		if x.req.Writes[i].Kind == kv.WriteAdd {
			sums = append(sums, x.evaluation.values[i].Sum)
		}
	}
	return sums
}

// reads reports whether the intent's read set includes the key of the write with the given index.
func (x *intent) reads(write int) bool {
	return x.declared.writes != nil && x.declared.writes[write].read
}
