package mux

import (
	"context"
	"io"
	"net"
	"testing"
	"time"

	"github.com/kvd-db/kvd/internal/testkit/testpki"
	"github.com/kvd-db/kvd/internal/transport/certs"
)

func TestTunnelCarriesOnlyClients(t *testing.T) {
	enter := func(encryptedOnly bool) Protocol {
		return Protocol{ConnsMax: 9, Clients: true, Replay: true, Refuse: sendRefusal, Serve: func(c net.Conn) { Reenter(c, encryptedOnly) }}
	}
	serve := func(c net.Conn) { sendRefusal(c, "served") }
	_, dial := local(t, Protocols{
		"OPEN": enter(false),
		"SAFE": enter(true),
		"USER": {ConnsMax: 9, Serve: serve, Refuse: sendRefusal, Clients: true},
		"PEER": {ConnsMax: 9, Serve: serve, Refuse: sendRefusal},
	}, Options{})
	for says, want := range map[string]string{"OPENUSER": "served", "OPENPEER": clientsOnly, "OPENOPEN": clientsOnly, "SAFEUSER": certs.EncryptedOnly} {
		if got := lastWords(t, dial(says)); got != want {
			t.Errorf("%s: got %q, want %q", says, got, want)
		}
	}
}

// TestOnlyANodesTunnelCarriesNodes also checks that a client cannot open such a tunnel inside its own.
func TestOnlyANodesTunnelCarriesNodes(t *testing.T) {
	_, dial := local(t, Protocols{
		"OPEN": {ConnsMax: 9, Clients: true, Replay: true, Refuse: sendRefusal, Serve: func(c net.Conn) { Reenter(c, false) }},
		"NODE": {ConnsMax: 9, NodesOnly: true, Replay: true, Refuse: sendRefusal, Serve: func(c net.Conn) { ReenterAsNode(c, true) }},
		"PEER": {ConnsMax: 9, NodesOnly: true, Refuse: sendRefusal, Serve: func(c net.Conn) { sendRefusal(c, "served") }},
	}, Options{})
	for says, want := range map[string]string{"NODEPEER": "served", "NODENODE": clientsOnly, "OPENNODE": clientsOnly, "NODEOPENPEER": clientsOnly} {
		if got := lastWords(t, dial(says)); got != want {
			t.Errorf("%s: got %q, want %q", says, got, want)
		}
	}
}

// TestForward checks that a tunnel takes two slots and returns them, and that it ends without a reset
// although its target has left requests unread.
func TestForward(t *testing.T) {
	near, target := net.Pipe()
	l, dial := local(t, Protocols{"PASS": {ConnsMax: 9, Clients: true, Replay: true, Serve: func(c net.Conn) {
		if !Forward(c, func(context.Context) net.Conn { return near }) {
			sendRefusal(c, TooMany)
		}
	}}}, Options{ClientsMax: 3})
	first, request := dial("PASSab"), make([]byte, 1)
	if _, err := target.Read(request); err != nil || request[0] != 'a' {
		t.Fatalf("the target reads %q, %v", request, err)
	}
	if got := lastWords(t, dial("PASS")); got != TooMany {
		t.Errorf("a second tunnel gets %q", got)
	}
	_, _ = io.WriteString(first, "unread")
	_, _ = io.WriteString(target, "bye")
	_ = target.Close()
	if got, err := io.ReadAll(first); string(got) != "bye" || err != nil {
		t.Errorf("the client reads %q, %v", got, err)
	}
	_ = first.Close()
	for end := time.Now().Add(time.Minute); ; time.Sleep(time.Millisecond) {
		if all, _ := l.Counts(); all["PASS"] == 0 {
			break
		} else if time.Now().After(end) {
			t.Fatalf("the slots are %v", all)
		}
	}
}

// TestTunnelSkipsTheSourceCheck: a certificate names its client's host, and not that of the relay.
func TestTunnelSkipsTheSourceCheck(t *testing.T) {
	ca := testpki.NewCA(t)
	own, remote := ca.Issue("own", "127.0.0.1"), ca.Issue("remote", "127.0.0.2")
	folder, err := certs.OpenFiles(certs.Files{Cert: own.Cert, Key: own.Key, DialCert: remote.Cert, DialKey: remote.Key, CA: ca.Cert, CheckSource: true})
	if err != nil {
		t.Fatal(err)
	}
	l, dial := local(t, Protocols{
		"OPEN": {ConnsMax: 9, Clients: true, Replay: true, Serve: func(c net.Conn) { Reenter(c, true) }},
		"USER": {ConnsMax: 9, Clients: true, Serve: func(c net.Conn) { sendRefusal(c, "served") }},
	}, Options{TLS: certs.NewAcceptor(folder)})
	for preamble, want := range map[string]string{"OPEN": "served", "": ""} {
		c, err := folder.NodeDialer(nil).Dial(t.Context(), func(context.Context, string) (net.Conn, error) { return dial(preamble), nil }, l.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		_, _ = io.WriteString(c, "USER")
		if got := lastWords(t, c); got != want {
			t.Errorf("after %q: got %q, want %q", preamble, got, want)
		}
	}
}
