package mux

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/tap"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/kvd-db/kvd/internal/testkit/certstest"
	"github.com/kvd-db/kvd/internal/transport/certs"
)

// mixedPort serves HTTP and gRPC with room for one client and one probe. Both name their caller.
type mixedPort struct {
	*Listener
	grpc   *grpc.Server
	config *tls.Config // of the user app, who offers both protocols
}

func echo(_ any, s grpc.ServerStream) error {
	for m := new(wrapperspb.StringValue); s.RecvMsg(m) == nil; {
		_ = s.SendMsg(m)
	}
	return status.Error(codes.Aborted, certs.PeerOfCall(s.Context()).Name)
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func openMixed(t *testing.T) mixedPort {
	return openMixedWith(t, true, func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprint(w, certs.PeerOf(r.TLS).Name, ",", certs.PeerOfConn(ConnOf(r)).Name)
	})
}

func openMixedWith(t *testing.T, known bool, handler http.HandlerFunc) mixedPort {
	ca := certstest.New(t)
	folder, err := certs.OpenNode(ca.Node())
	check(t, err)
	dir := ca.Client("app")
	pair, err := tls.LoadX509KeyPair(filepath.Join(dir, "tls.crt"), filepath.Join(dir, "tls.key"))
	check(t, err)
	roots, err := os.ReadFile(filepath.Join(dir, "ca.crt"))
	check(t, err)
	alpn := []string{certs.ProtocolHTTP1, certs.ProtocolGRPC}
	p := mixedPort{config: &tls.Config{Certificates: []tls.Certificate{pair}, RootCAs: x509.NewCertPool(), ServerName: certs.NodeName, NextProtos: alpn}}
	p.config.RootCAs.AppendCertsFromPEM(roots)

	web := NewHTTPServer(&http.Server{Handler: handler})
	l, err := net.Listen("tcp", "127.0.0.1:0")
	check(t, err)
	p.Listener = Open(l, Protocols{
		HTTP:   {Serve: web.ServeConn, ConnsMax: 1, Clients: true, HTTP2: true},
		"GET ": {Serve: web.ServeConn, ConnsMax: 1, Public: true, Replay: true, Refuse: RefuseHTTP(http.StatusServiceUnavailable)},
	}, Options{TLS: certs.NewAcceptor(folder), ALPN: alpn, Knows: func(certs.Peer) bool { return known }})
	p.grpc = grpc.NewServer(grpc.Creds(certs.ServerCredentials()), grpc.UnknownServiceHandler(echo),
		grpc.InTapHandle(func(ctx context.Context, info *tap.Info) (context.Context, error) {
			if info.FullMethodName == "/test/Denied" {
				return ctx, status.Error(codes.PermissionDenied, "by the tap")
			}
			return ctx, nil
		}))
	go func() { _ = p.grpc.Serve(p.Graceful()) }()
	t.Cleanup(func() {
		_ = p.Close()
		p.grpc.GracefulStop() // hangs if a forwarded call outlives its client's connection
	})
	return p
}

func TestMixedConnectionsCarryBothProtocols(t *testing.T) {
	p := openMixed(t)
	client, probe, excess := new(http.Transport), new(http.Transport), new(http.Transport)
	for _, c := range []*http.Transport{client, probe, excess} {
		c.TLSClientConfig, c.ForceAttemptHTTP2 = p.config.Clone(), true
	}
	for i, step := range []struct {
		via          *http.Transport
		method, want string
	}{
		{client, "GET", "200 app,app"},
		{client, "POST", "200 app"},
		{client, "PUT", "200 app,app"},
		{probe, "GET", "200 app,app"},
		{excess, "GET", "503 " + TooMany + "\n"},
		{probe, "POST", "200 " + TooMany},
	} {
		r, err := http.NewRequestWithContext(t.Context(), step.method, "https://"+p.Addr().String()+"/test/Echo", http.NoBody)
		check(t, err)
		r.Header.Set("Content-Type", "application/grpc")
		a, err := step.via.RoundTrip(r)
		check(t, err)
		body, err := io.ReadAll(a.Body)
		check(t, err)
		if got := fmt.Sprintf("%d %s%s", a.StatusCode, body, a.Header.Get("Grpc-Message")); got != step.want || a.ProtoMajor != 2 {
			t.Errorf("step %d: got %s %q, want %q", i, a.Proto, got, step.want)
		}
	}
}

func TestForwardedCalls(t *testing.T) {
	p := openMixed(t)
	c, err := grpc.NewClient("passthrough:///"+p.Addr().String(), grpc.WithNoProxy(), grpc.WithTransportCredentials(credentials.NewTLS(p.config)))
	check(t, err)
	defer c.Close()
	open := func(ctx context.Context) grpc.ClientStream {
		s, err := c.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, "/test/Echo")
		check(t, err)
		return s
	}
	exchange := func(s grpc.ClientStream, size int) {
		sent, got := wrapperspb.String(strings.Repeat("x", size)), new(wrapperspb.StringValue)
		_ = s.SendMsg(sent) // RecvMsg returns the cause
		if err := s.RecvMsg(got); err != nil || got.Value != sent.Value {
			t.Errorf("%d of %d bytes came back: %v", len(got.Value), size, err)
		}
	}
	var burst sync.WaitGroup
	ctx, cancel := context.WithCancel(t.Context())
	for range 300 {
		s := open(ctx)
		burst.Go(func() { exchange(s, 1) })
	}
	burst.Wait()
	lasting := open(t.Context())
	exchange(lasting, 1)
	cancel()
	large := wrapperspb.String(strings.Repeat("x", 1<<20))
	for range 20 { // the refusal races with the upload
		if err := c.Invoke(t.Context(), "/test/Denied", large, large); status.Code(err) != codes.PermissionDenied {
			t.Error(err)
		}
	}
	if all, _ := p.Counts(); all[HTTP] != 1 || all[Calls] != 0 {
		t.Errorf("the connections are %v", all)
	}

	burst.Go(p.grpc.GracefulStop)
	<-p.accepting.Done()
	exchange(lasting, 3<<20)
	check(t, lasting.CloseSend())
	if s := status.Convert(lasting.RecvMsg(large)); s.Code() != codes.Aborted || s.Message() != "app" {
		t.Errorf("the stream ended with %v", s)
	}
	burst.Wait()
	if err := c.Invoke(t.Context(), "/test/Echo", large, large); status.Code(err) != codes.Unavailable {
		t.Errorf("after the stop: %v", err)
	}
}
