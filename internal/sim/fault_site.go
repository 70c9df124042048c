package sim

// callKind distinguishes the calls between hosts, whose faults differ within a run.
type callKind int

const (
	helloCall callKind = iota
	formCall
	adminCall
	linkCall
	callKinds
)

// trouble holds the probabilities of the faults that disturb the start of a node.
type trouble struct {
	lose, late [callKinds]float64 // of a request or a response
	slowSync   float64            // of each sync of the store file or the witness file
	crash      float64            // before and after such a file becomes durable
	reshuffle  float64            // of another partition, at the same moments of a first start
	machines   []*machine         // those that a partition divides

	delayed *machine // its lists of founders are held until release is called
	held    []func()
}

const (
	callDelayMax = 3 * s // three times the timeout of most calls
	syncDelayMax = 400 * ms
	untilHealed  = 3600 * s
)

// beginTrouble picks the faults for a part of a script. Each kind is absent in some runs, so that it
// cannot mask the others.
func (x *site) beginTrouble() {
	x.trace.line("operator: faults begin")
	x.net.quiet = false
	x.trouble = trouble{slowSync: pick(x.World, 0, 0.1, 0.5), crash: pick(x.World, 0, 0.02, 0.15)}
	for kind := range callKinds {
		x.trouble.lose[kind] = pick(x.World, 0, 0, 0.03, 0.3)
		x.trouble.late[kind] = pick(x.World, 0, 0, 0.03, 0.3)
	}
}

// endTrouble ends all faults. Late calls can still arrive.
func (x *site) endTrouble() {
	x.trace.line("operator: faults end")
	x.release()
	x.trouble = trouble{}
	x.net.heal()
}

// release delivers the lists of founders that were held.
func (x *site) release() {
	for _, deliver := range x.trouble.held {
		x.after(x.net.delay(), deliver)
	}
	x.trouble.delayed = nil
	x.trouble.held = nil
}

// disturbCall picks the fate of a request or a response. x may be nil.
func (x *site) disturbCall(kind callKind) (delay ns, lost bool) {
	switch {
	case x == nil:
	case x.chance(x.trouble.lose[kind]):
		x.hist.counts["call lost"]++
		return 0, true
	case x.chance(x.trouble.late[kind]):
		x.hist.counts["call late"]++
		return x.upTo(callDelayMax), false
	}
	return 0, false
}

// disturbSync injects faults at a sync of a host's files, and returns its extra duration. x may be nil.
func (x *site) disturbSync(h *host) ns {
	if x == nil {
		return 0
	}
	if x.chance(x.trouble.crash) {
		x.hist.counts["crash at an update"]++
		h.later(0, func() { h.m.crash(x.downTime()) })
	}
	if !h.store.Formatted && x.chance(x.trouble.reshuffle) {
		x.after(0, x.reshuffle)
	}
	if x.chance(x.trouble.slowSync) {
		return x.upTo(syncDelayMax)
	}
	return 0
}

// isolate cuts some machines off from all others, until the network is healed.
func (x *site) isolate(group ...*machine) {
	x.trace.line("operator: cut off %v", addressesOf(group))
	for _, a := range group {
		x.cutOff(a, except(x.machines, group...)...)
	}
}

// cutOff cuts the links between one machine and some others, until the network is healed.
func (x *site) cutOff(a *machine, others ...*machine) {
	for _, b := range others {
		x.net.cutBoth(a.id, b.id, untilHealed, false)
	}
}

// reshuffle replaces the current partition by none, by two groups, or by cuts between some pairs, in
// which case majorities can overlap.
func (x *site) reshuffle() {
	machines := shuffled(x.World, x.trouble.machines)
	if len(machines) == 0 {
		return
	}
	x.hist.counts["partition"]++
	x.trace.line("operator: heal the network")
	x.net.mend()
	switch x.rng.IntN(3) {
	case 1:
		x.isolate(machines[:len(machines)/2]...)
	case 2:
		for i, a := range machines {
			for _, b := range machines[:i] {
				if x.chance(0.35) {
					x.cutOff(a, b)
				}
			}
		}
	}
}

// partitionFor runs for d, while the partitions between some machines change at random moments and at
// the durable steps of a first start.
func (x *site) partitionFor(d ns, machines []*machine) {
	x.trouble.machines = machines
	x.trouble.reshuffle = pick(x.World, 0, 0.1, 0.4)
	for end := x.now + d; x.now < end; x.sleep(min(x.upTo(12*s), end-x.now)) {
		x.reshuffle()
	}
}
