package certs_test

import (
	"bufio"
	"bytes"
	"context"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/kvd-db/kvd/internal/testkit/certstest"
	"github.com/kvd-db/kvd/internal/transport/certs"
)

// listen serves each connection by a function, and then waits for its end.
func listen(t *testing.T, serve func(net.Conn)) string {
	l := must(net.Listen("tcp", "127.0.0.1:0"))
	var group sync.WaitGroup
	t.Cleanup(func() { _ = l.Close(); group.Wait() })
	group.Go(func() {
		for c, err := l.Accept(); err == nil; c, err = l.Accept() {
			context.AfterFunc(t.Context(), func() { _ = c.Close() })
			group.Go(func() { serve(c); _, _ = io.Copy(io.Discard, c) })
		}
	})
	return l.Addr().String()
}

// node tells each client in a line who it is, and then echoes.
func node(t *testing.T, f *certs.Folder) string {
	a := certs.NewAcceptor(f)
	return listen(t, func(plain net.Conn) {
		if c, err := a.Accept(plain, nil, []string{certs.ProtocolKVD}, time.Now().Add(time.Hour), t.Context().Done()); err == nil {
			fmt.Fprintln(c, certs.PeerOfConn(c))
			_, _ = io.CopyBuffer(c, c, make([]byte, 1<<20))
		}
	})
}

func client(dir string) *certs.Dialer {
	return must(certs.OpenClient(dir)).ClientDialer(func(error) {})
}

// wantAnswer dials, and looks for a text in the first line or in the Mismatch.
func wantAnswer(t *testing.T, d *certs.Dialer, address, want string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	var got string
	c, err := d.Dial(ctx, certs.TCP, address, certs.ProtocolKVD)
	if err == nil {
		defer c.Close()
		got, err = bufio.NewReader(c).ReadString('\n')
	}
	if m, ok := errors.AsType[*certs.Mismatch](err); ok {
		got = m.Message
	}
	if !strings.Contains(got, want) {
		t.Errorf("got %q and %v, want %q", got, err, want)
	}
}

func TestWhoIsWho(t *testing.T) {
	ca, further, foreign := certstest.New(t), certstest.New(t), certstest.New(t)
	address := node(t, must(certs.OpenNode(with(ca.Node(), certs.ClientCAFile, read(further.Dir, certs.CAFile)))))
	for dir, want := range map[string]string{
		ca.Node():               "{true true kvd-node false}",
		ca.Client("admin"):      "{true false admin false}",
		ca.Client(""):           "{true false  false}",
		further.Client("app"):   "{true false app false}",
		further.Client("admin"): "rejected our certificate",
		further.Node():          "rejected our certificate",
		foreign.Client("app"):   "rejected our certificate",
	} {
		wantAnswer(t, client(with(dir, certs.CAFile, read(ca.Dir, certs.CAFile))), address, want)
	}
	expired, roots := ca.Client("app"), x509.NewCertPool()
	must(ca.MakeClient(past(expired), ""))
	roots.AppendCertsFromPEM([]byte(read(ca.Dir, certs.CAFile)))
	wantAnswer(t, certs.DialerOf(&tls.Config{RootCAs: roots, Certificates: pairOf(expired)}), address, "as expired")
}

func TestFallsBackOnlyWhereNoTLSIsSpoken(t *testing.T) {
	ca, further := certstest.New(t), certstest.New(t)
	folder := must(certs.OpenNode(with(ca.Node(), certs.ClientCAFile, read(further.Dir, certs.CAFile))))
	plain := listen(t, func(c net.Conn) { fmt.Fprintln(c, "in the clear") })
	wantAnswer(t, folder.NodeDialer(orPlain), plain, "in the clear")
	wantAnswer(t, folder.NodeDialer(nil), plain, "does not use TLS")
	wantAnswer(t, client(ca.Client("app")), plain, "does not use TLS")
	expired := ca.Node()
	must(ca.MakeNode(past(expired)))
	for dir, want := range map[string]string{further.Node(): "not trusted", expired: "has expired", ca.Client("app"): "cannot verify"} {
		address := listen(t, func(c net.Conn) {
			_ = tls.Server(c, &tls.Config{Certificates: pairOf(dir)}).Handshake()
			_ = c.Close()
		})
		wantAnswer(t, folder.NodeDialer(orPlain), address, want)
	}
}

func TestReload(t *testing.T) {
	ca := certstest.New(t)
	nodeDir, clientDir, bob := ca.Node(), ca.Client("alice"), ca.Client("bob")
	folder, d := must(certs.OpenNode(nodeDir)), client(clientDir)
	address := node(t, folder)
	with(nodeDir, certs.KeyFile, "half")
	wantError(t, second(folder.Reload()), "does not match")
	if changed, err := folder.Reload(); changed || err != nil {
		t.Errorf("the same files again: %v, %v", changed, err)
	}
	with(clientDir, certs.KeyFile, read(bob, certs.KeyFile))
	wantAnswer(t, d, address, "alice")
	with(clientDir, certs.CertFile, read(bob, certs.CertFile))
	wantAnswer(t, d, address, "bob")
}

func TestStalledHandshakesHoldUpNobody(t *testing.T) {
	ca := certstest.New(t)
	folder := must(certs.OpenNode(ca.Node()))
	address, stalled, roots := node(t, folder), make(chan struct{}), x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(read(ca.Dir, certs.CAFile)))
	d := certs.DialerOf(&tls.Config{RootCAs: roots, VerifyConnection: func(tls.ConnectionState) error {
		stalled <- struct{}{}
		<-t.Context().Done()
		return io.EOF
	}})
	var group sync.WaitGroup
	t.Cleanup(group.Wait)
	for range runtime.GOMAXPROCS(0) + 1 { // more than there are slots
		for _, queue := range []string{certs.ProtocolGRPC, certs.NodeName} {
			group.Go(func() { _, _ = d.Dial(t.Context(), certs.TCP, address, certs.ProtocolKVD, queue) })
			<-stalled
		}
	}
	wantAnswer(t, client(ca.Client("app")), address, "app")
	wantAnswer(t, folder.NodeDialer(nil), address, certs.NodeName)
}

type countedConn struct {
	net.Conn
	writes int
}

func (c *countedConn) Write(b []byte) (int, error) {
	c.writes++
	return c.Conn.Write(b)
}

func TestBatchesTakeFewWrites(t *testing.T) {
	ca := certstest.New(t)
	address := node(t, must(certs.OpenNode(ca.Node())))
	socket := &countedConn{Conn: must(certs.TCP(t.Context(), address))}
	connect := func(context.Context, string) (net.Conn, error) { return socket, nil }
	c := must(client(ca.Client("app")).Dial(t.Context(), connect, address)).(*certs.Conn)
	defer c.Close()
	in := bufio.NewReader(c)
	must(in.ReadString('\n'))
	const writeBytes = 256 << 10
	for _, size := range []int{4, 100, 16 << 10, 16<<10 + 1, writeBytes, 16 * writeBytes, 5, 100_001, 3 * writeBytes} {
		sent, got, done := make([]byte, size), make([]byte, size), make(chan error)
		must(rand.Read(sent))
		socket.writes = 0
		go func() { done <- c.WritePair(sent[:4], sent[4:]) }()
		must(io.ReadFull(in, got))
		if err := <-done; err != nil || !bytes.Equal(sent, got) || socket.writes != max(size/writeBytes, 1) {
			t.Errorf("%d bytes took %d writes; echoed rightly: %v; %v", size, socket.writes, bytes.Equal(sent, got), err)
		}
	}
}

func orPlain(string) certs.Security { return certs.TLSOrPlain }
