package sim

import (
	"cmp"
	"slices"
	"time"

	"github.com/kvd-db/kvd/internal/expiry/index/sweep"
	"github.com/kvd-db/kvd/kv"
)

// upgraded reports whether the process knows that its cluster stores lifetimes with the keys.
func (p *process) upgraded() bool {
	return len(p.loops) > 0 && p.loops[0].node.Version() >= kv.VersionSafeDefaults
}

// convert converts the expiry index. Every node does, whereas in production that takes a change of leader.
func (x *sweeper) convert(t *script) {
	w := x.p.w
	own := &sweeper{p: x.p, c: newClient(w, x.c.id, w.rng.Uint64())} // the last sweeps may still be running
	own.c.inside = x.p
	own.c.expiry.Final = true
	var next [kv.ExpiryShards][]byte
	for w.phase.dropped == 0 && t.sleep(w.upTo(100*ms)) {
		if err := sweep.Convert(converts{sweeps{own, t}}, w.spaces.expiry, &next); err != nil {
			w.hist.counts["conversion "+err.Kind.String()]++
		}
	}
}

// converts gives a conversion access to the simulated cluster.
type converts struct{ sweeps }

// Commit implements sweep.Cluster. Adoptions make no versions, so the history does not list them.
func (x converts) Commit(all [][]kv.Write, _ time.Duration) []*kv.Error {
	errs := make([]*kv.Error, len(all))
	for i, writes := range all {
		x.step(0.02)
		_, errs[i] = x.ask(writes[0].Key, kv.Request{Commit: &kv.Commit{Writes: writes}})
	}
	return errs
}

// step begins a step of the conversion, during which its machine or any other crashes with a probability.
func (x sweeps) step(crashes float64) {
	if p := x.sweeper.p; !p.w.phase.calm && p.w.chance(crashes) {
		w := p.w
		w.hist.counts["crashes in conversions"]++
		faultAfter(w, w.upTo(3*ms), func() { pick(w, p.m, w.anyMachine(true)).crash(w.upTo(s)) })
	}
}

// ScanFinal implements sweep.Cluster. The option is set in the converter's client.
func (x sweeps) ScanFinal(keys kv.Span, limit int) ([]kv.Row, *kv.Error) {
	x.step(0.02)
	return x.Scan(keys, limit)
}

// EndIndex implements sweep.Cluster.
func (x sweeps) EndIndex(index kv.Keyspace) (err *kv.Error) {
	w := x.sweeper.p.w
	x.step(0.5)
	w.phase.retired = true
	w.traps.partitions = slices.DeleteFunc(w.traps.partitions, func(id kv.PartitionID) bool {
		return slices.Contains(w.spaces.indexParts, id)
	})
	err = errEnded()
	x.wait(func(answered func()) {
		w.admin(&kv.AdminRequest{DropKeyspace: &kv.DropKeyspace{Converted: index.ID}},
			func(a answer) bool { return a.err == nil || a.err.Kind == kv.NotFound }, func(answer) {
				w.phase.dropped = cmp.Or(w.phase.dropped, w.now)
				err = nil
				answered()
			})
	})
	return err
}
