package sim

import (
	"bytes"
	"fmt"
	"slices"
	"time"

	"github.com/kvd-db/kvd/internal/invariant"
	"github.com/kvd-db/kvd/internal/router/routing"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
)

// dropping is the workload that creates and drops one keyspace after another, under transactions
// that also write to two keyspaces which stay. Each transaction writes keys of its own, so the final
// state shows whether it was atomic.
type dropping struct {
	w       *World
	force   float64 // share of the drops that are forced
	merges  bool    // drops meet merges instead of splits
	kept    []kv.Keyspace
	doomed  []*doomed
	writes  []*crossWrite
	reads   int
	slow    map[kv.TxID]ns // until when each transaction's resolution is blocked
	pending int            // transactions and drops in flight
}

// doomed is a keyspace that is to be dropped.
type doomed struct {
	kv.Keyspace
	topology  *kv.Topology // all keyspaces, as of before the drop
	undrained bool         // its drop may not have waited for transactions
	dropped   bool
	// firstDrained says that its first partition, which never splits, has reported that it has drained.
	firstDrained bool
	// slow holds the fractions of slow transactions before the drop: first for transactions
	// anchored in this keyspace, then for the others. They vary independently, because waiting for
	// one kind could hide that a drop ignores the other.
	slow [2]float64
}

// crossWrite is one transaction of the workload.
type crossWrite struct {
	in    *doomed
	keys  []kv.Key // in the keyspaces that stay
	value []byte
	err   *kv.Error
}

func dropScenarios() []*Scenario {
	scenario := func(name, about string, force float64) *Scenario {
		c := base(name, about)
		c.Load.Clients = 2
		c.Load.Mix = []Share{{"register", 1}}
		c.LoopsMax = 2
		c.Duration = 12 * time.Second
		c.Clients.Double = 0 // see splitting
		c.Process.Crash = 5 * time.Second
		c.Process.Pause = 8 * time.Second
		c.Links.Cut = 6 * time.Second
		c.Node = inParallelNowAndThen
		c.Traps = []Trap{{"late", 0}}
		c.Script.Act = func(w *World) { w.startDropping(force) }
		return c
	}
	merges := scenario("merge-drops", "keyspaces that are dropped during and after merges", 0)
	merges.Script.Act = func(w *World) {
		w.startDropping(0.4)
		w.spaces.dropping.merges = true
	}
	return []*Scenario{
		scenario("drops", "keyspaces that are dropped during transactions which also write to other keyspaces", 0),
		scenario("drops-forced", "keyspace drops, mostly forced, during parallel commits whose coordinators crash", 0.8),
		merges,
	}
}

func dropMutants() []MutantCase {
	waiting, forced := []string{"drops"}, []string{"drops-forced"}
	return []MutantCase{
		{Mutant: invariant.SealVolatile, Scenarios: waiting, Seeds: 30},
		{Mutant: invariant.FollowerUnsealed, Scenarios: waiting, Seeds: 10},
		{Mutant: invariant.DropUnawaited, Scenarios: waiting, Seeds: 30},
		{Mutant: invariant.DrainedEarly, Scenarios: waiting, Seeds: 30},
		{Mutant: invariant.SealingIsGone, Scenarios: waiting, Seeds: 5},
		{Mutant: invariant.GoneAwaited, Scenarios: forced, Seeds: 5},
		{Mutant: invariant.LostUnsaved, Scenarios: forced, Seeds: 5},
		{Mutant: invariant.StagingLost, Scenarios: forced, Seeds: 30},
	}
}

func (w *World) startDropping(force float64) {
	x := &dropping{w: w, force: force, slow: map[kv.TxID]ns{}, pending: 1}
	w.spaces.dropping = x
	w.create([]*kv.CreateKeyspace{{Name: "kept0", Scheme: kv.SchemeRange}, {Name: "kept1", Scheme: kv.SchemeRange}},
		x.next)
	w.every(15*time.Millisecond, w.phase.endOf, func() {
		if len(x.doomed) > 0 {
			x.write(x.recent())
		}
	})
	w.every(100*time.Millisecond, w.phase.endOf, x.moveLeader)
}

// final reports whether the core has executed a request, in this attempt or an earlier one.
func final(a answer) bool { return a.err == nil || a.err.Kind == kv.NotFound }

// next creates a keyspace, and drops it after a while.
func (x *dropping) next() {
	w := x.w
	if w.now > w.phase.endOf {
		x.pending--
		return
	}
	name := fmt.Sprint("doomed", len(x.doomed))
	w.create([]*kv.CreateKeyspace{{Name: name, Scheme: kv.SchemeRange, SplitAt: [][]byte{[]byte("b")}}}, func() {
		w.admin(&kv.AdminRequest{Topology: &kv.TopologyQuery{}}, final, func(a answer) {
			t := a.admin.Topology
			named := func(name string) (kv.Keyspace, bool) {
				i := slices.IndexFunc(t.Keyspaces, func(k kv.Keyspace) bool { return k.Name == name })
				return t.Keyspaces[max(i, 0)], i >= 0
			}
			k, ok := named(name)
			if !ok { // the response of a deposed leader of the core
				x.next()
				return
			}
			first, _ := named("kept0")
			second, _ := named("kept1")
			d := &doomed{
				Keyspace: k, topology: t,
				slow: [2]float64{0.25 * float64(w.rng.IntN(2)), 0.25 * float64(w.rng.IntN(3)/2)},
			}
			x.kept = []kv.Keyspace{first, second}
			x.doomed = append(x.doomed, d)
			w.after(w.between(500*ms, 2*s), func() { x.drop(d) })
		})
	})
}

// drop drops a keyspace, often in the middle of a split.
func (x *dropping) drop(d *doomed) {
	w := x.w
	forced := w.chance(x.force)
	d.undrained = forced
	wait := 10 * ms
	if x.merges {
		wait <<= 2 + w.rng.IntN(7)
		w.askCore(&kv.AdminRequest{Split: &kv.Split{Keyspace: d.Name, MergeAt: []byte("b")}})
	} else if w.chance(0.5) {
		w.askCore(&kv.AdminRequest{Split: &kv.Split{Keyspace: d.Name, Key: []byte("c")}})
	}
	w.after(w.upTo(wait), func() {
		asked := w.now
		if forced { // a second administrator does not wait for the seals
			w.after(w.between(2*ms, 20*ms), func() {
				w.askCore(&kv.AdminRequest{DropKeyspace: &kv.DropKeyspace{Force: d.Name}})
			})
		}
		w.admin(&kv.AdminRequest{DropKeyspace: &kv.DropKeyspace{Name: d.Name}}, final, func(a answer) {
			if a.err == nil && !d.undrained && w.now-asked < 2*s { // the core has not given up waiting
				x.checkClosed(d)
			}
			w.hist.counts["keyspace dropped"]++
			d.dropped = true
			if !forced {
				x.next()
				return
			}
			w.admin(&kv.AdminRequest{DropKeyspace: &kv.DropKeyspace{Force: d.Name}}, final, func(answer) { x.next() })
		})
	})
}

// checkClosed checks that no replica of a keyspace serves a state from after its drop was acknowledged
// (rules Q2 and Q10). The reads come from clients with the old map.
func (x *dropping) checkClosed(d *doomed) {
	w := x.w
	read := func(in kv.Keyspace, at kv.Timestamp, served func(kv.Timestamp)) {
		key := in.FullKey([]byte{byte('a' + w.rng.IntN(3))})
		q := &kv.Read{Keys: []kv.Key{key}, Timestamp: at, Stamped: at == 0, Stale: kv.Stale{Follower: at != 0}}
		x.reads++
		c := newClient(w, 1_000_000+x.reads, w.rng.Uint64())
		c.s.Map.Learn("", d.topology)
		c.do(routing.Op{Key: key, Here: w.anyMachine(false).id, Request: kv.Request{Read: q}},
			&clientCall{done: func(a *kv.Response, err *kv.Error) {
				if err == nil {
					served(a.Timestamp)
				}
			}}, c.timeout(0))
	}
	wrong := func(at kv.Timestamp) {
		w.violate("dropped is closed", "", "keyspace %s was read at %v, after its drop was acknowledged", d.Name, at)
	}
	for range 3 {
		read(d.Keyspace, 0, wrong)
	}
	read(x.kept[0], 0, func(later kv.Timestamp) {
		for range 6 {
			w.after(w.upTo(1500*ms), func() { read(d.Keyspace, later, wrong) })
		}
	})
}

// recent picks the newest keyspace or the last dropped keyspace, and sometimes an older one.
func (x *dropping) recent() *doomed {
	back := x.w.rng.IntN(2)
	if x.w.chance(0.1) {
		back = x.w.rng.IntN(5)
	}
	return x.doomed[max(len(x.doomed)-1-back, 0)]
}

// write starts a transaction from a new client, whose map is from before the drop.
func (x *dropping) write(in *doomed) {
	w := x.w
	core, _ := w.leader(kv.SystemPartition)
	if core == nil {
		return
	}
	t := &crossWrite{in: in, value: w.value()}
	for _, k := range x.kept {
		t.keys = append(t.keys, k.FullKey(t.value))
	}
	keys := append([]kv.Key{t.in.FullKey(fmt.Appendf(nil, "%c%s", 'a'+w.rng.IntN(3), t.value))}, t.keys...)
	late := in.firstDrained && in.UserKey(keys[0])[0] == 'a'
	share := t.in.slow[0]
	if w.chance(0.4) { // the first key is the anchor
		slices.Reverse(keys)
		share = t.in.slow[1]
	}
	call := &clientCall{done: func(_ *kv.Response, err *kv.Error) {
		t.err = err
		x.pending = x.pending - 1
		if late && err == nil {
			w.violate("drained is final", "", "the transaction %s has committed in a partition of %s that had drained", t.value, in.Name)
		}
	}}
	if t.in.dropped || w.chance(share) {
		call.begun = func(q *kv.Commit) { x.slow[q.ID] = w.now + slowFor }
	}
	q := &kv.Commit{}
	for _, k := range keys {
		q.Writes = append(q.Writes, kv.Write{Kind: kv.WritePut, Key: k, Value: t.value})
	}
	c := newClient(w, 3000+len(x.writes), w.rng.Uint64())
	c.s.Map.Learn("", t.in.topology)
	c.observe(core.observed())
	q.Age = c.age()
	x.writes = append(x.writes, t)
	x.pending = x.pending + 1
	c.do(routing.Op{Key: keys[0], Split: true, Request: kv.Request{Commit: q}}, call, c.timeout(0))
}

// moveLeader moves the leader of one of the workload's partitions, which may be sealed.
func (x *dropping) moveLeader() {
	if len(x.doomed) == 0 {
		return
	}
	d := x.recent()
	all := d.partitions(d.Keyspace, x.kept[x.w.rng.IntN(len(x.kept))])
	if p, _ := x.w.leader(d.partitions(x.kept[0])[0]); p != nil && x.force > 0 && x.w.chance(0.5) {
		for _, id := range all { // a parallel commit needs all its leaders on one node
			x.w.transfer(id, p.m.id)
		}
		return
	}
	x.w.transfer(all[x.w.rng.IntN(len(all))], x.w.anyMachine(false).id)
}

// drained moves the leader of a partition that has just reported that it has drained, and sends the
// next leader some transactions before the partition is deleted (rule Q2).
func (x *dropping) drained(from kv.NodeID, id kv.PartitionID) {
	w := x.w
	for _, d := range x.doomed {
		if w.phase.calm || !slices.Contains(d.partitions(d.Keyspace), id) {
			continue
		}
		d.firstDrained = d.firstDrained || id == d.partitions(d.Keyspace)[0]
		w.after(ms, func() { w.transfer(id, from%kv.NodeID(len(w.machines))+1) })
		for range 8 {
			w.after(w.between(20*ms, 200*ms), func() { x.write(d) })
		}
	}
}

// partitions returns the original partitions of the keyspaces, ignoring later splits.
func (d *doomed) partitions(of ...kv.Keyspace) (ids []kv.PartitionID) {
	for _, p := range d.topology.Partitions {
		if slices.ContainsFunc(of, func(k kv.Keyspace) bool { return k.ID == p.Descriptor.Keyspace }) {
			ids = append(ids, p.Descriptor.Partition)
		}
	}
	return ids
}

// slowFor is how long a slow transaction stays unresolved. It exceeds the duration of an
// unobstructed drop.
const slowFor = 10 * s

// delays reports whether a request between partitions is lost, so that its transaction stays
// unresolved.
func (x *dropping) delays(from kv.NodeID, q *kv.Request) bool {
	switch {
	case x == nil || x.w.phase.calm || q == nil:
	case q.Resolve != nil:
		return x.w.now < x.slow[q.Resolve.ID]
	case q.Outcome != nil:
		return x.w.now < x.slow[q.Outcome.ID]
	case q.Stage != nil && q.Stage.Recover:
		if x.slow[q.Stage.ID] == 0 {
			x.slow[q.Stage.ID] = x.w.now + slowFor
		}
		return x.w.now < x.slow[q.Stage.ID]
	case q.Stage != nil && x.force > 0 && x.w.rng.IntN(50) == 0: // its record may stay STAGING
		x.w.after(x.w.between(500*us, 2*ms), func() { x.w.machine(from).crash(x.w.between(20*ms, 300*ms)) })
	}
	return false
}

// dropsMax is how long drops and their transactions may take after the faults end.
const dropsMax = 40 * s

// settleDrops waits until nothing is left of the dropped keyspaces, and checks the transactions.
func (w *World) settleDrops() {
	x := w.spaces.dropping
	if x == nil {
		return
	}
	for end := w.now + dropsMax; w.phase.broken == nil; w.run(w.now + 100*ms) {
		left := x.left()
		if left == "" {
			break
		}
		if w.now > end {
			w.violate("drops leave nothing", "", "%d s after the end of all faults, %s", dropsMax/s, left)
		}
	}
	lost, done := map[string]kv.LostWrite{}, false
	x.listLost(0, lost, func() { done = true })
	for w.phase.broken == nil && !done {
		w.run(w.now + 100*ms)
	}
	w.hist.counts["lost writes"] = len(lost)
	for _, t := range x.writes {
		if w.phase.broken == nil {
			x.judge(t, lost)
		}
	}
}

// left describes an unfinished drop or transaction, or returns "" if there is none.
func (x *dropping) left() string {
	if x.pending > 0 {
		return fmt.Sprintf("%d transactions or drops have no response", x.pending)
	}
	for _, d := range x.doomed {
		for _, id := range d.partitions(d.Keyspace) {
			if p, _ := x.w.leader(id); p != nil {
				return fmt.Sprintf("partition %d of the dropped keyspace %s still has a leader", id, d.Name)
			}
		}
		if id, what := x.w.unresolvedIn(d.partitions(x.kept...)); id != 0 {
			return fmt.Sprintf("partition %d has %s", id, what)
		}
	}
	return ""
}

// listLost collects the saved writes by key.
func (x *dropping) listLost(after uint64, lost map[string]kv.LostWrite, then func()) {
	x.w.admin(&kv.AdminRequest{
		Transactions: &kv.TransactionsQuery{Partition: kv.SystemPartition, Lost: true, LostAfter: after},
	}, final, func(a answer) {
		page := a.admin.Transactions.Lost
		if len(page) == 0 {
			then()
			return
		}
		for _, l := range page {
			lost[string(l.Key)] = l
		}
		x.listLost(page[len(page)-1].Seq, lost, then)
	})
}

// judge checks that a transaction is applied in all remaining keyspaces or in none, and as its client
// was told. Only a drop that did not wait may have saved a write instead of applying it.
func (x *dropping) judge(t *crossWrite, lost map[string]kv.LostWrite) {
	w := x.w
	applied, missing := 0, 0
	for i, k := range t.keys {
		l, saved := lost[string(k)]
		switch {
		case saved && (!t.in.undrained || l.Dropped != t.in.ID):
			w.violate("drops wait", string(k), "the outcome of the write of %q was lost with keyspace %d, whose drop was not forced", k, l.Dropped)
		case bytes.Equal(x.read(x.kept[i], k), t.value):
			applied++
		case !saved || !bytes.Equal(l.Value, t.value):
			missing++
		}
	}
	switch refused := t.err != nil && t.err.Kind != kv.Ambiguous; {
	case missing > 0 && (applied > 0 || t.err == nil), refused && applied > 0:
		w.violate("drops keep transactions atomic", string(t.keys[0]), "of the transaction %s with keyspace %s, whose client was told %v, %d writes are applied and %d are neither applied nor saved",
			t.value, t.in.Name, t.err, applied, missing)
	case applied > 0:
		w.hist.counts["committed beside a drop"]++
	}
}

// read returns the newest value of a key from its leader's engine.
func (x *dropping) read(in kv.Keyspace, k kv.Key) []byte {
	id := x.doomed[0].partitions(in)[0]
	p, _ := x.w.leader(id)
	for end := x.w.now + quiesceMax; p == nil && x.w.step(end); {
		p, _ = x.w.leader(id)
	}
	if p == nil {
		x.w.violate("healing", "", "partition %d has no leader at the end", id)
		return nil
	}
	r, err := p.applier.engine.NewReader()
	var v mvcc.Version
	if err == nil {
		defer r.Close()
		v, _, err = r.Get(k, mvcc.MaxTimestamp)
	}
	if err != nil {
		x.w.violate("no fatal errors", "", "reading the engine of node %d: %v", p.m.id, err)
	}
	return slices.Clone(v.Value)
}
