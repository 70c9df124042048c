package revision

import (
	"slices"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
	"github.com/kvd-db/kvd/partition/command"
)

// Prepared is a small transaction whose memory was allocated, and whose rows were read, before it
// reached the event loop (rule R1a). A write of one key is also evaluated, so that the loop only has
// to check for a newer change of that key, and to assign the revision. It may be submitted only once.
type Prepared struct {
	transaction transaction
	gather      gather
	validIn     kv.KeyspaceID // the keyspace for which the request has passed check
	view        mvcc.Newest   // the state from which the rows were read
	cached      bool          // the version cache had all rows
}

// preparedLookupsMax covers a conditional update of one key. The rows of such a transaction take at
// most three entries of the version cache.
const preparedLookupsMax = len(gather{}.small.lookups)

// Prepare does the work on a request that needs none of the leader's state. It may run on any
// goroutine. It returns nil unless the request is a small transaction that may write.
func Prepare(q *kv.RevisionedRequest, view mvcc.Newest) *Prepared {
	t := q.Transaction
	if t == nil || len(t.Compares)+countLookups(t.Then)+countLookups(t.Else) > preparedLookupsMax || !writes(t) {
		return nil
	}
	p := &Prepared{}
	p.transaction.init(q)
	p.gather.init(t)
	p.validIn = p.gather.lookups[0].Key.Keyspace()
	if check(q, kv.Keyspace{ID: p.validIn}.Span()) != nil {
		return nil
	}
	p.read(view)
	return p
}

func (p *Prepared) read(view mvcc.Newest) {
	r, ok := p.gather.ExecuteCached(nil, view)
	p.view = view
	p.cached = ok && r.Err == nil // the usual read-ahead reports an error to the node
	evaluated := false
	if p.cached {
		evaluated = p.evaluate()
	}
	p.gather.evaluated = evaluated
}

// noHistory has no changes, and is never modified.
var noHistory = &history{}

// evaluate computes the transaction's change, except for its revision. It returns false if the result
// may depend on more than the newest version of the changed key.
func (p *Prepared) evaluate() bool {
	for i, w := range p.gather.lookups {
		if p.gather.first(i) != 0 || w.at != 0 {
			return false
		}
	}
	x := &p.transaction
	if slices.ContainsFunc(x.t.Then, usesLease) || slices.ContainsFunc(x.t.Else, usesLease) {
		return false
	}
	done, err := x.evaluate(&evaluation{gathered: &p.gather, history: noHistory})
	x.entry.room.reply.answer.Succeeded = done.Succeeded
	// number fills in only ModRevision. A put that creates its key would also need the revision as
	// its CreateRevision, so it is evaluated on the event loop.
	return err == nil && len(done.Results) == 1 && len(x.entry.changes) == 1 && x.entry.changes[0].previous.value != nil
}

// usesLease reports whether an operation may name a lease, which only the leader can validate.
func usesLease(o kv.Operation) bool { return o.Transaction != nil || o.Put != nil && o.Put.Lease != 0 }

// number completes the result of Prepared.evaluate with a revision.
func (x *transaction) number(r kv.Revision) kv.TransactionResult {
	c, reply := &x.entry.changes[0], x.entry.room.reply
	c.ModRevision = r
	x.entry.oldest = r - 1
	return kv.TransactionResult{Succeeded: reply.answer.Succeeded, Results: reply.results[:]}
}

// Refresh reads the rows again if the engine has changed, because the leader may have dropped the
// applied changes from its history. The event loop must call it just before Request.
func (p *Prepared) Refresh(current mvcc.Newest) {
	if p.cached && p.view != current {
		p.read(current)
	}
}

// complete reports whether the rows can replace a read-ahead. whole is as for newGather.
func (p *Prepared) complete(whole bool) bool {
	return p.cached && !(whole && slices.ContainsFunc(p.gather.lookups, func(w lookup) bool { return w.cut }))
}

// entryRoom is the memory for an entry that changes one key. An entry with more allocates the rest.
type entryRoom struct {
	changes  [1]change
	versions [1]command.Version
	rows     [1]command.Row
	head     [headBytesMax]byte
	receipt  [48]byte
	reply    *responseRoom // allocated in advance only for a transaction
}

// responseRoom is the memory for the response to a transaction with one result. It is allocated
// separately, so that an unsent response does not keep its request in memory.
type responseRoom struct {
	response kv.Response
	answer   kv.RevisedAnswer
	results  [1]kv.Result
	timing   kv.Timing
	decided  kv.Instant // when the entry was proposed, for the timing
}
