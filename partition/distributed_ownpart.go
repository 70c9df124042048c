package partition

import (
	"slices"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
	"github.com/kvd-db/kvd/txn"
)

// A coordinator cannot log a sum with its record while other transactions hold add locks on the
// key. It then sends its own part to itself in a Prepare, and treats it like any other (rules F15,
// F16).

// contended reports whether a commit should take add locks, because others are using a key that it
// adds to. Commits in one partition follow each other faster without locks, so they join only
// transactions over several partitions.
func (ds *distributed) contended(c *commit) bool {
	if c.coordination != nil && (distributedOf(c).staging != nil || distributedOf(c).ownPart) {
		return false
	}
	// The own part needs room for further requests to this partition.
	if len(c.req.Parts) == 0 && len(ds.participant.counters) == 0 || ds.requests.Len() > ds.opts.RequestsMax/4 {
		return false
	}
	return slices.ContainsFunc(ds.commuting(&c.intent), func(i int) bool {
		key := c.req.Writes[i].Key
		k := ds.participant.counters[string(key)]
		if len(c.req.Parts) == 0 {
			return k != nil && k.distributedUsers > 0
		}
		return k != nil || ds.table.Holder(key) != nil
	})
}

// prepareOwnPart moves the commit's local reads and writes into one more part, and sends that part
// to this partition as a Prepare. What remains is a two-phase commit without keys of its own, which
// logs only the record (rule F15).
func (ds *distributed) prepareOwnPart(c *commit) {
	co, q := &ds.coordinator, c.req
	if c.coordination == nil {
		o := co.begin(c)
		o.staging = nil
		c.coordination = o
		o.begin()
	}
	if v, ok := c.coordination.(*validation); ok {
		v.useLocks()
	}
	if len(q.Parts) == 0 {
		c.results = &results{unfolded: true}
	}
	own, o := kv.Part{Partition: ds.id, Reads: q.Reads, Spans: q.Spans, Writes: q.Writes}, distributedOf(c)
	o.ownPart = true
	o.locked = false
	o.participants = append(o.participants, mvcc.Participant{Partition: ds.id, Span: extent(&own)})
	o.acks.Grow()

	ds.releaseGuard(&c.guard)
	ds.admittedBytes -= c.declared.bytes
	// The original request belongs to the caller and must not be modified, so replace it.
	c.req = &kv.Commit{
		ID:    q.ID,
		Term:  q.Term,
		AsOf:  q.AsOf,
		Start: q.Start,
		Age:   q.Age,
		Parts: append(slices.Clip(q.Parts), own),
	}
	c.guard.Latches = nil
	c.declared = declared{blind: true}
	c.encoded = nil
	c.evaluation = evaluation{}
	// A guard without latches is granted at once and cannot be rejected. The commit then reaches
	// lockOwnPart like any other.
	ds.table.Acquire(&c.guard)
	co.prepareAt(c, len(q.Parts))
}

// localCommitOf returns the running commit whose only part is the Prepare q, or nil.
func (pa *participant) localCommitOf(q *kv.Prepare) *commit {
	if q.Partition != pa.id {
		return nil
	}
	if c, ok := pa.seen.Look(q.ID).Owner.(*commit); ok && c.awaitsSums() {
		return c
	}
	return nil
}

// respondWithSums responds to a commit whose only part has been folded.
func (p *prepared) respondWithSums() {
	c := p.localCommit
	// sums has one element per WriteAdd, and additions one per add lock, both in the order of the
	// writes. An addition under an exclusive lock already has its sum from the evaluation.
	sums, additions := c.results.sums, p.additions
	for i, w := range c.req.Parts[0].Writes {
		if w.Kind != kv.WriteAdd {
			continue
		}
		if len(additions) > 0 && additions[0].write == i {
			sums[0] = additions[0].sum
			additions = additions[1:]
		}
		sums = sums[1:]
	}
	c.results.unfolded = false
	p.in.commits.respondToAll(c)
}

// takeAddLocks switches the latches of the part's commuting additions to txn.Add.
func (p *prepared) takeAddLocks() {
	for _, i := range p.in.commuting(&p.intent) {
		p.latchOf(i).Mode = txn.Add
	}
}
