package partition

import (
	"slices"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
	"github.com/kvd-db/kvd/txn"
)

// coordinator commits the transactions over several partitions that have their anchor here.
type coordinator struct {
	*services
	commits   *commits
	outcomes  *outcomes
	remote    *remoteRequests
	resolver  *resolver
	undecided map[kv.TxID]kv.Timestamp // staged, of this leader or an earlier one: c; the least is looked for only
}

func (co *coordinator) begin(c *commit) *distributedCommit {
	q := c.req
	o := &distributedCommit{
		c: c, in: co,
		attempt:      kv.Attempt{ID: q.ID, Term: q.Term, AsOf: q.AsOf, Age: q.Age, Partition: co.id, Anchor: q.Writes[0].Key},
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

// inParallel chooses the protocol of a commit, once: its participants are told with each Prepare, and whoever asks later
// asks the transaction. Parallel commit saves a round of consensus where the messages cost nothing; between nodes it would be
// as many messages as in two phases (docs/adr/0017).
func (co *coordinator) inParallel(q *kv.Commit) bool {
	elsewhere := func(p kv.Part) bool { return !co.sink.Leads(p.Partition) }
	return co.opts.Commit == Parallel || co.opts.Commit == Auto && !slices.ContainsFunc(q.Parts, elsewhere)
}

func (co *coordinator) prepareAt(c *commit, i int) {
	p := &c.req.Parts[i]
	co.remote.ask(&kv.Request{
		Partition: p.Partition, Generation: p.Generation, Trace: c.timer != nil,
		Prepare: &kv.Prepare{
			Attempt: distributedOf(c).attempt, InMemory: distributedOf(c).staging != nil,
			Start: c.req.Start, Reads: p.Reads, Spans: p.Spans, Writes: p.Writes,
		},
	}, distributedOf(c), i)
}

// locked holds the own part in locks, which can be wounded (rules F2, H2).
func (co *coordinator) locked(c *commit) {
	co.table.Lock(&c.guard)
	distributedOf(c).locked = true
	if distributedOf(c).acks.All() {
		co.commits.ask(c)
	}
}

// prepared goes on once all participants have acknowledged (rule H5).
func (co *coordinator) prepared(c *commit) {
	if distributedOf(c).locked {
		co.commits.ask(c)
	}
}

// abandon tells the participants of an aborted commit; that may be lost, and they then find out
// when somebody meets the locks (rules H6, H9).
func (co *coordinator) abortParticipants(c *commit) {
	for i := range c.req.Parts {
		co.remote.ask(&kv.Request{Partition: c.req.Parts[i].Partition, Resolve: &kv.Resolve{ID: c.req.ID}}, nil, i)
	}
}
