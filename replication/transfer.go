package replication

import (
	"fmt"
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvd-db/kvd/kv"
)

// transfer hands a leadership over to another voter. successor.go has the choice of that voter.
type transfer struct {
	group *Group
	why   string // why the leadership is being given up, for the operator log

	// successor is the target of a transfer that waits for the proposals to commit. It is 0 if
	// there is no transfer or Raft has already been told to start it.
	successor kv.ReplicaID
	// noTransferUntil is the time before which a lagging applier causes no further transfer. It
	// outlasts the leadership.
	noTransferUntil kv.Instant
	// reconnectAt is the same for transfers to a better connected voter.
	reconnectAt kv.Instant
}

func (t *transfer) end() {
	t.why = ""
	t.successor = 0
}

// yield transfers the leadership because of a problem on this node, which then rests.
func (t *transfer) yield(why string) {
	g := t.group
	if len(g.conf.Voters) == 1 && !g.joint() {
		return
	}
	g.set.health.rest(g.set.env.Now())
	t.why = why
	g.TransferOrStepDown()
}

// TransferOrStepDown transfers leadership to the best available voter, however far behind its log
// is, or steps down if there is none. It is meant for a leader that must stop leading.
func (g *Group) TransferOrStepDown() {
	if len(g.conf.Voters) == 1 && !g.joint() {
		// A sole voter has no successor and cannot step down, so it must keep its lease.
		return
	}
	if best := g.lead.transfer.bestSuccessor(); best == 0 || !g.lead.transfer.begin(best) {
		g.lead.lease.giveUp()
		g.StepDown()
	}
}

// Transfer starts a leadership transfer to the given voter. If that voter could not take over
// promptly, Transfer changes nothing and returns an error with the reason.
func (g *Group) Transfer(to kv.ReplicaID) *kv.Error {
	if err := g.lead.transfer.checkSuccessor(to); err != nil {
		return err
	}
	// Voters can lag for as long as the load lasts, so a drain must not wait for all of them.
	if g.healthOf(to).report.Lagging && g.lead.transfer.promptSuccessor() != 0 {
		return kv.Errorf(kv.Unavailable,
			"node %d cannot lead partition %d yet because it is still applying earlier writes",
			g.nodeOf(to), g.id).
			WithRemedy("; try again later or choose another node")
	}
	g.lead.transfer.begin(to)
	return nil
}

// begin starts a leadership transfer to a voter and reports whether it did. It first gives up
// the lease for the rest of the term, because followers vote in a transfer despite their promises
// of support (L37).
func (t *transfer) begin(to kv.ReplicaID) bool {
	g := t.group
	if g.status.role != Leader || to == g.replica || !slices.Contains(g.conf.Voters, uint64(to)) {
		return false
	}
	if t.why == "" {
		t.why = fmt.Sprintf("transferred leadership to node %d", g.nodeOf(to))
	}
	g.lead.lease.giveUp()
	g.wake()
	g.lead.appends.hurry() // the successor may be a spare
	t.successor = to
	t.proceed(false)
	return true
}

// proceed tells Raft to transfer leadership to the chosen successor once all proposals
// are committed, so that the clients waiting for them get their responses first (L37). If now is
// set, it does not wait.
func (t *transfer) proceed(now bool) {
	g := t.group
	if to := t.successor; to != 0 && (now || g.lead.pendingSince == 0) {
		t.successor = 0
		g.rn.TransferLeader(uint64(to))
		g.markDirty()
	}
}

// HandsOver reports whether the leader has begun to transfer its leadership. It appends no more
// entries in this term.
func (g *Group) HandsOver() bool { return g.Leads() && g.lead.lease.givenUp() }

// StepDown turns a leader into a follower with no known leader. The first MsgCheckQuorum marks all
// followers inactive, and the second finds no quorum (L41). A sole voter cannot step down.
func (g *Group) StepDown() {
	for range 2 {
		g.stepLocal(raftpb.MsgCheckQuorum)
	}
	g.refresh()
	g.markDirty()
}
