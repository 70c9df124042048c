// Package mux listens on one port for several protocols. The first bytes of a connection tell them apart:
//
//	                                          ┌─ one of Protocols ─► its function
//	Listener.Accept ─► sniff ─┬───────────────┤
//	                          └─ TLS ─► sniff ┴─ anything else ─► Accept ─► gRPC, which reads those bytes again
//
// Invariants:
//   - Of each protocol there is a bounded number of connections, and of all that clients may open together.
//     Those of other nodes are counted apart: no client takes their place.
//   - Whoever is above a bound is told so in its own protocol. One that speaks gRPC is told with its first call
//     (conn.go): only that shows whether it comes from another node.
//   - A connection that says nothing is closed after a while, and sooner if there are too many. So is an encrypted one that does
//     not show whose it is, and it takes no client's place meanwhile.
//   - Where TLS is required, nobody who serves ever sees a plain connection.
//   - Close ends those that Accept has not handed out, and waits for those who serve them.
//
// Of what is said it knows only as much as a refusal needs (refuse.go).
package mux

import (
	"cmp"
	"container/list"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/kvd-db/kvd/certs"
)

// MagicBytes is the length of every magic.
const MagicBytes = 4

// Protocols are the protocols without gRPC, by the magic that opens their connections.
type Protocols map[string]Protocol

// Protocol is one of them.
type Protocol struct {
	Serve     func(net.Conn) // after the magic; the connection is closed when it returns
	ConnsMax  int            // further connections are refused
	Clients   bool           // clients speak it: its connections count against Options.ClientsMax
	NodesOnly bool           // over TLS it takes a node's certificate
	Public    bool           // anybody may speak it: its connections are never anonymous
	Refuse    Refusal
}

// Options bound what comes to a Listener. The zero value of a field is its default.
type Options struct {
	ClientsMax   int // connections of clients, whatever they speak; default: no bound but those of the protocols
	CallsMax     int // connections for Accept
	SpareMax     int // further ones of them, for other nodes; negative: none
	UndecidedMax int // connections that have not said yet what they speak; as many may be hearing why they are refused
	// SilenceMax is how long what Accept's connections have sent may go unacknowledged (TCP_USER_TIMEOUT);
	// default: as the system has it.
	SilenceMax time.Duration
	Refuse     Refusal // for connections above CallsMax and SpareMax
	// Refused hears of each connection that is refused, and of each error of accepting. It must not block.
	Refused func(Report)

	TLS           *certs.Acceptor // nil: handshakes are refused
	ALPN          []string        // the protocols that a handshake may agree on, the preferred one first
	EncryptedOnly bool            // plain connections are refused
	// Knows reports whether a handshake has shown a node or a user. If not, the connection is anonymous until Admit. nil: all are known.
	Knows        func(certs.Peer) bool
	AnonymousMax int
}

// Kinds of connections, besides the magics of Protocols. None is as long as a magic.
const (
	Undecided = "undecided"
	Calls     = "calls"     // handed out by Accept
	Spare     = "spare"     // so too, above the bound of Calls
	Anonymous = "anonymous" // served, whatever it speaks, until it has shown whose it is
	Refused   = "refused"
)

const (
	callsMaxDefault     = 16 << 10
	spareMaxDefault     = 64
	undecidedMaxDefault = 4096
	anonymousMaxDefault = 1024
	// sniffTimeout is how long a connection may take to say what it is, its handshake included. An anonymous one has as long again.
	// Like callTimeout, it grows while the node or its clients are slow (timeout.go).
	sniffTimeout = 5 * time.Second
	// speakTime is what it has of that when others wait for its place.
	evictionGrace = 100 * time.Millisecond
	// callTimeout is how long a spare connection may take to make its first call.
	callTimeout = time.Second
	// refuseTimeout is how long it may take to hear why it is closed.
	refuseTimeout = time.Second
)

// AnonymousBytesMax is how much is read of an anonymous connection.
const AnonymousBytesMax = 4 << 10

// Listener is, to gRPC, a listener that accepts only what is gRPC's.
type Listener struct {
	net.Listener
	options   Options
	protocols Protocols
	conns     connTable
	delays    delays
	accepted  chan net.Conn // for Accept
	end       chan struct{}
	stopped   chan struct{} // closed when accepting has ended
	closing   sync.Once
	group     sync.WaitGroup
	err       error // why accepting ended; valid once stopped is closed
}

// Open begins to accept what comes to l, which Close closes. No magic may be one that an HTTP/2 preface or a
// TLS hello begins with.
func Open(l net.Listener, protocols Protocols) *Listener { return OpenWith(l, protocols, Options{}) }

// OpenWith is Open with bounds.
func OpenWith(l net.Listener, protocols Protocols, o Options) *Listener {
	if o.Refused == nil {
		o.Refused = func(Report) {}
	}
	bounds := map[string]bound{
		Undecided: {max: cmp.Or(o.UndecidedMax, undecidedMaxDefault), byAge: list.New()},
		Anonymous: {max: cmp.Or(o.AnonymousMax, anonymousMaxDefault), byAge: list.New()},
		Refused:   {max: cmp.Or(o.UndecidedMax, undecidedMaxDefault)},
		Calls:     {max: cmp.Or(o.CallsMax, callsMaxDefault), clients: true},
		Spare:     {max: cmp.Or(o.SpareMax, spareMaxDefault)},
	}
	for magic, p := range protocols {
		bounds[magic] = bound{max: p.ConnsMax, clients: p.Clients}
	}
	m := &Listener{
		Listener: l, options: o, protocols: maps.Clone(protocols), accepted: make(chan net.Conn), end: make(chan struct{}), stopped: make(chan struct{}),
		conns: connTable{bounds: bounds, clientsMax: o.ClientsMax, conns: map[*conn]*entry{}, count: map[string]int{}, encrypted: map[string]int{}},
	}
	m.group.Go(m.run)
	return m
}

func (l *Listener) run() {
	defer close(l.stopped)
	const pauseMax = time.Second
	pause := 5 * time.Millisecond
	for {
		c, err := l.Listener.Accept()
		switch {
		case err == nil:
			pause = 5 * time.Millisecond
			l.take(c)
		case errors.Is(err, net.ErrClosed):
			l.err = err
			return
		default: // no file descriptor is left, or the like: it may pass
			l.options.Refused(Report{Kind: Undecided, Reason: ReasonTooMany, Why: err.Error()})
			select {
			case <-l.end:
			case <-time.After(pause):
			}
			pause = min(2*pause, pauseMax)
		}
	}
}

// take takes a connection in, on a goroutine of its own until it is handed out. In a crowd it waits, and with it
// whoever comes next, until others have said what they speak.
func (l *Listener) take(socket net.Conn) {
	const pollInterval = time.Millisecond
	for {
		closed, ok := l.conns.hasRoom()
		if closed != nil {
			closed.report(Undecided, ReasonTooMany, "too many connections have said nothing yet, and the oldest of them is closed")
		}
		if ok {
			break
		}
		time.Sleep(pollInterval)
	}
	c := &conn{Conn: socket, socket: socket, listener: l, protocol: Undecided, decided: make(chan struct{})}
	if !l.conns.add(c) {
		_ = socket.Close()
		return
	}
	l.group.Go(func() {
		if handedOut := l.dispatch(c); !handedOut {
			_ = c.Close()
		}
	})
}

// sniff reads the first bytes of a connection; of an encrypted one, those after the handshake.
func (l *Listener) sniff(c *conn) ([]byte, error) {
	began := time.Now()
	silent := l.delays.after(sniffTimeout, func() {
		c.report(Undecided, ReasonSilent, fmt.Sprintf("a connection has not said within %v what it speaks", time.Since(began).Round(time.Second)))
		c.end()
	})
	defer silent.stop()
	first := make([]byte, MagicBytes)
	if _, err := io.ReadFull(c.Conn, first); err != nil {
		return nil, err
	}
	l.delays.observe(time.Since(began))
	if certs.IsHello(first) && l.options.TLS != nil {
		// The deadline is a formality: the timeout ends the wait for a slot, by c.decided.
		t, err := l.options.TLS.Accept(c.socket, first, l.options.ALPN, began.Add(2*timeoutMax), c.decided)
		if err != nil {
			return nil, err
		}
		c.Conn, c.peer = t, certs.PeerOfConn(t)
		if _, err := io.ReadFull(t, first); err != nil {
			return nil, err
		}
		l.delays.observe(time.Since(began))
	}
	return first, nil
}

// dispatch serves a connection, refuses it, or hands it out to Accept.
func (l *Listener) dispatch(c *conn) (handedOut bool) {
	first, err := l.sniff(c)
	if err != nil {
		c.refuseUndecided(err)
		return false
	}
	if certs.IsHello(first) {
		c.refuse(ReasonNoCerts, noCerts, RefuseHTTP(http.StatusBadRequest)) // any answer that is no TLS tells it
		return false
	}
	c.protocol = string(first)
	p, ok := l.protocols[c.protocol]
	if !ok {
		c.protocol, c.first, p.Refuse = Calls, first, l.options.Refuse
	}
	switch {
	case l.options.EncryptedOnly && !c.peer.Encrypted:
		c.refuse(ReasonPlain, certs.EncryptedOnly, plainRefusal(first, p))
	case p.NodesOnly && c.peer.Encrypted && !c.peer.Node:
		c.refuse(ReasonNotNode, nodesOnly, p.Refuse)
	case !c.reserveSlot(p.Public):
		c.refuse(ReasonTooMany, TooMany, p.Refuse)
	case c.protocol == Calls:
		return l.handOut(c)
	default:
		p.Serve(c.served())
	}
	return false
}

func (l *Listener) handOut(c *conn) bool {
	setUserTimeout(c.socket, l.options.SilenceMax)
	select {
	case l.accepted <- c.served():
		return true
	case <-l.end:
		return false
	}
}

// Counts is how many connections there are of each kind, and how many of those are encrypted.
func (l *Listener) Counts() (all, encrypted map[string]int) { return l.conns.counts() }

// Accept is the next connection that speaks gRPC.
func (l *Listener) Accept() (net.Conn, error) {
	select {
	case c := <-l.accepted:
		return c, nil
	case <-l.stopped:
		return nil, l.err
	}
}

// Close ends the connections of Protocols too, and waits for those who serve them.
func (l *Listener) Close() error {
	err := l.stopAccepting()
	l.conns.close()
	l.group.Wait()
	return err
}

// Graceful returns the listener with a Close that only stops accepting. A server closes its
// listener first when it shuts down gracefully, and the connections of Protocols must outlast that.
func (l *Listener) Graceful() net.Listener { return graceful{l} }

type graceful struct{ *Listener }

// Close implements net.Listener.
func (g graceful) Close() error { return g.stopAccepting() }

// stopAccepting closes the port. gRPC does not begin to stop while a connection owes its preface,
// so such connections get only a little longer.
func (l *Listener) stopAccepting() (err error) {
	l.closing.Do(func() {
		err = l.Listener.Close()
		close(l.end)
		l.delays.after(callTimeout, l.conns.endPrefaces)
	})
	return err
}
