// Package peering decides at which address a node looks for a peer (addressbook.go), and which of two
// processes with one node ID may keep its links (duplicate.go).
//
// The host's links and the simulator's both follow these decisions. The package starts no goroutine
// and reads no clock.
package peering

import (
	"fmt"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// Two processes can claim the same node ID if a machine was cloned, or if a copy of a data
// directory was started alongside or instead of the original. Each would acknowledge writes and
// vote on behalf of both. A receiver tells them apart by the incarnation, instance ID and address
// in their handshakes. When a different process connects under a known node ID:
//   - It is accepted as a restart if its incarnation is higher and the link of the known process
//     has closed or been silent for a while.
//   - Otherwise it is refused as a duplicate, and the refusal identifies the known process.
//
// An incarnation is durable before any peer sees it, so a restart from the same directory never
// reuses one. An equal or lower incarnation therefore proves that the directory is a copy, even if
// the original is gone. Such a copy may lack writes that the original acknowledged.

// Instance identifies one process of a node, as reported in its handshake.
type Instance struct {
	Incarnation uint64
	ID          uint64 // random per process; 0 if unknown, and Address is then used instead
	Address     string
}

// Same reports whether l and o are the same process.
func (l Instance) Same(o Instance) bool {
	if l.ID != 0 && o.ID != 0 {
		return l.ID == o.ID
	}
	return l.Incarnation == o.Incarnation && l.Address == o.Address
}

// Duplicates reports whether a receiver must refuse l, given the process that it has accepted under
// the same node ID. alive is set while that process's link is open and not silent.
func (l Instance) Duplicates(accepted Instance, alive bool) bool {
	return !l.Same(accepted) && (l.Incarnation <= accepted.Incarnation || alive)
}

// Yields reports whether process l must exit in favor of o, which has the same node ID. The lower
// incarnation exits, or else the lower instance ID, so both reach the same decision.
func (l Instance) Yields(o Instance) bool {
	if l.Incarnation != o.Incarnation {
		return l.Incarnation < o.Incarnation
	}
	return l.ID < o.ID
}

// Duplicate is the error of a process that has learned of another process with the same node ID.
type Duplicate struct {
	Node  kv.NodeID
	Self  string // address of the refused process
	Other Instance
}

// DuplicateError returns the error for a process at address self that has found another process
// with its node ID at address other.
func DuplicateError(node kv.NodeID, self, other string) error {
	return &Duplicate{Node: node, Self: self, Other: Instance{Address: other}}
}

func (e *Duplicate) Error() string {
	if e.Other.Address == e.Self {
		return fmt.Sprintf("the cluster knows a later start of node %d at %s, so this process is a copy of it: its data directory was cloned or restored from an old copy; put the newer directory back, or restart with an empty directory to join as a new node", e.Node, e.Self)
	}
	there := "at " + e.Other.Address
	if e.Other.Address == "" {
		there = "elsewhere"
	}
	return fmt.Sprintf("the cluster already knows node %d %s, and the process at %s is a copy of it: its data directory was cloned or restored from an old copy; keep the node %s, and restart the process at %s with an empty directory to join as a new node; if its directory is the newer one, stop the other node instead, and start this one again",
		e.Node, there, e.Self, there, e.Self)
}

// GracePeriod is how long a process that is refused as a duplicate, but need not yield, keeps
// retrying before it acts. The period is at least twice the support duration, because a peer
// considers a vanished machine alive for one support duration.
const GracePeriod = 3 * time.Second

// Action is what a process does after a peer has refused it as a duplicate.
type Action int

const (
	// Retry opens the link again.
	Retry Action = iota
	// Renew takes a new incarnation before the next attempt.
	Renew
	// Exit ends the process.
	Exit
)

// DuplicateWatch decides whether this process must exit after a peer has refused it as a duplicate.
// The process that yields exits immediately. The other one continues as long as it has a link to
// any node, since its duplicate will be refused by that node and exit. If it has no link for the
// grace period, it arrived second everywhere and exits.
//
// Peers that accepted the duplicate keep refusing this process after the duplicate has exited. The
// process then takes a new incarnation, so that they accept it as a restart.
//
// The zero value is ready to use. It is not safe for concurrent use.
type DuplicateWatch struct {
	aloneSince time.Time // first refusal while no link was open; zero if none
	refusedAt  time.Time // first refusal while other links were open; zero if none
}

// Linked records that the process has an open link.
func (t *DuplicateWatch) Linked() { t.aloneSince = time.Time{} }

// Refused records that a peer has refused self in favor of other. linked says whether self has any
// open link.
func (t *DuplicateWatch) Refused(self, other Instance, support time.Duration, linked bool, now time.Time) Action {
	grace := max(GracePeriod, 2*support)
	switch {
	case self.Yields(other):
		return Exit
	case linked && t.refusedAt.IsZero():
		t.refusedAt = now
	case linked && now.Sub(t.refusedAt) > grace:
		t.refusedAt = time.Time{}
		return Renew
	case linked:
	case t.aloneSince.IsZero():
		t.aloneSince = now
	case now.Sub(t.aloneSince) > grace:
		return Exit
	}
	return Retry
}
