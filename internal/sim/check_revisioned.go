package sim

import (
	"fmt"
	"slices"
	"time"

	"github.com/kvd-db/kvd/internal/router/routing"
	"github.com/kvd-db/kvd/internal/sim/check"
	"github.com/kvd-db/kvd/internal/sim/check/revisioned"
	"github.com/kvd-db/kvd/kv"
)

// revisionedName is the name prefix of the revisioned keyspaces, which are numbered.
const revisionedName = "simrevised"

// revisionedSpace is a revisioned keyspace with its history.
type revisionedSpace struct {
	kv.Keyspace
	partition kv.PartitionID
	hist      revisioned.History
	heard     kv.Revision  // the newest revision in any response
	compacted kv.Revision  // the highest requested compaction
	leases    []kv.LeaseID // the most recently granted leases
	over      bool         // all writes have ended
	recorded  bool         // the recorder has received all changes
	unborn    bool         // no writes are allowed until its import starts
}

// keyspacesToMake returns the requests that create the scenario's keyspaces.
func (w *World) keyspacesToMake() []*kv.CreateKeyspace {
	var splits [][]byte
	for i := 1; i < w.cfg.Partitions; i++ {
		splits = append(splits, []byte(fmt.Sprintf("p%d", i)))
	}
	slices.SortFunc(splits, slices.Compare) // p10 precedes p2
	all := []*kv.CreateKeyspace{{Name: rangeName, Scheme: kv.SchemeRange, SplitAt: splits}}
	if n := w.cfg.HashPartitions; n > 0 {
		all = append(all, &kv.CreateKeyspace{Name: hashName, Scheme: kv.SchemeHash, Partitions: n})
	}
	for i := range w.cfg.Revisioned {
		x := &revisionedSpace{hist: revisioned.History{End: 1, Drift: float64(w.cfg.ClockPPM) / 1e6}, heard: 1}
		x.Name = fmt.Sprintf("%s%d", revisionedName, i)
		if w.cfg.Expiring {
			x.Name = kv.KeyspaceLeases
		}
		x.unborn = w.cfg.Imports && i > 0
		w.spaces.revisioned = append(w.spaces.revisioned, x)
		all = append(all, &kv.CreateKeyspace{Name: x.Name, Scheme: kv.SchemeRevisioned})
	}
	if w.cfg.Indexed { // two partitions, so that two nodes sweep
		all = append(all, &kv.CreateKeyspace{
			Name: kv.KeyspaceExpiry, Scheme: kv.SchemeRange, SplitAt: [][]byte{{kv.ExpiryShards / 2}},
		})
	}
	return all
}

// revisionedOf returns the revisioned keyspace with the given ID, or nil.
func (w *World) revisionedOf(id kv.KeyspaceID) *revisionedSpace {
	for _, x := range w.spaces.revisioned {
		if x.ID == id {
			return x
		}
	}
	return nil
}

// isRevisioned reports whether a partition belongs to a revisioned keyspace.
func (w *World) isRevisioned(id kv.PartitionID) bool {
	return slices.ContainsFunc(w.spaces.revisioned, func(x *revisionedSpace) bool { return x.partition == id })
}

// asking holds the options of a request to a revisioned keyspace.
type asking struct {
	node    kv.NodeID // if set, receives the first attempt instead of the leader
	wait    ns        // duration of a long poll, which extends the timeouts
	timeout ns        // 0 means random
}

// revise sends a request to a revisioned keyspace, and records the result in its history.
func (c *client) revise(x *revisionedSpace, q *kv.RevisionedRequest, k asking, then func(*revisioned.Op)) {
	w := c.w
	op := &revisioned.Op{Client: c.id, Call: w.now, Return: check.Never, Asked: q}
	x.hist.Ops = append(x.hist.Ops, op)
	call := &clientCall{node: k.node}
	if k.wait > 0 {
		call.copyTimeout = k.wait + s
	}
	var writer *routing.Writer
	g := w.gatewayOf(c)
	if g != nil && q.TakesID() {
		writer = g.writer
		c.s.Writer = g.writer
		g.calls = append(slices.DeleteFunc(g.calls, func(k *clientCall) bool { return k.ended }), call)
	}
	call.done = func(r *kv.Response, err *kv.Error) {
		switch {
		case err == nil:
			op.Answer = r.Revisioned
			op.Return = w.now
			x.heard = max(x.heard, op.Answer.Revision)
		case err.Kind != kv.Ambiguous:
			op.Refused = err.Kind
			op.Return = w.now
		}
		if writer != nil {
			w.judgeOutcome(op, err, g.writer != writer)
		}
		w.endRevisioned(op, err)
		then(op)
	}
	c.do(routing.Op{Key: x.FullKey(nil), Request: kv.Request{Revisioned: q}}, call, k.wait+c.timeout(k.timeout))
}

func (w *World) endRevisioned(op *revisioned.Op, err *kv.Error) {
	kind, name := uint64(0), "revised "+revisionedKind(op.Asked)
	if err != nil {
		kind = uint64(err.Kind)
		name += " " + err.Kind.String()
	}
	w.trace.note(31, uint64(op.Client), kind)
	w.hist.counts[name]++
	if w.trace.lines {
		w.trace.line("done %s", op)
	}
}

func revisionedKind(q *kv.RevisionedRequest) string {
	switch {
	case q.Range != nil:
		return "range"
	case q.Transaction != nil:
		return "txn"
	case q.Compact != nil:
		return "compaction"
	case q.Changes != nil:
		return "changes"
	case q.Lease != nil:
		return "lease"
	case q.Digest != nil:
		return "digest"
	case q.Import != nil:
		return "import"
	case q.Jump != nil:
		return "jump"
	}
	return "state"
}

// all returns the range that covers the whole keyspace.
func (x *revisionedSpace) all() kv.Keys {
	span := x.Span()
	return kv.Keys{Key: span.Start, End: span.End}
}

// record watches all changes of a keyspace for the whole run. The other clients' responses are
// checked against this log.
func (w *World) record(x *revisionedSpace, c *client) {
	const wait = 500 * ms
	q := &kv.Changes{Keys: x.all(), After: x.hist.End, Previous: true, Wait: time.Duration(wait)}
	c.revise(x, &kv.RevisionedRequest{Changes: q}, asking{wait: wait}, func(o *revisioned.Op) {
		if o.Answer != nil {
			x.hist.Log = append(x.hist.Log, o.Answer.Changes...)
			x.hist.End = max(x.hist.End, o.Answer.Revision)
		}
		if x.over && x.hist.End >= x.heard {
			x.recorded = true
			return
		}
		w.after(w.upTo(2*ms), func() { w.record(x, c) })
	})
}

// recorders starts a recorder for each revisioned keyspace that is not waiting for an import.
func (w *World) recorders() {
	for i, x := range w.spaces.revisioned {
		if !x.unborn {
			w.record(x, newClient(w, 2000+i, w.rng.Uint64()))
		}
	}
}

// probeRevisioned retries a put until it is acknowledged.
func (w *World) probeRevisioned(c *client, x *revisionedSpace, end ns, then func()) {
	put := kv.Operation{Put: &kv.RevisionPut{Key: x.FullKey([]byte("probe")), Value: w.value()}}
	c.revise(x, &kv.RevisionedRequest{Transaction: &kv.Transaction{Then: []kv.Operation{put}}},
		asking{timeout: max(end-w.now, ms)}, func(o *revisioned.Op) {
			if o.Answer != nil {
				then()
			} else if w.now < end {
				w.after(ms, func() { w.probeRevisioned(c, x, end, then) })
			}
		})
}

// leasesEndMax is how long a lease may survive without renewal after the faults end.
const leasesEndMax = 2*leaseMax + 5*s

// settleRevisioned waits until all leases have expired and the recorders have caught up.
func (w *World) settleRevisioned() {
	if len(w.spaces.revisioned) == 0 || w.phase.broken != nil {
		return
	}
	end := w.now + leasesEndMax
	c := newClient(w, 1001, w.rng.Uint64())
	for _, x := range w.spaces.revisioned {
		w.awaitLeases(c, x, end)
	}
	done := func() bool {
		for _, x := range w.spaces.revisioned {
			if !x.recorded {
				return false
			}
		}
		return true
	}
	for w.phase.broken == nil && !done() && w.step(end+5*s) {
	}
	if !done() {
		w.violate("watchers see everything", "", "the recorder did not receive all changes within %d s", 5)
	}
}

// awaitLeases polls until no lease is left, and then checks the keys.
func (w *World) awaitLeases(c *client, x *revisionedSpace, end ns) {
	c.revise(x, &kv.RevisionedRequest{Lease: &kv.LeaseRequest{List: true}}, asking{}, func(o *revisioned.Op) {
		switch {
		case o.Answer != nil && len(o.Answer.Leases) == 0:
			w.noKeysOfLeases(c, x)
		case w.now >= end:
			w.violate("leases end", "", "%d s after the last renewal some leases still exist: %s", leasesEndMax/s, o)
		default:
			w.after(100*ms, func() { w.awaitLeases(c, x, end) })
		}
	})
}

// noKeysOfLeases checks that no key is still attached to a lease.
func (w *World) noKeysOfLeases(c *client, x *revisionedSpace) {
	c.revise(x, &kv.RevisionedRequest{Range: &kv.Range{Keys: x.all()}}, asking{timeout: 5 * s}, func(o *revisioned.Op) {
		if o.Answer == nil {
			w.violate("healing", "", "keyspace %s cannot be read: %s", x.Name, o)
			return
		}
		for _, r := range o.Answer.Result.Rows {
			if r.Lease != 0 {
				w.violate("leases end", string(r.Key), "all leases have ended, but a key is still attached to a lease: %s", o)
			}
		}
		x.over = true
	})
}

// versions returns the number of versions that the keyspace's leader still stores.
func (w *World) versions(x *revisionedSpace) int {
	p, _ := w.leader(x.partition)
	if p == nil {
		return 0
	}
	m, err := p.applier.engine.Measure(x.Span(), 0)
	if err != nil {
		return 0 // other checks detect corruption
	}
	return int(m.Keys + m.Garbage)
}

// judgeRevisioned runs the checks over the histories of all revisioned keyspaces.
func (w *World) judgeRevisioned() {
	for _, x := range w.spaces.revisioned {
		if w.phase.broken != nil {
			return
		}
		w.hist.counts["revisions"] += int(x.hist.End)
		w.hist.counts["changes collected"] += len(x.hist.Log) - w.versions(x)
		if fs := revisioned.Judge(&x.hist); len(fs) > 0 {
			w.violate(fs[0].Check, fs[0].Key, "%s: %s", x.Name, fs[0].Story())
			for _, o := range fs[0].Ops {
				if o != nil {
					w.phase.broken.include(o.Call, o.Return)
				}
			}
		}
	}
}
