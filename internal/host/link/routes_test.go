package link

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvd-db/kvd/internal/node"
	"github.com/kvd-db/kvd/internal/transport/certs"
	"github.com/kvd-db/kvd/internal/transport/route"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/replication"
)

const meshSupport = 600 * time.Millisecond

// mesh is a set of nodes whose links run over pipes, in virtual time. The address of a node is its ID.
type mesh struct {
	ctx     context.Context
	group   sync.WaitGroup
	nodes   map[kv.NodeID]*meshNode
	blocked sync.Map     // the legs whose connections carry nothing
	pace    atomic.Int64 // bytes per second of each connection; 0 means no limit
	tunnels atomic.Int64 // attempts

	connectTime atomic.Int64 // in nanoseconds
}

// leg is the connections that one node opens to another.
type leg struct{ from, to kv.NodeID }

type meshNode struct {
	peers    *Peers
	receiver *Receiver
	log      lines

	mu    sync.Mutex
	heard map[kv.NodeID]time.Time     // the newest heartbeat of each peer
	gap   map[kv.NodeID]time.Duration // the longest time between two of them
	bytes int
}

type lines struct {
	mu   sync.Mutex
	text strings.Builder
}

func (l *lines) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(b)
}

func (l *lines) count(part string) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.Count(l.text.String(), part)
}

func withMesh(t *testing.T, nodes int, test func(t *testing.T, m *mesh)) {
	withMeshOf(t, nodes, func(*Options) {}, test)
}

// withMeshOf is like withMesh, but passes the options of each node to configure.
func withMeshOf(t *testing.T, nodes int, configure func(*Options), test func(t *testing.T, m *mesh)) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		m := &mesh{ctx: ctx, nodes: map[kv.NodeID]*meshNode{}}
		defer m.group.Wait()
		defer cancel()
		var registry []kv.NodeInfo
		for id := kv.NodeID(1); int(id) <= nodes; id++ {
			m.nodes[id] = m.newNode(id, configure)
			registry = append(registry, kv.NodeInfo{ID: id, Address: fmt.Sprint(id)})
		}
		for _, n := range m.nodes {
			n.peers.Connect(registry)
			defer n.peers.Close()
			m.group.Go(func() { m.beat(n) })
		}
		time.Sleep(3 * time.Second)
		test(t, m)
	})
}

func (m *mesh) newNode(id kv.NodeID, configure func(*Options)) *meshNode {
	n := &meshNode{heard: map[kv.NodeID]time.Time{}, gap: map[kv.NodeID]time.Duration{}}
	idAt := func(address string) kv.NodeID {
		id, _ := strconv.Atoi(address)
		return kv.NodeID(id)
	}
	o := Options{
		Self: func() Handshake {
			return Handshake{Protocol: Protocol, Oldest: kv.VersionFloor, Cluster: 7, Node: id, Incarnation: 1, Support: meshSupport, Address: fmt.Sprint(id)}
		},
		Log: hclog.New(&hclog.LoggerOptions{Output: &n.log}), Deliver: n.deliver,
		Dial: func(_ context.Context, address string) (net.Conn, error) { return m.connect(leg{id, idAt(address)}) },
		Tunnel: func(_ context.Context, relay string, to kv.NodeID) (net.Conn, error) {
			m.tunnels.Add(1)
			return m.connect(leg{id, idAt(relay)}, leg{idAt(relay), to})
		},
	}
	configure(&o)
	n.peers = NewPeers(o)
	o.Offer = n.peers.Offer
	n.receiver = NewReceiver(o)
	return n
}

func (n *meshNode) deliver(from kv.NodeID, messages []node.Message, bytes int) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.bytes += bytes
	if slices.ContainsFunc(messages, func(m node.Message) bool { return m.Heartbeat != nil }) {
		if last, ok := n.heard[from]; ok {
			n.gap[from] = max(n.gap[from], time.Since(last))
		}
		n.heard[from] = time.Now()
	}
	return true
}

// longestGap returns the longest time without a heartbeat from a peer since the previous call.
func (n *meshNode) longestGap(from kv.NodeID) time.Duration {
	n.mu.Lock()
	defer n.mu.Unlock()
	defer delete(n.gap, from)
	return max(n.gap[from], time.Since(n.heard[from]))
}

func (m *mesh) beat(n *meshNode) {
	for ; m.ctx.Err() == nil; time.Sleep(meshSupport / 6) {
		for _, x := range n.peers.All() {
			n.peers.Send(x, &node.Message{Heartbeat: &replication.Heartbeat{Incarnation: 1}})
			n.peers.Flush(x)
		}
	}
}

func (m *mesh) isBlocked(legs []leg) bool {
	return slices.ContainsFunc(legs, func(l leg) bool { _, blocked := m.blocked.Load(l); return blocked })
}

func (m *mesh) connect(legs ...leg) (net.Conn, error) {
	if m.isBlocked(legs) {
		time.Sleep(ConnectTimeout)
		return nil, errors.New("i/o timeout")
	}
	time.Sleep(time.Duration(m.connectTime.Load()))
	near, in := net.Pipe()
	out, far := net.Pipe()
	for _, way := range [][2]net.Conn{{in, out}, {out, in}} {
		context.AfterFunc(m.ctx, func() { _ = way[0].Close() })
		m.group.Go(func() { m.carry(way[0], way[1], legs) })
	}
	m.group.Go(func() {
		defer far.Close()
		_, _ = io.ReadFull(far, make([]byte, len(Magic)))
		_ = m.nodes[legs[len(legs)-1].to].receiver.Serve(far, anyLane)
	})
	return near, nil
}

// carry copies one direction of a connection, and stalls while one of its legs is blocked.
func (m *mesh) carry(from, to net.Conn, legs []leg) {
	defer to.Close()
	b := make([]byte, 16<<10)
	for {
		n, err := from.Read(b)
		for m.isBlocked(legs) && m.ctx.Err() == nil {
			time.Sleep(time.Second)
		}
		if pace := m.pace.Load(); pace > 0 {
			time.Sleep(time.Duration(n) * time.Second / time.Duration(pace))
		}
		if err != nil {
			return
		}
		if _, err := to.Write(b[:n]); err != nil {
			_ = from.Close()
			return
		}
	}
}

func (m *mesh) expectRoute(t *testing.T, from, to, via kv.NodeID) {
	t.Helper()
	if s := m.nodes[from].peers.Get(to).State(); !s.Up || s.Via != via {
		t.Errorf("the link %d>%d is up: %v, via %d; want via %d", from, to, s.Up, s.Via, via)
	}
}

// TestLinksAreRelayedAndReturn blocks a cycle of connections, so that no offer could return on a link.
func TestLinksAreRelayedAndReturn(t *testing.T) {
	withMesh(t, 3, func(t *testing.T, m *mesh) {
		cycle := map[leg]kv.NodeID{{1, 2}: 3, {2, 3}: 1, {3, 1}: 2}
		for l := range cycle {
			m.blocked.Store(l, true)
		}
		time.Sleep(time.Minute)
		for l, relay := range cycle {
			m.expectRoute(t, l.from, l.to, relay)
			m.expectRoute(t, l.to, l.from, route.Direct)
			if gap := m.nodes[l.to].longestGap(l.from); gap > 2*meshSupport {
				t.Errorf("%v had no heartbeat for %v after it broke", l, gap)
			}
			if n := m.nodes[l.from].log.count("\n"); n != 1 {
				t.Errorf("%v was logged in %d lines", l, n)
			}
		}
		m.blocked.Clear()
		time.Sleep(10 * time.Second)
		for l := range cycle {
			m.expectRoute(t, l.from, l.to, route.Direct)
			if gap := m.nodes[l.to].longestGap(l.from); gap > meshSupport/2 {
				t.Errorf("%v had no heartbeat for %v while it returned", l, gap)
			}
		}
	})
}

// TestCrowdedRelayIsLeft shows rule L123.
func TestCrowdedRelayIsLeft(t *testing.T) {
	var crowded atomic.Value
	withMeshOf(t, 4, func(o *Options) {
		open := o.Tunnel
		o.Tunnel = func(ctx context.Context, relay string, to kv.NodeID) (net.Conn, error) {
			if crowded.Load() == relay {
				return nil, errors.New("no slot is free")
			}
			return open(ctx, relay, to)
		}
	}, func(t *testing.T, m *mesh) {
		m.blocked.Store(leg{1, 2}, true)
		time.Sleep(10 * time.Second)
		peers := m.nodes[1].peers
		first := peers.Get(2).State().Via
		crowded.Store(fmt.Sprint(first))
		if _, err := peers.Open(t.Context(), "2", nil); err == nil {
			t.Fatal("a crowded relay has opened a tunnel")
		}
		time.Sleep(meshSupport + ConnectTimeout) // the mesh cannot cancel the old probe
		m.expectRoute(t, 1, 2, 3+4-first)
	})
}

// TestRelayedLinkLearnsTheAddress: a tunnel opens whichever candidate address is next, but the probe and
// snapshots need the right one.
func TestRelayedLinkLearnsTheAddress(t *testing.T) {
	withMesh(t, 3, func(t *testing.T, m *mesh) {
		p := m.nodes[1].peers
		p.addresses.Suggest(2, "9") // where node 2 was before it moved
		p.addresses.NotFound(2, "2")
		m.blocked.Store(leg{1, 9}, true)
		m.blocked.Store(leg{1, 2}, true)
		time.Sleep(10 * time.Second)
		m.expectRoute(t, 1, 2, 3)
		if address := p.Get(2).State().Address; p.at(address) != p.Get(2) {
			t.Errorf("connections to the link's address %q do not follow its route", address)
		}
		m.blocked.Delete(leg{1, 2})
		time.Sleep(time.Minute)
		m.expectRoute(t, 1, 2, route.Direct)
	})
}

func TestARefusalIsCheckedThroughItsRelay(t *testing.T) {
	var refuses, gaveUp atomic.Bool
	configure := func(o *Options) {
		o.RolledBack = func(kv.NodeID) { gaveUp.Store(true) }
		o.Verify = func(*Handshake) error {
			if refuses.Load() {
				return ErrRolledBack
			}
			return nil
		}
		o.CheckWitness = func(ctx context.Context, _ kv.NodeID, address string, tunnel certs.Connect) error {
			if tunnel == nil {
				return errors.New("i/o timeout")
			}
			conn, err := tunnel(ctx, address)
			if err == nil {
				_ = conn.Close()
			}
			return err
		}
	}
	withMeshOf(t, 3, configure, func(t *testing.T, m *mesh) {
		refuses.Store(true)
		m.blocked.Store(leg{1, 2}, true)
		time.Sleep(10 * time.Second)
		if !gaveUp.Load() {
			t.Error("the node has ignored the witness behind the relay")
		}
	})
}

// TestADistantLinkReturns has connects that outlast the time after which an open link is silent.
func TestADistantLinkReturns(t *testing.T) {
	withMesh(t, 3, func(t *testing.T, m *mesh) {
		m.blocked.Store(leg{1, 2}, true)
		time.Sleep(10 * time.Second)
		m.connectTime.Store(int64(3 * meshSupport / 2))
		m.blocked.Clear()
		time.Sleep(20 * time.Second)
		m.expectRoute(t, 1, 2, route.Direct)
	})
}

func TestADeadNodeCausesNoTunnels(t *testing.T) {
	withMesh(t, 4, func(t *testing.T, m *mesh) {
		for id := range m.nodes {
			m.blocked.Store(leg{id, 4}, true)
			m.blocked.Store(leg{4, id}, true)
		}
		time.Sleep(remindEvery / 4)
		if n := m.tunnels.Load(); n != 0 {
			t.Errorf("%d tunnels were tried", n)
		}
		if n := m.nodes[1].log.count("no link to node"); n != 1 {
			t.Errorf("the dead node was logged %d times", n)
		}
	})
}

// TestAppendsDoNotDelayHeartbeats sends frames that each take longer than linkSilenceMax.
func TestAppendsDoNotDelayHeartbeats(t *testing.T) {
	withMesh(t, 3, func(t *testing.T, m *mesh) {
		const appends, size = 4, 900_000
		m.pace.Store(100_000)
		p, entry := m.nodes[1].peers, &raftpb.Entry{Data: make([]byte, size)}
		for range appends {
			p.Send(p.Get(2), &node.Message{Raft: &replication.Frame{Partition: 2, Message: &raftpb.Message{Type: raftpb.MsgApp.Enum(), Entries: []*raftpb.Entry{entry}}}})
		}
		p.Flush(p.Get(2))
		time.Sleep(time.Minute)
		to := m.nodes[2]
		if gap := to.longestGap(1); gap > meshSupport/2 {
			t.Errorf("no heartbeat arrived for %v", gap)
		}
		to.mu.Lock()
		defer to.mu.Unlock()
		if to.bytes < appends*size || m.tunnels.Load() > 0 {
			t.Errorf("%d bytes have arrived, and %d tunnels were tried", to.bytes, m.tunnels.Load())
		}
	})
}

// TestUrgentLanesNeedTheirLink: a second process with a node's ID is not heard on an urgent lane either.
func TestUrgentLanesNeedTheirLink(t *testing.T) {
	withMesh(t, 2, func(t *testing.T, m *mesh) {
		for instance, welcome := range map[uint64]bool{1: true, 2: false} {
			conn, _ := m.connect(leg{1, 2})
			h := m.nodes[1].peers.self()
			h.To, h.Incarnation, h.lane = 2, instance, laneUrgent
			if _, err := newLink(conn).greet(&h); (err == nil) != welcome {
				t.Errorf("incarnation %d gets %v", instance, err)
			}
			_ = conn.Close()
		}
	})
}

func TestOtherConnectionsEndWithTheirPath(t *testing.T) {
	p := NewPeers(Options{Self: sampleHandshake, Log: hclog.NewNullLogger(), Dial: func(ctx context.Context, _ string) (net.Conn, error) {
		<-ctx.Done()
		return nil, ctx.Err()
	}})
	defer p.Close()
	p.Connect([]kv.NodeInfo{{ID: 1, Address: "one"}})
	open := func(address string) net.Conn {
		conn, err := p.Open(t.Context(), address, func(context.Context, string) (net.Conn, error) {
			near, _ := pipe(t)
			return near, nil
		})
		if err != nil {
			t.Fatal(err)
		}
		return conn
	}
	for range 5 {
		_ = open("one").Close()
	}
	toPeer, toStranger, on := open("one"), open("other"), p.Get(1).path.Load()
	if len(on.others) != 1 {
		t.Errorf("the path keeps %d connections, of which one is open", len(on.others))
	}
	p.routes.use(func(*route.Table, kv.Instant) { p.routes.moved(1, route.Direct) })
	if !isClosed(toPeer.(socket)) || isClosed(toStranger.(socket)) {
		t.Error("a new route must close the connections to its peer, and no others")
	}
}

func TestErrorsThatDifferInTheirPortsAreLoggedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log lines
		x := &Peer{id: 1}
		x.address.Store(new("one"))
		j := newJournal(hclog.New(&hclog.LoggerOptions{Output: &log}), x)
		for port := range int(3 * remindEvery / 2 / time.Second) {
			time.Sleep(time.Second)
			j.failed(route.Direct, &net.OpError{Op: "read", Net: "tcp", Source: &net.TCPAddr{Port: port}, Addr: &net.TCPAddr{Port: 1}, Err: io.ErrClosedPipe})
		}
		if n := log.count("\n"); n != 2 {
			t.Errorf("%d lines, want the first and one reminder", n)
		}
	})
}

func FuzzSignals(f *testing.F) {
	f.Add(queryFrame([]kv.NodeID{1, 2}, 3)[frameHeadBytes:])
	f.Add(appendNodes([]byte{signalOffer}, []kv.NodeID{9}))
	f.Fuzz(func(t *testing.T, b []byte) {
		offered, err := readSignal(bufio.NewReader(bytes.NewReader(b)))
		if err == nil && offered != nil && !bytes.HasPrefix(b, appendNodes([]byte{signalOffer}, offered)) {
			t.Errorf("%x was read as an offer of %v", b, offered)
		}
		var a assembly
		if len(b) > 0 && a.query(b) == nil && !bytes.HasPrefix(b[1:], appendNodes(nil, a.asked)) {
			t.Errorf("%x was read as a query for %v", b, a.asked)
		}
	})
}
