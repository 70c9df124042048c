package lifecycle

import (
	"cmp"
	"slices"
	"time"

	"github.com/kvd-db/kvd/internal/node"
	"github.com/kvd-db/kvd/internal/recovery/witness"
	"github.com/kvd-db/kvd/kv"
)

const (
	// ProgressEvery is the interval at which a node tells its peers how far its log is durable. A
	// rollback by less than that is left to the partitions' leaders to detect.
	ProgressEvery = 100 * time.Millisecond
	// witnessSaveEvery bounds what a witness forgets in a crash. Each save costs two syncs.
	witnessSaveEvery = 2 * time.Second
)

var (
	// ErrRolledBack refuses a sender that has lost log records which the receiver remembers.
	ErrRolledBack error = kv.Errorf(kv.Denied, "the data directory is an old copy")

	errHalted = kv.Errorf(kv.Unavailable, "this node is stopping; use another node")
)

// continuity is the state with which a node verifies that its data directory and those of its peers
// continue where they left off (rules L94 to L100).
type continuity struct {
	startedWith Store // as of the beginning of the current run

	// halted is set when the running node must stop, because its directory was rolled back or
	// contradicts the cluster. No more messages may be delivered to it.
	halted  bool
	unsaved bool // an early save is due
	doubted bool // an early survey is due

	// shared holds the addresses that led to several processes when they were last surveyed.
	shared map[string]bool

	// sides is nil until a fork is known. It then says of each surveyed peer whether it continues this
	// node's history.
	sides map[kv.NodeID]bool
	// copies holds the alarm for each served copy, or nil once it is raised.
	copies  map[kv.NodeID]*kv.JoinCluster
	callers []string // further addresses for the next survey
}

// beginRun durably starts a run at the end of the recovered log, and returns the replicas that the
// directory has given up.
func (p *Process) beginRun(
	t Task, end uint64, held map[kv.PartitionID]kv.ReplicaID,
) (outdated map[kv.PartitionID]kv.ReplicaID, err error) {
	p.continuity.startedWith = *p.Machine.Store()
	alone := servesAlone(p.Machine.Store()) && !p.isRolledBack()
	p.Machine.Witness(func(s *witness.State) {
		// The replicas are given up in the same save that starts the new branch. Peers accept any
		// branch that they do not know, so a crash must not leave it with replicas that can still
		// vote.
		if s.RolledBack {
			s.GiveUp(p.Machine.RandomID(), held)
		}
		s.Begin(p.Machine.RandomID(), end)
		if alone {
			s.Serve() // it may acknowledge a write and exit before it first reports its progress
		}
		outdated = s.Outdated
		p.continuity.halted = s.Contradiction != ""
	})
	return outdated, t.SaveWitness()
}

// assumeServed marks the last run of a node that is alone as served. Release 0.4.0 did not mark
// short runs.
func (p *Process) assumeServed() {
	p.Machine.Witness(func(s *witness.State) {
		if len(s.Own.Runs) > 0 && !s.RolledBack {
			s.Serve()
		}
	})
}

func (p *Process) isRolledBack() (yes bool) {
	p.Machine.Witness(func(s *witness.State) { yes = s.RolledBack })
	return yes
}

// History returns the history that this node's handshakes state.
func (p *Process) History() (h witness.History) {
	p.Machine.Witness(func(s *witness.State) { h = s.Own })
	return h
}

// judge returns the verdict on a peer's history.
func (p *Process) judge(peer kv.NodeID, h witness.History) (v witness.Verdict) {
	p.Machine.Witness(func(s *witness.State) { v = s.Judge(peer, h) })
	return v
}

// Admit decides whether to accept a link from a peer that has passed Screen and is no duplicate.
func (p *Process) Admit(peer Peer) error {
	switch {
	case p.continuity.halted:
		return errHalted
	case p.judge(peer.Node, peer.History) != witness.Continues:
		return ErrRolledBack
	case servesAlone(p.Machine.Store()): // this node may not know the peer, and then never dials it
		p.doubt(peer.Address)
	}
	p.Machine.Witness(func(s *witness.State) { s.Remember(peer.Node, peer.History) })
	p.saveSoon()
	return nil
}

// RolledBack handles a refusal with ErrRolledBack that has passed CheckWitness.
func (p *Process) RolledBack(by kv.NodeID) {
	p.markRolledBack(by)
	p.halt()
}

// markRolledBack makes the next run give up the directory's replicas.
func (p *Process) markRolledBack(by kv.NodeID) {
	known := false
	p.Machine.Witness(func(s *witness.State) {
		known = s.RolledBack
		s.RolledBack = true
	})
	if !known {
		p.RareLog.Error("this data directory is an old copy, because another node remembers log records that it lacks; its replicas stop for good and are rebuilt from other nodes. "+
			"If the newer directory still exists, start this node on it instead. If most nodes were rolled back, see kvd recover", "data", p.Data, "witness", by)
	}
}

// Contradict halts the node for good, because it may hold writes that the cluster has lost.
func (p *Process) Contradict(why string) {
	p.Machine.Witness(func(s *witness.State) { s.Contradiction = cmp.Or(s.Contradiction, why) })
	p.halt()
}

func (p *Process) halt() {
	p.continuity.halted = true
	p.Machine.Wake()
}

// Halted reports whether the node must receive nothing more, because it is about to stop.
func (p *Process) Halted() bool { return p.continuity.halted }

// Receive records the progress of a peer's log, and returns the other messages. If ok is false, none
// may be delivered, and the link must close.
func (p *Process) Receive(from kv.NodeID, messages []node.Message) (_ []node.Message, ok bool) {
	if p.continuity.halted || p.continuity.opposes(from) {
		return nil, false
	}
	for i := len(messages) - 1; i >= 0; i-- {
		if m := messages[i].Progress; m != nil {
			p.advance(from, m)
			messages = slices.Delete(messages, i, i+1)
		}
	}
	return messages, true
}

func (p *Process) advance(peer kv.NodeID, m *node.Progress) {
	urgent := false
	p.Machine.Witness(func(s *witness.State) { urgent = s.Advance(peer, m.Run, m.End, m.Served) })
	if urgent {
		p.saveSoon()
	}
}

// Progress must be called every ProgressEvery while the node runs, with the end of its durable log. It
// returns the message for all linked peers, or nil. Once serves is true, only a write changes the
// progress, so an idle node may call it less often.
func (p *Process) Progress(end uint64) (m *node.Progress, serves bool) {
	// A run counts as served once it can vote while the core works. If it later turns out to be an
	// old copy, that decides between rebuilding its replicas and keeping them as a fork (rule L97).
	serves = p.coreHasResponded() && p.Node.Votes() && !p.continuity.halted
	began := false
	p.Machine.Witness(func(s *witness.State) {
		began = serves && s.Serve()
		if run := s.Own.Current(); began || end > s.Own.End {
			s.Own.End = end
			m = &node.Progress{Run: run.ID, End: end, Served: run.Served}
		}
	})
	if began {
		p.saveSoon()
	}
	return m, serves
}

func (p *Process) saveSoon() {
	p.continuity.unsaved = true
	p.Machine.Wake()
}

// persistWitness saves the witness's state periodically, and once more when the task is stopped.
func (p *Process) persistWitness(t Task) {
	for failed := false; !t.Stopped(); {
		p.await(t, p.untilTick(witnessSaveEvery), func() bool { return p.continuity.unsaved })
		p.continuity.unsaved = false
		err := t.SaveWitness()
		if err != nil && !failed {
			p.RareLog.Warn("failed to save the progress of the other nodes' logs; will retry", "error", err)
		}
		failed = err != nil
	}
}
