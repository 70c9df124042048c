package sim

import (
	"slices"

	"github.com/kvd-db/kvd/internal/node"
	"github.com/kvd-db/kvd/kv"
)

// eventLoop simulates one event loop of a process: a node.Node and its inbox. Each loop runs and
// stalls independently. A turn is one iteration of the loop.
type eventLoop struct {
	p       *process
	index   int
	node    *node.Node
	inbox   [][]input     // by source
	open    []source      // the sources that have inputs, in ascending order
	waiting int           // inputs in the inbox
	due     bool          // a turn is scheduled
	stalled ns            // this loop is stalled until this time
	turned  ns            // time of the last turn
	frozen  *node.Effects // effects of the last turn, deferred by a pause
	ticked  ns            // time of the last tick
	usage   usage
	cpu     cpu
	alarmed bool // a wakeup before the next tick is scheduled
}

// at returns the loop that owns a partition.
func (p *process) at(id kv.PartitionID) *eventLoop { return p.loops[id.Loop(len(p.loops))] }

// every posts an input to all loops.
func (p *process) every(from source, in func(n *node.Node, now kv.Instant)) {
	for _, l := range p.loops {
		l.post(from, func(now kv.Instant) { in(l.node, now) })
	}
}

// observed returns the newest timestamp that any loop has observed.
func (p *process) observed() (t kv.Timestamp) {
	for _, l := range p.loops {
		t = max(t, l.node.Observed())
	}
	return t
}

// lease returns the local replica's view of its lease.
func (p *process) lease(id kv.PartitionID) (term kv.Term, until kv.Instant, leads bool) {
	return p.at(id).node.Lease(id)
}

// byLoop groups items by the loop that owns their partition, and preserves their order.
func byLoop[T any](p *process, all []T, partition func(T) kv.PartitionID) [][]T {
	if len(p.loops) == 1 {
		return [][]T{all}
	}
	parts := make([][]T, len(p.loops))
	for _, x := range all {
		l := partition(x).Loop(len(p.loops))
		parts[l] = append(parts[l], x)
	}
	return parts
}

// post queues an input and schedules a turn.
func (l *eventLoop) post(from source, in input) {
	if l.p.dead {
		return
	}
	for int(from) >= len(l.inbox) {
		l.inbox = append(l.inbox, nil)
	}
	if len(l.inbox[from]) == 0 {
		at, _ := slices.BinarySearch(l.open, from)
		l.open = slices.Insert(l.open, at, from)
	}
	l.inbox[from] = append(l.inbox[from], in)
	l.waiting++
	l.wake()
}

// stillUntil returns the time until which the loop is paused or stalled.
func (l *eventLoop) stillUntil() ns { return max(l.p.pauses.paused, l.stalled) }

func (l *eventLoop) wake() {
	if l.due || l.p.dead || l.waiting == 0 {
		return
	}
	l.due = true
	w := l.p.w
	if w.now < l.cpu.until { // a busy loop does not sleep between turns
		w.after(l.cpu.until-w.now, l.turn)
		return
	}
	delayMax := turnDelayMax
	if w.cfg.charged && w.phase.stopped {
		// The final checks measure no latency, and a turn for each heartbeat would dominate their cost.
		delayMax = tickInterval
	}
	w.after(max(w.between(turnDelayMin, delayMax), l.stillUntil()-w.now), l.turn)
}

// turn passes a random number of queued inputs to the node, and executes the resulting effects.
func (l *eventLoop) turn() {
	p := l.p
	l.due = false
	if p.dead {
		return
	}
	if p.w.now < l.stillUntil() {
		l.wake()
		return
	}
	l.thaw()
	now := p.m.clock.now() // read after all inputs have arrived
	taken := uint64(0)
	n := 1 + p.w.rng.IntN(inputsPerTurn)
	if p.w.cfg.charged {
		n = l.waiting // as the host does
	}
	for ; n > 0 && l.waiting > 0; n-- {
		l.take()(now)
		taken++
		if p.dead {
			return
		}
	}
	l.turned = p.w.now
	p.w.trace.note(1, uint64(l.index)<<32|uint64(p.m.id), taken, uint64(now))
	fx := l.node.Flush(now)
	p.w.elected(l)
	l.compatible()
	l.setAlarm()
	if p.w.cfg.charged {
		l.cpu.charge(p.w.now, taken, fx)
	}
	if p.pauses.freeze > 0 {
		d := p.pauses.freeze
		p.pauses.freeze = 0
		p.pause(d)
		l.frozen = fx
		p.w.after(d, l.thaw)
		return
	}
	if p.w.cfg.charged {
		l.frozen = fx
		p.w.after(l.cpu.until-p.w.now, l.thaw)
	} else {
		l.effects(fx)
	}
	l.wake()
}

// setAlarm schedules a turn if the node wants one before its next tick, as the host's ticker does.
func (l *eventLoop) setAlarm() {
	if every := ns(l.node.TickEvery()); every < tickInterval && !l.alarmed {
		l.alarmed = true
		l.p.w.hist.counts["paced batch"]++
		l.p.w.after(every, func() {
			l.alarmed = false
			l.post(fromLoops, func(kv.Instant) {})
		})
	}
}

// thaw executes the effects that a pause or a CPU charge has deferred. They must precede the next
// turn, even if the end of the faults shortens the pause.
func (l *eventLoop) thaw() {
	if fx := l.frozen; fx != nil {
		l.frozen = nil
		l.effects(fx)
	}
}

// take dequeues the oldest input of a random source, or any input of fromAnywhere.
func (l *eventLoop) take() input {
	rng := l.p.w.rng
	pick := rng.IntN(len(l.open))
	from := l.open[pick]
	q := l.inbox[from]
	if from == fromAnywhere {
		at := rng.IntN(len(q))
		q[0], q[at] = q[at], q[0]
	}
	in := q[0]
	q[0] = nil
	l.inbox[from] = q[1:]
	if len(q) == 1 {
		l.inbox[from] = q[:0]
		l.open = slices.Delete(l.open, pick, pick+1)
	}
	l.waiting--
	return in
}

// stall stops the loop for d, while the rest of the process continues.
func (l *eventLoop) stall(d ns) {
	w := l.p.w
	if l.p.dead {
		return
	}
	l.stalled = max(l.stalled, w.now+d)
	w.hist.counts["loop stalled"]++
	w.trace.note(48, uint64(l.p.m.id), uint64(l.index), uint64(d))
	w.trace.line("node %d: loop %d of %d stands still for %dms", l.p.m.id, l.index, len(l.p.loops), d/ms)
}

// tick simulates the loop's timer. A paused process misses ticks.
func (l *eventLoop) tick() {
	p := l.p
	if p.dead {
		return
	}
	if p.w.now >= p.pauses.paused && len(l.inbox[fromTimer]) == 0 &&
		p.w.now-l.ticked >= p.m.clock.span(ns(l.node.TickEvery())-tickInterval/2) {
		l.ticked = p.w.now
		if l.index == 0 {
			p.log.probe()
			p.watchLoops()
		}
		l.post(fromTimer, l.tickNow)
	}
	p.w.after(p.m.clock.span(tickInterval), l.tick)
}

func (l *eventLoop) tickNow(now kv.Instant) {
	if len(l.p.loops) > 1 {
		l.node.Observe(now, l.p.observed())
	}
	l.measure(now)
	l.node.DiskTimes(now, l.p.log.meter.Times(now))
	l.node.Tick(now, l.p.m.clock.wallMillis())
}

// watchLoops notifies loop 0 when another loop stalls, and when all loops run again (L9).
func (p *process) watchLoops() {
	stalled := false
	for _, l := range p.loops[1:] {
		stalled = stalled || p.loops[0].turned-l.turned > ns(p.w.params().SupportDuration)/2
	}
	if stalled == p.pauses.stalled {
		return
	}
	p.pauses.stalled = stalled
	p.w.trace.line("node %d: a loop stands still: %v", p.m.id, stalled)
	p.loops[0].post(fromTimer, func(now kv.Instant) { p.loops[0].node.LoopStalled(now, stalled) })
}

// effects executes the effects of a turn.
func (l *eventLoop) effects(fx *node.Effects) {
	p := l.p
	if p.dead {
		return
	}
	for i := range fx.Sends {
		x := &fx.Sends[i]
		if x.Guard != nil && !x.Guard.Holds(p.m.clock.now()) ||
			x.Message.TimestampRequest != nil && p.w.now < p.pauses.drawsLost {
			continue
		}
		if x.Message.TimestampGrant != nil && p.w.cfg.direct {
			x.Message.TimestampGrant.Pause = 0
		}
		if p.host != nil {
			p.host.links.send(x.To, &x.Message)
		} else if x.To != p.m.stranger {
			p.w.net.send(p.m.id, x.To, &x.Message)
		}
	}
	p.log.add(fx.Appends)
	p.applier.add(fx.Applies)
	p.readers.add(fx.Reads)
	for _, r := range fx.Replies {
		p.requests.reply(r)
	}
	for _, r := range fx.AdminReplies {
		p.requests.adminReply(r)
	}
	for i := range fx.Snapshots {
		p.sendSnapshot(&fx.Snapshots[i])
	}
	l.housekeeping(fx)
	l.node.Recycle(fx)
}

// housekeeping executes the background effects, for which no request waits.
func (l *eventLoop) housekeeping(fx *node.Effects) {
	p := l.p
	for _, s := range fx.Discards {
		p.snapshots.discard(s)
	}
	for _, d := range fx.Digests {
		p.later(p.w.between(us, 5*ms), func() {
			d.Run(nil)
			l.post(fromAnywhere, func(now kv.Instant) { l.node.DigestDone(now, d) })
		})
	}
	for _, c := range fx.Collects {
		p.later(p.w.between(us, 5*ms), func() {
			p.threads.run(c.Partition(), jobThread, func() { c.Run(p.applier.engine) }, func() {
				l.post(fromAnywhere, func(now kv.Instant) { l.node.Collected(now, c) })
			})
		})
	}
	if t := fx.Plan; t != nil {
		p.later(p.w.between(us, 50*ms), func() {
			t.Run()
			l.post(fromAnywhere, func(now kv.Instant) { l.node.Planned(now, t) })
		})
	}
	if slices.ContainsFunc(fx.Nodes, func(n kv.NodeInfo) bool { return n.ID == p.m.stranger }) {
		p.m.stranger = 0
	}
	for _, r := range fx.Expiry {
		p.leasesMet = append(p.leasesMet, r.Leases...)
	}
	if fx.ReleaseLog != 0 {
		p.log.release(p.low.Raise(l.index, fx.ReleaseLog))
	}
	if fx.FlushEngine {
		p.applier.flush()
	}
	for _, f := range fx.Faulty {
		p.w.faulty(p, f)
	}
	if p.host != nil {
		p.host.node.effects(l, fx)
	} else if v := fx.Versions; v != nil {
		p.markLater(*v)
	}
	if fx.Contradiction != "" && p.w.site == nil {
		p.w.violate("leaders have all committed entries", "", "node %d: %s", p.m.id, fx.Contradiction)
	}
	if fx.Unknown != nil {
		p.w.fatal(p, "a newer program is needed", fx.Unknown)
	}
	if c := fx.Core; c != nil {
		for _, o := range p.loops[1:] {
			o.post(fromLoops, func(now kv.Instant) { o.node.CoreLeader(now, *c) })
		}
	}
}
