package mistakes

import (
	"net"
	"slices"
	"syscall"
	"time"
)

// requireQuorum fails if one of the machines, which are a quorum of intact nodes, has exited.
func (r *run) requireQuorum(intact []*machine) {
	for _, m := range intact {
		if m.process != nil && !m.process.running() {
			r.fail("%s belongs to an intact quorum, but ended with %v", m.name, m.process.exit())
		}
	}
}

// verifyQuorum checks that the round's wrong disks, if they are a minority, have stopped no intact
// node. A rollback without a witness may have won over a majority, which endWithAlarm judges.
func (r *run) verifyQuorum() {
	intact := slices.DeleteFunc(r.members(), func(m *machine) bool {
		return m.mounted != m.own || m.own.refusable || m.process != nil && m.contradicts() && len(r.unwitnessed()) > 0
	})
	if wrong := len(r.substitutes) + len(r.forks); wrong > 0 && wrong <= r.size/2 && len(intact) > len(r.machines)/2 {
		r.requireQuorum(intact)
	}
}

// pollInterval is short, so that a client can arrive between two steps of a node's start.
const pollInterval = 2 * time.Millisecond

// awaitListening waits until a machine accepts connections, or its process has ended.
func (r *run) awaitListening(m *machine) {
	for end := time.Now().Add(*stepTimeout); m.process.running(); time.Sleep(pollInterval) {
		conn, err := net.Dial("tcp", m.peer)
		if err == nil {
			r.must(conn.Close())
			return
		}
		if time.Now().After(end) {
			r.fail("%s neither listens nor exits: %v", m.name, err)
		}
	}
}

// bootInOrder cuts the power of the machines. Each then starts after the one before it listens.
func (r *run) bootInOrder(order []*machine) {
	for _, m := range order {
		r.stopWith(m, syscall.SIGKILL)
	}
	for _, m := range order {
		r.start(m)
		r.awaitListening(m)
		time.Sleep(pick(r, []time.Duration{0, time.Second, 2 * time.Second}))
	}
}
