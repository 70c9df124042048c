package sim

import (
	"github.com/kvd-db/kvd/internal/witness"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/node"
)

// witnessThread does the host's part of rules L94 to L97 for one process. Only some scenarios have
// one, because witnesses would hide the bugs in the other defenses against lost log records.
type witnessThread struct {
	p        *process
	state    witness.State
	accepted map[*process]bool // the senders whose handshake has passed
	ticks    int
}

// The host's intervals for reporting the progress of its log, and for saving that of its peers.
const (
	progressEvery    = 100 * ms
	witnessSaveTicks = 20
)

// startWitness loads the machine's witness file and begins a run.
func startWitness(p *process, boot *node.Boot) *witnessThread {
	t := &witnessThread{p: p, accepted: map[*process]bool{}}
	if file := p.m.witnessFile; file != nil {
		var err error
		if t.state, err = witness.Decode(file); err != nil {
			p.w.violate("codec", "", "node %d cannot decode its witness file: %v", p.m.id, err)
		}
	}
	if t.state.RolledBack {
		t.state.GiveUp(p.w.rng.Uint64(), boot.Held())
	}
	t.state.Begin(p.w.rng.Uint64(), p.log.log.Stats().Durable)
	boot.Outdated = t.state.Outdated
	t.save()
	p.later(progressEvery, t.tick)
	return t
}

func (t *witnessThread) save() { t.p.m.witnessFile = t.state.Encode() }

func (t *witnessThread) tick() {
	p, own := t.p, &t.state.Own
	if end := p.log.log.Stats().Durable; end > own.End {
		own.End = end
		for _, m := range p.w.machines {
			if m != p.m {
				p.w.net.send(p.m.id, m.id, &node.Message{Progress: &node.Progress{Run: own.Current().ID, End: end}})
			}
		}
	}
	if t.ticks++; t.ticks%witnessSaveTicks == 0 {
		t.save()
	}
	p.later(progressEvery, t.tick)
}

// admits reports whether a message of the sender may be delivered. The first message stands for the
// handshake. A sender that is refused restarts, and gives up its replicas.
func (t *witnessThread) admits(sender *process) bool {
	if t == nil || t.accepted[sender] {
		return true
	}
	if t.p.dead || sender.dead {
		return false
	}
	w, m, history := t.p.w, sender.m, sender.witness.state.Own
	if t.state.Judge(m.id, history) == witness.Continues {
		t.state.Remember(m.id, history)
		t.accepted[sender] = true
		return true
	}
	if !m.rolledBack {
		w.violate("intact directories are accepted", "", "node %d takes the directory of node %d for an old copy", t.p.m.id, m.id)
	}
	w.hist.counts["rollback witnessed"]++
	m.rolledBack, sender.witness.state.RolledBack = false, true
	sender.witness.save()
	m.crash(20 * ms)
	return false
}

func (t *witnessThread) progressed(from kv.NodeID, p *node.Progress) {
	if t.state.Advance(from, p.Run, p.End, p.Served) {
		t.save()
	}
}
