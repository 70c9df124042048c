package partition

import (
	"slices"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
	"github.com/kvd-db/kvd/txn"
)

// coordinator commits the multi-partition transactions whose anchor is this partition.
type coordinator struct {
	*services
	commits  *commits
	outcomes *outcomes
	remote   *remoteRequests
	resolver *resolver
	// undecided holds the commit timestamps of transactions that this or an earlier leader has
	// staged and that are not decided yet. No result depends on its iteration order.
	undecided map[kv.TxID]kv.Timestamp

	validations []*validation // those that have ended stay until the next tick
	lockUntil   kv.Instant    // no validation begins before this time
}

func (co *coordinator) begin(c *commit) *distributedCommit {
	q := c.req
	o := &distributedCommit{
		c:  c,
		in: co,
		attempt: kv.Attempt{
			ID:        q.ID,
			Term:      q.Term,
			AsOf:      q.AsOf,
			Age:       c.guard.Age,
			Partition: co.id,
			Anchor:    q.Writes[0].Key,
		},
		participants: make([]mvcc.Participant, len(q.Parts)),
		acks:         txn.NewAckSet(len(q.Parts)),
	}
	if co.inParallel(q) {
		o.staging = &staging{acks: txn.NewAckSet(len(q.Parts))}
	}
	for i := range q.Parts {
		o.participants[i] = mvcc.Participant{Partition: q.Parts[i].Partition, Span: extent(&q.Parts[i])}
	}
	return o
}

// inParallel reports whether q should use parallel commit. The choice is made once per commit and
// included in every Prepare, so later code must consult the transaction instead of calling
// inParallel again. Parallel commit saves a round of consensus when all leaders are on this node,
// where messages are free. Between nodes it needs as many message exchanges as two-phase commit
// (docs/design/transactions.md#commit-paths).
func (co *coordinator) inParallel(q *kv.Commit) bool {
	elsewhere := func(p kv.Part) bool { return !co.sink.Leads(p.Partition) }
	return co.opts.Commit == Parallel || co.opts.Commit == Auto && !slices.ContainsFunc(q.Parts, elsewhere)
}

func (co *coordinator) prepareAt(c *commit, i int) {
	p := &c.req.Parts[i]
	co.remote.send(&kv.Request{
		Partition: p.Partition, Generation: p.Generation, Trace: c.timer != nil,
		Prepare: &kv.Prepare{
			Attempt: distributedOf(c).attempt, InMemory: distributedOf(c).staging != nil,
			Start: c.req.Start, Reads: p.Reads, Spans: p.Spans, Writes: p.Writes,
		},
	}, distributedOf(c), i)
}

// lockOwnPart converts the latches of the anchor's own part into locks, so that an older
// transaction can wound (abort) the commit (rules F2, H2). It requests the timestamp if all
// participants have already acknowledged.
func (co *coordinator) lockOwnPart(c *commit) {
	co.table.Lock(&c.guard)
	distributedOf(c).locked = true
	if distributedOf(c).acks.All() {
		co.commits.requestTimestamp(c)
	}
}

// prepared is called when all participants have acknowledged. It requests the timestamp if the
// anchor's own part is locked too (rule H5).
func (co *coordinator) prepared(c *commit) {
	if distributedOf(c).locked {
		co.commits.requestTimestamp(c)
	}
}

// abortParticipants notifies the participants that a commit was aborted. The notification may be
// lost. A participant then learns the outcome when it queries the anchor about the locks (rules H6,
// H9).
func (co *coordinator) abortParticipants(c *commit) {
	for i := range c.req.Parts {
		co.remote.send(&kv.Request{Partition: c.req.Parts[i].Partition, Resolve: &kv.Resolve{ID: c.req.ID}}, nil, i)
	}
}
