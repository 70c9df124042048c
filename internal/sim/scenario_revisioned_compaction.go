package sim

import (
	"time"

	"github.com/kvd-db/kvd/internal/sim/check/revisioned"
	"github.com/kvd-db/kvd/kv"
)

// revisionedAuto tests automatic compaction. The retained age is long enough that compaction never
// overtakes the recorder, and both leaders outlast the hold with which their terms begin.
func revisionedAuto() *Scenario {
	c := revisionedAlone("revised-auto", "a revisioned keyspace that compacts itself automatically, with a change of leader")
	c.Load.Clients = 12
	c.Load.Think = 60 * ms
	c.Load.Mix = []Share{{"objects", 3}, {"revise", 2}, {"lookups", 4}, {"watch", 2}, {"lessee", 1}}
	c.Duration = 50 * time.Second
	c.Script.Act = func(w *World) {
		x, holder := w.spaces.revisioned[0], newClient(w, 3000, w.rng.Uint64())
		x.hist.Keep = kv.AutoCompaction{Age: 3 * time.Second, Revisions: w.rng.Int64N(2) * 100}
		set := &kv.AdminRequest{
			Policy: &kv.PolicyRequest{Compaction: &kv.SetAutoCompaction{Keyspace: x.Name, Keep: x.hist.Keep}},
		}
		w.admin(set, func(a answer) bool { return a.err == nil }, func(answer) {})
		w.after(28*s+w.upTo(4*s), func() {
			holder.revise(x, &kv.RevisionedRequest{State: &kv.StateQuery{Hold: true}}, asking{},
				func(o *revisioned.Op) {
					if o.Answer != nil && o.Answer.Compacted == 0 {
						w.violate("keyspaces compact themselves", "", "nothing is compacted at revision %d",
							o.Answer.Revision)
					}
					w.after(w.upTo(4*s), func() {
						if p, _ := w.leader(x.partition); p != nil {
							p.admin(&kv.AdminRequest{MoveLeader: &kv.MoveLeader{Partition: x.partition}}, ignoreAnswer)
						}
					})
				})
		})
	}
	return c
}
