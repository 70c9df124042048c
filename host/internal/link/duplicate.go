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

// Two processes may be the same node: a machine was cloned, or a copy of a data directory was started beside the
// original or instead of it. Each would acknowledge and vote for both. They are told apart by what each process says of itself:
//
//	who was heard under a node's id ──► incarnation, instance, address
//	  another instance, of a larger incarnation, while nothing came from the first for a while:  a restart, heard
//	  another instance otherwise: a copy, which is told who is there, and why it is not heard
//
// An incarnation is durable before anybody hears of it, so no restart of the same directory ever comes with one
// that is known already: an older or an equal one proves a copy, also when the original has gone. What such a
// copy does not know, the original may have acknowledged.

// instance is one process of a node, as it says itself.
type instance struct {
	incarnation uint64
	id          uint64 // drawn at its start; 0: not said (protocol 7), and its address must do
	address     string
}

func instanceOf(h *Handshake) instance { return instance{h.Incarnation, h.Instance, h.Address} }

// same reports whether both are one process.
func (l instance) same(o instance) bool {
	if l.id != 0 && o.id != 0 {
		return l.id == o.id
	}
	return l.incarnation == o.incarnation && l.address == o.address
}

// yields reports which of two instances ends when both are heard by somebody: both come to the same answer.
func (l instance) yields(o instance) bool {
	if l.incarnation != o.incarnation {
		return l.incarnation < o.incarnation
	}
	return l.id < o.id
}

// duplicateError tells a process that another one is heard as the same node.
type duplicateError struct {
	node  kv.NodeID
	self  string // the address of who is told
	other instance
}

// DuplicateError returns the error for a process at address self that has found another process with
// its node ID at address other.
func DuplicateError(node kv.NodeID, self, other string) error {
	return &duplicateError{node: node, self: self, other: instance{address: other}}
}

func (e *duplicateError) Error() string {
	there := "at " + e.other.address
	if e.other.address == "" {
		there = "elsewhere"
	}
	return fmt.Sprintf("the cluster knows node %d %s already, and the one at %s is a copy of it: its data directory was cloned, or restored from an old copy; go on with the one %s, and start that at %s with an empty directory: it comes as a new node",
		e.node, there, e.self, there, e.self)
}

// decodeReleasedDuplicate finds in the refusal of a peer that speaks protocol 7 that it hears another process, of a
// newer incarnation. It does not say at which address.
func decodeReleasedDuplicate(why, self string) *duplicateError {
	e := &duplicateError{self: self}
	var mine uint64
	if n, _ := fmt.Sscanf(why, "node %d has been started again since (incarnation %d, this is %d)", &e.node, &e.other.incarnation, &mine); n != 3 {
		return nil
	}
	return e
}

// The answer to a copy: [verdictDuplicate][incarnation 8][instance 8][node 8][address], all of the one that is heard.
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

// refuseDuplicate tells the sender, who speaks a protocol, that another one is heard in its place.
func (l *link) refuseDuplicate(protocol uint32, e *duplicateError) error {
	if protocol == protocolFixed {
		return l.refuse(protocol, kv.Errorf(kv.Denied, "%v", e))
	}
	_ = l.answer(e.append([]byte{verdictDuplicate}))
	return e
}

// decodeDuplicate reads what an answer says after its verdict.
func decodeDuplicate(b []byte, self string) error {
	if len(b) < duplicateHeadBytes || len(b) > duplicateHeadBytes+kv.AddressBytesMax {
		return errors.New("the answer to the handshake cannot be read")
	}
	return &duplicateError{node: kv.NodeID(binary.BigEndian.Uint64(b[16:])), self: self, other: instance{
		incarnation: binary.BigEndian.Uint64(b), id: binary.BigEndian.Uint64(b[8:]), address: string(b[duplicateHeadBytes:]),
	}}
}

// duplicatePatience is how long a process that yields to nobody goes on when nobody hears it. It is longer with a long
// support duration: for so long a peer takes a machine that has vanished for one that lives.
const duplicateGracePeriod = 3 * time.Second

// duplicateWatch decides in a process that was told of another one whether it must end. One that yields ends at once. The
// other one goes on as long as any node hears it: its copy finds it there, and ends. Without a link it is a
// latecomer, which everybody refuses for the one that was there.
//
// Peers that have heard the copy go on refusing this process when the copy has ended. To them it becomes a restart,
// by a new incarnation.
type duplicateWatch struct {
	self             func() Handshake
	fail             func(error)
	renewIncarnation func() // takes a new incarnation for the handshakes to come

	mu         sync.Mutex
	aloneSince time.Time // that this process was refused so and had no link; zero: not
	refusedAt  time.Time // that it was refused first, although others hear it; zero: not
}

// linkChanged takes the error of a link, or nil for a new one, while this process has links or none.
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

// linked reports whether any node hears this one.
func (p *Peers) linked() bool {
	for _, x := range p.All() {
		if x.up.Load() {
			return true
		}
	}
	return false
}

// AwaitLink waits until another node hears this one, or for so long that a copy has ended: its address must not get
// into the registry.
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
