package revision

import (
	"slices"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
	"github.com/kvd-db/kvd/partition/command"
)

// Prepared is a small transaction whose memory was allocated, and whose rows were read, before it
// reached the event loop (rule R1a). It may be submitted only once.
type Prepared struct {
	transaction transaction
	gather      gather
	view        mvcc.Newest // the state from which the rows were read
	cached      bool        // the version cache had all rows
}

// preparedLookupsMax covers a conditional update of one key. The rows of such a transaction take at
// most three entries of the version cache.
const preparedLookupsMax = len(gather{}.small.lookups)

// Prepare does the work on a request that needs none of the leader's state. It may run on any
// goroutine. It returns nil unless the request is a small transaction that may write.
func Prepare(q *kv.Revised, view mvcc.Newest) *Prepared {
	t := q.Transaction
	if t == nil || len(t.Compares)+countLookups(t.Then)+countLookups(t.Else) > preparedLookupsMax || !writes(t) {
		return nil
	}
	p := &Prepared{}
	p.transaction.init(q)
	p.gather.init(t)
	p.read(view)
	return p
}

func (p *Prepared) read(view mvcc.Newest) {
	r, ok := p.gather.ExecuteAtHand(nil, view)
	p.view, p.cached = view, ok && r.Err == nil // the usual read-ahead reports an error to the node
}

// Refresh reads the rows again if the engine has changed, because the leader may have dropped the
// applied changes from its history. The event loop must call it just before RequestPrepared.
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
}
