package sim

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/kvd-db/kvd/internal/sim/check"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
)

// gaps measures the longest time between acknowledged writes in each partition. It takes a client's
// view, and makes no allowance for faults.
type gaps struct {
	since map[kv.PartitionID]ns // time of the last acknowledged write
	worst map[kv.PartitionID]ns
	place func(key string) kv.PartitionID
}

func (g *gaps) acknowledged(w *World, key string) {
	if g.place == nil {
		return
	}
	p := g.place(key)
	if last, ok := g.since[p]; ok {
		g.worst[p] = max(g.worst[p], w.now-last)
	}
	g.since[p] = w.now
}

func (g *gaps) reset() {
	g.since = map[kv.PartitionID]ns{}
	g.worst = map[kv.PartitionID]ns{}
}

// judgeGaps checks that no partition went without writes for longer than Limits.Gap.
func (w *World) judgeGaps() {
	limit := ns(w.cfg.Limits.Gap)
	if limit == 0 || w.phase.broken != nil {
		return
	}
	for _, id := range w.traps.partitions {
		gap := w.gaps.worst[id]
		if last, ok := w.gaps.since[id]; ok {
			gap = max(gap, w.now-last)
		}
		w.hist.counts[fmt.Sprintf("gap p%d ms", id)] = int(gap / ms)
		if gap > limit {
			w.violate("write gap", "", "partition %d took no writes for %d ms, the limit is %d", id, gap/ms, limit/ms)
		}
	}
}

// heal checks that every partition accepts writes again within Limits.Heal.
func (w *World) heal() {
	within := ns(w.cfg.Limits.Heal)
	end := w.now + within
	left := w.probes(end)
	for w.phase.broken == nil && *left > 0 && w.step(end) {
	}
	if *left > 0 {
		w.violate("healing", "", "%d partitions take no writes %s after the end of all faults", *left, time.Duration(within))
	}
}

// probes retries a write to every partition until it is acknowledged. It returns a counter of the
// outstanding writes.
func (w *World) probes(end ns) *int {
	left := new(int)
	var keys []kv.Key
	for i := range w.cfg.Partitions {
		keys = append(keys, w.key(i, "reg", 999))
	}
	for b := range w.cfg.HashPartitions {
		keys = append(keys, w.hashKey(b))
	}
	c := newClient(w, 1000, w.rng.Uint64())
	for _, k := range keys {
		*left++
		var try func()
		try = func() {
			put := []kv.Write{{Kind: kv.WritePut, Key: k, Value: w.value()}}
			// Use the scenario's longest timeout per attempt. With a shorter timeout, every attempt
			// might expire before a slow disk responds.
			c.commit(change{writes: put, timeout: max(end-w.now, ms), once: w.cfg.Load.CopyTimeout}, func(o *check.Op) {
				if o.Result == check.Done {
					*left--
				} else if w.now < end {
					try()
				}
			})
		}
		try()
	}
	for _, x := range w.spaces.revisioned {
		*left++
		w.probeRevisioned(c, x, end, func() { *left-- })
	}
	return left
}

// hashKey returns a key in the given bucket.
func (w *World) hashKey(bucket int) kv.Key {
	for i := 0; ; i++ {
		u := []byte(fmt.Sprintf("probe%d", i))
		if int(kv.Bucket(u, w.cfg.HashPartitions)) == bucket {
			return w.spaces.hash.FullKey(u)
		}
	}
}

// settle stops the clients and waits for their operations in flight.
func (w *World) settle() {
	w.phase.stopped = true
	end := w.now + opTimeoutMax + 5*s
	for w.phase.broken == nil && w.busy() && w.step(end) {
	}
	if w.busy() {
		w.violate("operations end", "", "a client's operation has not finished %d s after the end of all faults", (w.now-w.phase.endOf)/s)
	}
}

func (w *World) busy() bool {
	for _, c := range w.clients {
		if c.busy {
			return true
		}
	}
	return false
}

// quiesceMax is how long replicas may take to converge after the last write.
const quiesceMax = 10 * s

// drainMax exceeds the longest time for which a request may wait in a node.
const drainMax = 30 * s

// drained checks that every admitted request is eventually answered or canceled. A forgotten
// request would leak memory.
func (w *World) drained() {
	end := w.now + drainMax
	open := func() (n int, who *process) {
		for _, m := range w.machines {
			if p := m.alive(); p != nil && len(p.requests.open) > 0 {
				n, who = n+len(p.requests.open), p
			}
		}
		return n, who
	}
	for w.phase.broken == nil {
		n, who := open()
		if n == 0 {
			break
		}
		if w.now >= end {
			w.violate("requests are answered", "", "%d requests have no response %d s after the last one was sent, such as request %d at node %d",
				n, drainMax/s, slices.Min(slices.Collect(maps.Keys(who.requests.open))), who.m.id)
			return
		}
		w.run(min(end, w.now+100*ms))
	}
}

// resolved checks that all locks and records of cross-partition transactions are eventually
// removed.
func (w *World) resolved() {
	end := w.now + drainMax
	for w.phase.broken == nil {
		id, what := w.unresolvedIn(w.traps.partitions)
		if id == 0 {
			return
		}
		if w.now >= end {
			w.violate("transactions end", "", "partition %d has %s, %d s after the last request was sent",
				id, what, drainMax/s)
			return
		}
		w.run(min(end, w.now+100*ms))
	}
}

// unresolvedIn returns a partition that has unfinished transactions or no leader, with a
// description. It returns 0 if there is none.
func (w *World) unresolvedIn(partitions []kv.PartitionID) (kv.PartitionID, string) {
	for _, id := range partitions {
		p, _ := w.leader(id)
		if p == nil {
			return id, "no leader"
		}
		if waiting, applies := p.at(id).node.Unfinished(id); waiting+applies > 0 {
			return id, fmt.Sprintf("%d commands and transactions under way, and %d applies", waiting, applies)
		}
		r, err := p.applier.engine.NewReader()
		if err != nil {
			continue // other checks detect corruption
		}
		what := ""
		if st, ok, err := r.ReplicaState(id); ok && err == nil {
			err = r.Locks(st.Descriptor.Span, func(l *mvcc.Lock) error {
				what = fmt.Sprintf("a lock of %s", l.ID)
				return errStop
			})
			if err == nil {
				// The only possible errors are errStop and corruption.
				_ = r.Records(st.Descriptor.Span, func(x *mvcc.Record) error {
					what = fmt.Sprintf("the record of %s", x.ID)
					return errStop
				})
			}
		}
		r.Close()
		if what != "" {
			return id, what
		}
	}
	return 0, ""
}

// idle gives the nodes time to clean up, and then checks their queues and the size of their logs.
func (w *World) idle() {
	if w.phase.broken != nil {
		return
	}
	w.run(w.now + idleTime)
	w.drain()
	for _, m := range w.machines {
		if p := m.alive(); p != nil && w.phase.broken == nil {
			p.withinLimits()
		}
	}
}

// idleTime exceeds the interval at which a node considers truncating its log.
const idleTime = 5 * s

// logBytesMax limits the final size of a log. Simulated nodes are configured to retain little of
// it.
const logBytesMax = 4 << 20

func (p *process) withinLimits() {
	st := p.log.log.Stats()
	p.w.hist.counts["log segments"] = max(p.w.hist.counts["log segments"], int(st.Segment))
	p.w.hist.counts["log segments released"] = max(p.w.hist.counts["log segments released"], int(st.OldestSegment)-1)
	if b := st.FileBytes; b > logBytesMax {
		p.w.violate("the log is released", "", "the log of node %d holds %d bytes, more than %d",
			p.m.id, b, logBytesMax)
	}
}

// repairMax is how long the replacement of corrupt replicas may take after the faults end.
const repairMax = 60 * s

// repaired waits until the core reports all partitions as healthy. It applies only to runs that
// have corrupted a disk.
func (w *World) repaired() {
	if len(w.traps.flipped) == 0 || w.phase.broken != nil {
		return
	}
	end := w.now + repairMax
	last := "no response"
	healthy := false
	var look func()
	look = func() {
		w.admin(&kv.AdminRequest{Status: &kv.StatusQuery{}},
			func(a answer) bool { return a.err == nil }, func(a answer) {
				s := a.admin.Status
				last = fmt.Sprintf("%+v %q", s.Partitions, s.Unhealthy)
				healthy = s.Partitions.UnderReplicated+s.Partitions.Unavailable+s.Partitions.Unknown == 0
				if !healthy {
					w.after(500*ms, look)
				}
			})
	}
	look()
	for w.phase.broken == nil && !healthy && w.step(end) {
	}
	if !healthy && !w.lostMachine() {
		w.violate("repair", "", "%d s after the end of all faults: %s", repairMax/s, last)
	}
}

// lostMachine reports whether any machine is permanently lost.
func (w *World) lostMachine() bool {
	return slices.ContainsFunc(w.machines, func(m *machine) bool { return m.dead })
}

// replicasEqual has the leader of every partition compare its replicas, and checks that they are
// equal.
func (w *World) replicasEqual() {
	c := &comparison{w: w, equal: map[kv.PartitionID]bool{}}
	patience := quiesceMax
	if w.lostMachine() || w.hist.counts["rot"]+w.hist.counts["older image"] > 0 {
		// The comparison must time out on the lost replicas before it continues without them.
		patience += 70 * s
	}
	for asked, end := 0, w.now; w.phase.broken == nil && len(c.equal) < len(w.traps.partitions); {
		for ; asked < len(w.traps.partitions); asked++ { // splits may add more meanwhile
			c.ask(w.traps.partitions[asked])
			end = w.now + patience
		}
		if !w.step(end) {
			break
		}
	}
	for _, id := range w.traps.partitions {
		if !c.equal[id] {
			w.violate("replicas equal", "", "partition %d cannot compare its replicas within %d s", id, patience/s)
		}
	}
}

// comparison tracks the final comparison of the replicas of all partitions.
type comparison struct {
	w     *World
	equal map[kv.PartitionID]bool
}

// askAgain is the delay before retrying an incomplete comparison.
const askAgain = 500 * ms

// ask retries a comparison until all replicas have responded. Any difference is a violation.
func (c *comparison) ask(id kv.PartitionID) {
	w := c.w
	again := func() { w.after(askAgain, func() { c.ask(id) }) }
	p, _ := w.leader(id)
	if p == nil {
		again()
		return
	}
	p.admin(&kv.AdminRequest{Check: &kv.CheckQuery{Partition: id}}, func(a answer) {
		if a.err != nil || a.admin == nil || a.admin.Check == nil {
			again()
			return
		}
		if !w.sumsEqual(id, a.admin.Check) {
			again()
			return
		}
		c.equal[id] = true
	})
}

// awaitLeaders runs the simulation until every partition has a leader. The core may move a leader
// at any time, and a newly split partition starts without a leader.
func (w *World) awaitLeaders() {
	led := func() bool {
		var spans []kv.Span
		for _, id := range w.traps.partitions {
			p, _ := w.leader(id)
			if p == nil {
				return false
			}
			if r, ok := p.applier.engine.Replica(id); ok {
				spans = append(spans, r.Descriptor.Span)
			}
		}
		// A span that ends inside its keyspace with no successor shows a split whose upper half is
		// not among the known partitions yet. The ledger would then lack its keys.
		return !w.splits() || !slices.ContainsFunc(spans, func(s kv.Span) bool {
			follows := func(next kv.Span) bool { return bytes.Equal(next.Start, s.End) }
			return kv.Keyspace{ID: s.Start.Keyspace()}.Span().Contains(s.End) && !slices.ContainsFunc(spans, follows)
		})
	}
	for end := w.now + quiesceMax; w.phase.broken == nil && !led() && w.step(end); {
		if w.cfg.charged { // led visits every node for every partition
			w.run(w.now + tickInterval)
		}
	}
}

// ledger reads all versions of all accessed or existing keys from the engine of each partition's
// leader.
func (w *World) ledger() *check.Ledger {
	w.awaitLeaders()
	l := check.NewLedger()
	touched, _ := check.Accesses(&w.hist.ops)
	for _, id := range w.traps.partitions {
		if w.isRevisioned(id) {
			continue // its versions are revisions, not timestamps
		}
		p, _ := w.leader(id)
		if p == nil {
			w.violate("replicas equal", "", "partition %d has no leader at the end", id)
			return l
		}
		if err := p.read(id, touched, l); err != nil {
			w.violate("no fatal errors", "", "reading the engine of node %d: %v", p.m.id, err)
		}
	}
	l.Name()
	return l
}

// read adds all versions of a partition to the ledger.
func (p *process) read(id kv.PartitionID, touched []string, l *check.Ledger) error {
	r, err := p.applier.engine.NewReader()
	if err != nil {
		return err
	}
	defer r.Close()
	st, ok, err := r.ReplicaState(id)
	if err != nil || !ok {
		return err
	}
	l.Complete = max(l.Complete, st.GC)
	span := st.Descriptor.Span
	keys := map[string]bool{}
	for _, k := range touched {
		if span.Contains(kv.Key(k)) {
			keys[k] = true
		}
	}
	for left := span; !left.IsEmpty() && left.Start != nil; {
		rows, resume, _, err := r.Scan(mvcc.ScanArgs{Span: left, Timestamp: mvcc.MaxTimestamp})
		if err != nil {
			return err
		}
		for _, row := range rows {
			keys[string(row.Key)] = true
		}
		left.Start = resume
	}
	for k := range keys { // keys are independent, so iteration order does not matter
		if err := versions(r, kv.Key(k), l); err != nil {
			return err
		}
	}
	return nil
}

// versions adds all versions of a key to the ledger, newest first.
func versions(r *mvcc.Reader, k kv.Key, l *check.Ledger) error {
	for at := mvcc.MaxTimestamp; at > 0; {
		v, ok, err := r.Get(k, at)
		if err != nil || !ok {
			return err
		}
		if v.Expired {
			v.ID = expiryID(v.Timestamp)
		}
		l.Put(string(k), check.Version{
			At: v.Timestamp, ID: v.ID, Value: string(v.Value), Life: v.Lifetime(),
			Deleted: v.Tombstone, Expired: v.Expired,
		})
		at = v.Timestamp - 1
	}
	return nil
}

// judge runs all checks on the history. The linearizability search runs only if the other checks
// pass, because it is very slow on an invalid history.
func (w *World) judge() {
	w.forgetIndex()
	l := w.ledger()
	if w.phase.broken != nil {
		return
	}
	w.hist.ledger = l
	h := &w.hist.ops
	check.NameAppends(h, l)
	findings := check.Cursors(h, l)
	findings = append(findings, check.Serial(h, l)...)
	findings = append(findings, check.Refusals(h, l)...)
	findings = append(findings, check.Collected(h, l.Complete)...)
	findings = append(findings, check.Zones(h)...)
	findings = append(findings, check.Fixed(h)...)
	findings = append(findings, check.Counters(h)...)
	findings = append(findings, check.Sets(h)...)
	var banks []kv.Span
	for i := range w.cfg.Partitions {
		banks = append(banks, w.span(i, "acc"))
	}
	findings = append(findings, check.Totals(h, banks, bankTotal)...)
	findings = append(findings, w.judgeTransactions()...)
	findings = append(findings, check.Feeds(w.hist.feeds, l)...)
	findings = append(findings, w.judgeExpiring(l)...)
	if len(findings) == 0 {
		linear, skipped := check.Linear(h)
		findings = append(findings, linear...)
		w.hist.counts["keys not searched"] += skipped
	}
	if len(findings) > 0 {
		f := findings[0]
		w.violate(f.Check, f.Key, "%s", f.Story())
		for _, o := range f.Ops {
			if o != nil {
				w.phase.broken.include(o.Call, o.Return)
			}
		}
	}
}
