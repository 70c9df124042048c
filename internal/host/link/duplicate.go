package link

import (
	"encoding/binary"
	"errors"
	"sync"
	"time"

	"github.com/kvd-db/kvd/internal/lifecycle/peering"
	"github.com/kvd-db/kvd/kv"
)

// This file carries the refusal of a duplicate process over a link. Package peering decides which
// process is refused, and which one exits.

func instanceOf(h *Handshake) peering.Instance {
	return peering.Instance{Incarnation: h.Incarnation, ID: h.Instance, Address: h.Address}
}

// The response to a duplicate is [verdictDuplicate][incarnation 8][instance 8][node 8][address].
// All fields describe the accepted process.
const (
	verdictDuplicate   = byte(4)
	duplicateHeadBytes = 24
)

func appendDuplicate(b []byte, e *peering.Duplicate) []byte {
	b = binary.BigEndian.AppendUint64(b, e.Other.Incarnation)
	b = binary.BigEndian.AppendUint64(b, e.Other.ID)
	b = binary.BigEndian.AppendUint64(b, uint64(e.Node))
	return append(b, e.Other.Address...)
}

// refuseDuplicate notifies the sender that another process has been accepted under its node ID.
func (l *link) refuseDuplicate(e *peering.Duplicate) error {
	_ = l.answer(appendDuplicate([]byte{verdictDuplicate}, e))
	return e
}

// decodeDuplicate decodes the bytes that follow verdictDuplicate.
func decodeDuplicate(b []byte, self string) error {
	if len(b) < duplicateHeadBytes || len(b) > duplicateHeadBytes+kv.AddressBytesMax {
		return errors.New("cannot decode the handshake response")
	}
	return &peering.Duplicate{Node: kv.NodeID(binary.BigEndian.Uint64(b[16:])), Self: self, Other: peering.Instance{
		Incarnation: binary.BigEndian.Uint64(b),
		ID:          binary.BigEndian.Uint64(b[8:]),
		Address:     string(b[duplicateHeadBytes:]),
	}}
}

// duplicateWatch acts on the decisions of a peering.DuplicateWatch. It is safe for concurrent use.
type duplicateWatch struct {
	self             func() Handshake
	fail             func(error)
	renewIncarnation func() // increments the incarnation for later handshakes

	mu    sync.Mutex
	watch peering.DuplicateWatch
}

// linkChanged is called with the error of a failed link, or with nil when a link opens. linked says
// whether this process has any open link.
func (t *duplicateWatch) linkChanged(err error, linked bool, now time.Time) {
	if t == nil {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	e := (*peering.Duplicate)(nil)
	if linked {
		t.watch.Linked()
	}
	if !errors.As(err, &e) {
		return
	}
	self := t.self()
	switch t.watch.Refused(instanceOf(&self), e.Other, self.Support, linked, now) {
	case peering.Exit:
		t.fail(kv.Errorf(kv.Denied, "%v", e))
	case peering.Renew:
		t.renewIncarnation()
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
