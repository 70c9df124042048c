package link

import (
	"encoding/binary"
	"encoding/hex"
	"io"
	"net"
	"reflect"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/kvd-db/kvd/internal/lifecycle"
	"github.com/kvd-db/kvd/internal/node"
	"github.com/kvd-db/kvd/kv"
)

// releasedHandshake is what a node of the first release says: node 2 of cluster 7, incarnation 9, to node 1.
const releasedHandshake = "4b56445000000007" + "0000000000000007" + "0000000000000002" + "0000000000000009" +
	"000000003b9aca00" + "0000000000000002" + "0000000000000001" + "0b3132372e302e302e313a31"

func TestNodesBelowTheFloorAreRefused(t *testing.T) {
	raw, _ := hex.DecodeString(releasedHandshake)
	if _, err := decodeHandshake(raw); !reflect.DeepEqual(err, lifecycle.BelowFloor("the node at 127.0.0.1:1")) {
		t.Errorf("got %v", err)
	}
}

func TestNewerHandshakesMaySayMore(t *testing.T) {
	h := sampleHandshake()
	h.Protocol++
	self := Handshake{Protocol: Protocol, Oldest: kv.VersionFloor}
	got, err := decodeHandshake(append(h.Append(nil), "more"...))
	if err != nil || !reflect.DeepEqual(got, h) || got.common(&self) != Protocol {
		t.Errorf("%+v became %+v, %v", h, got, err)
	}
}

// releasedNode answers links as release 0.6.0 does: with the protocol of the floor.
func releasedNode(t *testing.T) (address string, met chan uint32) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	met = make(chan uint32, 100)
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			_, _ = io.ReadFull(c, make([]byte, len(Magic)))
			x := newLink(c)
			raw, err := x.handshake()
			if err != nil {
				_ = c.Close()
				continue
			}
			_ = x.welcome(&Handshake{Protocol: kv.VersionFloor, Cluster: 7, Node: 1, Address: l.Addr().String()})
			met <- binary.BigEndian.Uint32(raw[len(handshakeMagic):])
		}
	}()
	return l.Addr().String(), met
}

func TestLinksUseTheNewestCommonProtocol(t *testing.T) {
	address, met := releasedNode(t)
	self := sampleHandshake()
	p := NewPeers(Options{Self: func() Handshake { return self }, Lost: func(kv.NodeID) {}, Log: hclog.NewNullLogger()})
	defer p.Close()
	p.Connect([]kv.NodeInfo{{ID: 1, Address: address}})
	if got := <-met; got != Protocol {
		t.Fatalf("greeted in protocol %d, want %d", got, Protocol)
	}
	deadline := time.Now().Add(10 * time.Second)
	for !p.Get(1).up.Load() {
		if time.Now().After(deadline) {
			t.Fatal("no link")
		}
		time.Sleep(time.Millisecond)
	}
	if got := p.Get(1).version.Load(); got != kv.VersionFloor {
		t.Errorf("the link speaks protocol %d", got)
	}
}

func TestRefusalOfAnotherClusterIsPermanent(t *testing.T) {
	a, b := pipe(t)
	r := testReceiver(func() Handshake {
		return Handshake{Protocol: Protocol, Oldest: kv.VersionFloor, Cluster: 8, Node: 1, Support: time.Second}
	}, func(kv.NodeID, []node.Message, int) bool { return true })
	go func() {
		_, _ = io.ReadFull(b, make([]byte, len(Magic)))
		_ = r.Serve(b, anyLane)
	}()
	h := sampleHandshake()
	_, err := newLink(a).greet(&h)
	if x, ok := err.(*refusedError); !ok || !x.permanent {
		t.Errorf("got %#v", err)
	}
}

// TestOlderNodesAreNotHeardAfterTheMark: not over a link that was there before, either.
func TestOlderNodesAreNotHeardAfterTheMark(t *testing.T) {
	for _, protocol := range []uint32{kv.VersionFloor, Protocol} {
		h := sampleHandshake()
		h.Protocol = protocol
		self := Handshake{Protocol: Protocol, Oldest: kv.VersionFloor, Cluster: h.Cluster, Node: h.To, Support: h.Support}
		heard := make(chan int, 10)
		r := testReceiver(func() Handshake { return self }, func(_ kv.NodeID, ms []node.Message, _ int) bool { heard <- len(ms); return true })
		a, b := pipe(t)
		ended := make(chan error, 1)
		go func() {
			_, _ = io.ReadFull(b, make([]byte, len(Magic)))
			ended <- r.Serve(b, anyLane)
		}()
		if _, err := newLink(a).greet(&h); err != nil {
			t.Fatal(err)
		}
		r.DropOlder(Protocol)
		_, _ = a.Write(appendFrame(nil, &sampleMessages()[0]))
		select {
		case <-heard:
			if protocol == kv.VersionFloor {
				t.Error("an older node is heard after the mark")
			}
		case <-ended:
			if protocol != kv.VersionFloor {
				t.Error("a node that speaks the version is not heard any more")
			}
		}
	}
}

// TestTheMarkComesWhileNodesGreet: an older node gets no link then, in neither direction.
func TestTheMarkComesWhileNodesGreet(t *testing.T) {
	var oldest atomic.Uint32
	mark := func(uint32) error { oldest.Store(Protocol); return nil }
	self := func() Handshake {
		h := sampleHandshake()
		h.Oldest = oldest.Load()
		return h
	}
	oldest.Store(kv.VersionFloor)
	address, met := releasedNode(t)
	p := NewPeers(Options{Self: self, Lost: func(kv.NodeID) {}, Log: hclog.NewNullLogger()})
	defer p.Close()
	p.follow = mark
	p.Connect([]kv.NodeInfo{{ID: 1, Address: address}})
	for greetings := 0; greetings < 3; {
		select {
		case <-met:
			greetings++
		case <-time.After(time.Millisecond):
		}
		if p.Get(1).up.Load() {
			t.Fatal("there is a link to an older node")
		}
	}

	oldest.Store(kv.VersionFloor)
	r := testReceiver(self, func(kv.NodeID, []node.Message, int) bool { return true })
	r.follow = mark
	a, b := pipe(t)
	go func() {
		_, _ = io.ReadFull(b, make([]byte, len(Magic)))
		_ = r.Serve(b, anyLane)
	}()
	h := sampleHandshake()
	h.Protocol, h.Node, h.To = kv.VersionFloor, 1, 2
	if _, err := newLink(a).greet(&h); err == nil || !strings.Contains(err.Error(), "start a newer kvd") {
		t.Errorf("an older node is answered by %v", err)
	}
}
