package mux

import (
	"bufio"
	"errors"
	"io"
	"net"
	"net/http"
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

func TestListenerTellsConnectionsApart(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	const magic = "MINE"
	links := make(chan string, 1)
	d := Open(l, Protocols{magic: {ConnsMax: 1, Serve: func(c net.Conn) {
		b := make([]byte, 4)
		_, _ = io.ReadFull(c, b)
		links <- string(b)
	}}}, Options{})
	var calls sync.WaitGroup
	calls.Go(func() {
		for {
			c, err := d.Accept()
			if err != nil {
				return
			}
			_, _ = io.Copy(c, c)
			_ = c.Close()
		}
	})
	dial := func(says string) net.Conn {
		c, err := net.Dial("tcp", l.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		_, _ = c.Write([]byte(says))
		return c
	}
	defer dial("K").Close() // says no more: it must not keep the listener from closing
	defer dial(magic + "link").Close()
	if got := <-links; got != "link" {
		t.Errorf("the link read %q", got)
	}
	c := dial("PRI * HTTP/2.0")
	_ = c.(*net.TCPConn).CloseWrite()
	if echo, err := io.ReadAll(c); err != nil || string(echo) != "PRI * HTTP/2.0" {
		t.Errorf("gRPC read %q, %v", echo, err)
	}
	_ = d.Close()
	calls.Wait()
	if _, err := d.Accept(); err == nil {
		t.Error("a closed listener lets in")
	}
}

// local opens a listener on a port of its own, and returns how to come there and say something.
func local(t *testing.T, plain Protocols, o Options) (*Listener, func(says string) net.Conn) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	d := Open(l, plain, o)
	t.Cleanup(func() { _ = d.Close() })
	return d, func(says string) net.Conn {
		c, err := net.Dial("tcp", l.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = c.Close() })
		_, _ = c.Write([]byte(says))
		return c
	}
}

// lastWords is what a connection says before it is closed.
func lastWords(t *testing.T, c net.Conn) string {
	_ = c.SetReadDeadline(time.Now().Add(10 * time.Second))
	b, err := io.ReadAll(c)
	if errors.Is(err, os.ErrDeadlineExceeded) {
		t.Error("a connection above the bounds stays open")
	}
	return string(b)
}

func sendRefusal(c net.Conn, why string) { _, _ = io.WriteString(c, why) }

// TestListenerBounds: whoever is above a bound hears why, and others are let in when some have gone.
func TestListenerBounds(t *testing.T) {
	const magic, other = "MINE", "ELSE"
	served, leave := make(chan struct{}, 4), make(chan struct{})
	wait := func(net.Conn) {
		served <- struct{}{}
		<-leave
	}
	var refused atomic.Int32
	d, dial := local(t, Protocols{
		magic: {ConnsMax: 1, Serve: wait, Clients: true, Refuse: sendRefusal},
		other: {ConnsMax: 9, Serve: wait, Clients: true, Refuse: sendRefusal},
	}, Options{ClientsMax: 2, Refused: func(Report) { refused.Add(1) }})
	dial(magic)
	<-served
	if got := lastWords(t, dial(magic+"and more that nobody reads")); got != TooMany {
		t.Errorf("a second connection of the protocol heard %q", got)
	}
	dial(other)
	<-served
	if got := lastWords(t, dial(other)); got != TooMany {
		t.Errorf("a third connection of clients heard %q", got)
	}
	if n := refused.Load(); n != 2 {
		t.Errorf("%d refusals were counted, want 2", n)
	}
	if got, _ := d.Counts(); got[magic] != 1 || got[other] != 1 {
		t.Errorf("there are %v", got)
	}
	close(leave)
	for range 1000 {
		dial(magic)
		select {
		case <-served:
			return
		case <-time.After(10 * time.Millisecond):
		}
	}
	t.Error("nobody is let in after others have gone")
}

// TestListenerClosesTheSilent: of those that say nothing the oldest makes room.
func TestListenerClosesTheSilent(t *testing.T) {
	served := make(chan struct{}, 1)
	_, dial := local(t, Protocols{"MINE": {ConnsMax: 1, Serve: func(net.Conn) { served <- struct{}{} }}}, Options{UndecidedMax: 1})
	first := dial("M")
	dial("MINE")
	if got := lastWords(t, first); got != "" {
		t.Errorf("a silent connection heard %q", got)
	}
	<-served
}

// TestListenerKeepsPlacesForNodes: when clients have all their connections, a further one that speaks gRPC stays only if
// another node uses it, or a client has gone.
func TestListenerKeepsPlacesForNodes(t *testing.T) {
	d, dial := local(t, nil, Options{CallsMax: 1, SpareMax: 2, Refuse: sendRefusal})
	accept := func() net.Conn {
		dial("PRI *")
		c, err := d.Accept()
		if err != nil {
			t.Fatal(err)
		}
		return c
	}
	client, node, late := accept(), accept(), accept()
	if got := lastWords(t, dial("PRI *")); got != TooMany {
		t.Errorf("a connection without any place heard %q", got)
	}
	if !Admit(client.RemoteAddr(), false) {
		t.Error("a client within the bounds is refused")
	}
	if from := node.RemoteAddr(); !Admit(from, true) || !Admit(from, false) {
		t.Error("another node is refused")
	}
	from := late.RemoteAddr()
	if Admit(from, false) {
		t.Error("a client above the bounds is admitted")
	}
	_ = client.Close()
	if !Admit(from, false) {
		t.Error("a client is refused although there is room")
	}
	if got, _ := d.Counts(); got[Calls] != 1 || got[Spare] != 1 {
		t.Errorf("there are %v, want one client and one node", got)
	}
	last := accept()
	if Admit(last.RemoteAddr(), false) {
		t.Error("a client above the bounds is admitted")
	}
	if _, err := io.ReadAll(last); err == nil {
		t.Error("the connection of a refused client does not end")
	}
}

// TestHTTP checks that HTTP connections share a limit whatever their method, that a probe is served
// when the clients' slots are taken, and that Admit then refuses to make it a client.
func TestHTTP(t *testing.T) {
	s := NewHTTPServer(&http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/call" && !Admit(ConnOf(r).RemoteAddr(), false) {
			w.WriteHeader(http.StatusTooManyRequests)
		}
	})})
	l, dial := local(t, Protocols{
		HTTP:   {Serve: s.ServeConn, ConnsMax: 9, Clients: true, Refuse: RefuseHTTP(http.StatusServiceUnavailable)},
		"GET ": {Serve: s.ServeConn, ConnsMax: 9, Clients: true, Public: true, Replay: true, Reserved: 1},
	}, Options{ClientsMax: 2})
	ask := func(c net.Conn, request string, want int) net.Conn {
		t.Helper()
		_, _ = io.WriteString(c, request+" HTTP/1.1\r\nHost: node\r\n\r\n")
		if r, err := http.ReadResponse(bufio.NewReader(c), nil); err != nil || r.StatusCode != want {
			t.Fatalf("%s: got %v, %v, want status %d", request, r, err, want)
		}
		return c
	}
	ask(dial(""), "DELETE /call", http.StatusOK)
	ask(ask(dial(""), "GET /probe", http.StatusOK), "POST /call", http.StatusOK)
	if all, _ := l.Counts(); all[HTTP] != 2 || all["GET "] != 0 {
		t.Errorf("connections by kind: %v", all)
	}
	ask(dial(""), "PUT /call", http.StatusServiceUnavailable)
	ask(ask(dial(""), "GET /probe", http.StatusOK), "POST /call", http.StatusTooManyRequests)
}
