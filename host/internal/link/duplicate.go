package link

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"sync"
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

// instance identifies one process of a node, as reported in its handshake.
type instance struct {
	incarnation uint64
	id          uint64 // random per process; 0 in protocol 7, where address is used instead
	address     string
}

func instanceOf(h *Handshake) instance { return instance{h.Incarnation, h.Instance, h.Address} }

// same reports whether l and o are the same process.
func (l instance) same(o instance) bool {
	if l.id != 0 && o.id != 0 {
		return l.id == o.id
	}
	return l.incarnation == o.incarnation && l.address == o.address
}

// yields reports whether process l must exit in favor of o, which has the same node ID. The lower
// incarnation exits, or else the lower instance ID, so both reach the same decision.
func (l instance) yields(o instance) bool {
	if l.incarnation != o.incarnation {
		return l.incarnation < o.incarnation
	}
	return l.id < o.id
}

// duplicateError notifies a process that a peer has accepted another process under the same node
// ID.
type duplicateError struct {
	node  kv.NodeID
	self  string // address of the refused process
	other instance
}

// DuplicateError returns the error for a process at address self that has found another process
// with its node ID at address other.
func DuplicateError(node kv.NodeID, self, other string) error {
	return &duplicateError{node: node, self: self, other: instance{address: other}}
}

func (e *duplicateError) Error() string {
	if e.other.address == e.self {
		return fmt.Sprintf("the cluster knows a later start of node %d at %s, so this process is a copy of it: its data directory was cloned or restored from an old copy; put the newer directory back, or restart with an empty directory to join as a new node", e.node, e.self)
	}
	there := "at " + e.other.address
	if e.other.address == "" {
		there = "elsewhere"
	}
	return fmt.Sprintf("the cluster already knows node %d %s, and the process at %s is a copy of it: its data directory was cloned or restored from an old copy; keep the node %s, and restart the process at %s with an empty directory to join as a new node; if its directory is the newer one, stop the other node instead, and start this one again",
		e.node, there, e.self, there, e.self)
}

// decodeReleasedDuplicate parses the refusal that a protocol 7 peer sends when it has accepted a
// process with a newer incarnation. That text does not include the other process's address. It
// returns nil for any other refusal.
func decodeReleasedDuplicate(why, self string) *duplicateError {
	e := &duplicateError{self: self}
	var mine uint64
	if n, _ := fmt.Sscanf(why, "node %d has been started again since (incarnation %d, this is %d)", &e.node, &e.other.incarnation, &mine); n != 3 {
		return nil
	}
	return e
}

// The response to a duplicate is [verdictDuplicate][incarnation 8][instance 8][node 8][address].
// All fields describe the accepted process.
const (
	verdictDuplicate   = byte(4)
	duplicateHeadBytes = 24
)

func (e *duplicateError) append(b []byte) []byte {
	b = binary.BigEndian.AppendUint64(b, e.other.incarnation)
	b = binary.BigEndian.AppendUint64(b, e.other.id)
	b = binary.BigEndian.AppendUint64(b, uint64(e.node))
	return append(b, e.other.address...)
}

// refuseDuplicate notifies the sender, in its protocol version, that another process has been
// accepted under its node ID.
func (l *link) refuseDuplicate(protocol uint32, e *duplicateError) error {
	if protocol == protocolFixed {
		return l.refuse(protocol, kv.Errorf(kv.Denied, "%v", e))
	}
	_ = l.answer(e.append([]byte{verdictDuplicate}))
	return e
}

// decodeDuplicate decodes the bytes that follow verdictDuplicate.
func decodeDuplicate(b []byte, self string) error {
	if len(b) < duplicateHeadBytes || len(b) > duplicateHeadBytes+kv.AddressBytesMax {
		return errors.New("cannot decode the handshake response")
	}
	return &duplicateError{node: kv.NodeID(binary.BigEndian.Uint64(b[16:])), self: self, other: instance{
		incarnation: binary.BigEndian.Uint64(b), id: binary.BigEndian.Uint64(b[8:]), address: string(b[duplicateHeadBytes:]),
	}}
}

// duplicateGracePeriod is how long a process that is refused as a duplicate, but need not yield,
// keeps retrying before it acts. The period is at least twice the support duration, because a peer
// considers a vanished machine alive for one support duration.
const duplicateGracePeriod = 3 * time.Second

// duplicateWatch decides whether this process must exit after a peer has refused it as a duplicate.
// The process that yields exits immediately. The other one continues as long as it has a link to
// any node, since its duplicate will be refused by that node and exit. If it has no link for the
// grace period, it arrived second everywhere and exits.
//
// Peers that accepted the duplicate keep refusing this process after the duplicate has exited. The
// process then takes a new incarnation, so that they accept it as a restart.
type duplicateWatch struct {
	self             func() Handshake
	fail             func(error)
	renewIncarnation func() // increments the incarnation for later handshakes

	mu         sync.Mutex
	aloneSince time.Time // first refusal while no link was open; zero if none
	refusedAt  time.Time // first refusal while other links were open; zero if none
}

// linkChanged is called with the error of a failed link, or with nil when a link opens. linked says
// whether this process has any open link.
func (t *duplicateWatch) linkChanged(err error, linked bool, now time.Time) {
	if t == nil {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	e := (*duplicateError)(nil)
	if linked {
		t.aloneSince = time.Time{}
	}
	if !errors.As(err, &e) {
		return
	}
	self := t.self()
	grace := max(duplicateGracePeriod, 2*self.Support)
	switch {
	case instanceOf(&self).yields(e.other):
		t.fail(kv.Errorf(kv.Denied, "%v", e))
	case linked && t.refusedAt.IsZero():
		t.refusedAt = now
	case linked && now.Sub(t.refusedAt) > grace:
		t.refusedAt = time.Time{}
		t.renewIncarnation()
	case linked:
	case t.aloneSince.IsZero():
		t.aloneSince = now
	case now.Sub(t.aloneSince) > grace:
		t.fail(kv.Errorf(kv.Denied, "%v", e))
	}
}

// linked reports whether any outgoing link is open.
func (p *Peers) linked() bool {
	for _, x := range p.All() {
		if x.up.Load() {
			return true
		}
	}
	return false
}

// AwaitLink blocks until a link to another node is open, or for long enough that this process would
// have failed if it were a duplicate. It keeps a duplicate's address out of the registry.
func (p *Peers) AwaitLink(ctx context.Context) {
	const pollInterval = 20 * time.Millisecond
	for end := time.Now().Add(2 * duplicateGracePeriod); len(p.All()) > 0 && !p.linked() && time.Now().Before(end); {
		select {
		case <-ctx.Done():
			return
		case <-time.After(pollInterval):
		}
	}
}
