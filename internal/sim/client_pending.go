package sim

import (
	"slices"

	"github.com/kvd-db/kvd/internal/router/routing"
	"github.com/kvd-db/kvd/internal/sim/check"
	"github.com/kvd-db/kvd/kv"
)

// mayReadPending reports whether an attempt claims its keys, and needs only one request to read them.
func (c *client) mayReadPending(p plan, a *attempt) bool {
	groups, _ := c.byPartition(p.keys)
	return c.claims(a) && len(groups) == 1 && len(p.spans) == 0 && p.at == 0
}

// readPending claims and reads the keys of a plan, and accepts pending versions (rule F17). The history
// has no result for such a read, but the attempt's commit repeats its values.
func (c *client) readPending(p plan, a *attempt, age kv.Age, then func(ok bool)) {
	op := c.w.begin(c, check.Read)
	op.Told = p.told
	k := &clientCall{}
	k.done = func(r *kv.Response, err *kv.Error) {
		if err != nil {
			c.w.end(op, false, err)
			then(false)
			return
		}
		if r.Pending {
			c.w.hist.counts["pending reads"]++
			a.pending = routing.Leadership{Partition: k.machine.Request().Partition, Term: r.Term}
		} else {
			a.reads = op
		}
		a.start = r.Timestamp
		a.reads.Timestamp = r.Timestamp
		a.reads.Reads = seen(p.keys, r)
		if !r.Pending {
			c.w.end(op, true, nil)
		}
		then(true)
	}
	req := kv.Request{Read: &kv.Read{Keys: p.keys, Stamped: true, Claim: age, Pending: true}}
	c.do(routing.Op{Key: p.keys[0], Request: req}, k, c.timeout(0))
}

// readAndDecide performs the reads of an attempt, and chooses its writes and its anchor. It confirms pending
// versions unless the commit can follow them (rule F18).
func (c *client) readAndDecide(p plan, a *attempt, lost change, then func(ok bool)) {
	c.claimAndRead(p, a, lost, func(ok bool) {
		if !ok {
			then(false)
			return
		}
		p.decide(a)
		a.writes = c.w.anchored(a.writes)
		if a.pending == (routing.Leadership{}) {
			then(true)
			return
		}
		for i, w := range a.writes {
			if slices.ContainsFunc(p.keys, func(k kv.Key) bool { return slices.Equal(k, w.Key) }) {
				a.writes[0], a.writes[i] = w, a.writes[0]
				then(true)
				return
			}
		}
		a.pending = routing.Leadership{}
		c.readAll(p.keys, readOpts{at: a.start, past: true}, func(o *check.Op) {
			differs := func(x check.Seen) bool { return x.Version != a.seen(kv.Key(x.Key)).Version }
			then(o.Result == check.Done && !slices.ContainsFunc(o.Reads, differs))
		})
	})
}
