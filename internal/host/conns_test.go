package host

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"github.com/kvd-db/kvd/internal/host/link"
	"github.com/kvd-db/kvd/internal/resource/admission"
	"github.com/kvd-db/kvd/internal/transport/mux"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/peerpb"
)

// TestSharesLeaveFiles: whatever the limit is, the log and connections to other nodes find some.
func TestSharesLeaveFiles(t *testing.T) {
	for _, files := range []int{200, 256, 1024, 4096, 65536, 1 << 20} {
		s := divideFiles(files)
		left := files - (s.engine + s.clients + 2*s.undecided + s.spare + s.links + 3*s.admin)
		if left < files/16 {
			t.Errorf("of %d files %d are left: %+v", files, left, s)
		}
	}
}

// TestSharesLetLargeClustersBe: a node hears all others, under a low limit too, and clients still find places.
func TestSharesLetLargeClustersBe(t *testing.T) {
	for files, want := range map[int]struct{ links, clients int }{
		256:     {links: 32, clients: 32},
		1024:    {links: 190, clients: 200},
		4096:    {links: 256, clients: 1024},
		65536:   {links: 4000, clients: 32768},
		1 << 20: {links: link.ConnsMax, clients: 1 << 19},
	} {
		if s := divideFiles(files); s.links < want.links || s.clients < want.clients {
			t.Errorf("of %d files the shares are %+v, want at least %+v", files, s, want)
		}
	}
}

// TestNodesAreCalledWhenClientsHaveAllConnections: a client is told why it is not served; nodes are.
func TestNodesAreCalledWhenClientsHaveAllConnections(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	h := &Host{calls: admission.NewTap(nil, nil, nil, nil)}
	s := newServer(grpc.InTapHandle(h.admitHeaders), grpc.UnaryInterceptor(h.admitMessage))
	peerpb.RegisterPeerServer(s, peerpb.UnimplementedPeerServer{})
	s.RegisterService(&grpc.ServiceDesc{ServiceName: "test.Client", HandlerType: (*any)(nil), Methods: []grpc.MethodDesc{{
		MethodName: "Ask",
		Handler: func(_ any, ctx context.Context, decode func(any) error, i grpc.UnaryServerInterceptor) (any, error) {
			q := &peerpb.HelloRequest{}
			if err := decode(q); err != nil {
				return nil, err
			}
			return i(ctx, q, &grpc.UnaryServerInfo{FullMethod: "/test.Client/Ask"}, func(context.Context, any) (any, error) { return &peerpb.HelloReply{}, nil })
		},
	}}}, nil)
	d := mux.Open(l, nil, mux.Options{CallsMax: 1})
	served := make(chan error, 1)
	go func() { served <- s.Serve(d) }()
	defer func() {
		s.Stop()
		_ = d.Close()
		<-served
	}()
	dial := func() *grpc.ClientConn {
		c, err := grpc.NewClient("passthrough:///"+l.Addr().String(), append(peerOptions(), grpc.WithTransportCredentials(insecure.NewCredentials()))...)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = c.Close() })
		return c
	}
	ask := func(c *grpc.ClientConn) error {
		return c.Invoke(t.Context(), "/test.Client/Ask", &peerpb.HelloRequest{}, &peerpb.HelloReply{})
	}
	if err := ask(dial()); err != nil {
		t.Errorf("a client within the bounds got %v", err)
	}
	if err := ask(dial()); status.Code(err) != codes.Unavailable || !strings.Contains(err.Error(), mux.TooMany) {
		t.Errorf("a client above the bounds got %v", err)
	}
	if _, err := peerpb.NewPeerClient(dial()).Hello(t.Context(), &peerpb.HelloRequest{}); status.Code(err) != codes.Unimplemented {
		t.Errorf("another node got %v, want to reach the service, which has no methods here", err)
	}
}

// TestAdminPortRefuses: whoever is above the bound of the admin port gets an answer of HTTP.
func TestAdminPortRefuses(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	d := mux.Open(l, nil, mux.Options{CallsMax: 1, SpareMax: -1, Refuse: mux.RefuseHTTP(http.StatusServiceUnavailable)})
	defer d.Close()
	first, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer first.Close()
	_, _ = io.WriteString(first, "GET / HTTP/1.1\r\n\r\n")
	c, err := d.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	client := http.Client{Timeout: 10 * time.Second, Transport: &http.Transport{DisableKeepAlives: true}}
	r, err := client.Get("http://" + l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer r.Body.Close()
	if b, err := io.ReadAll(r.Body); r.StatusCode != http.StatusServiceUnavailable || strings.TrimSpace(string(b)) != mux.TooMany || err != nil {
		t.Errorf("status %d, %q, %v", r.StatusCode, b, err)
	}
}

// TestANodeTellsWhomItReaches: also when the others are gone, and with them the leader of the core.
func TestANodeTellsWhomItReaches(t *testing.T) {
	c := newCluster(t, 3)
	reaches := func(want bool) {
		eventually(t, "peers", func() (any, error) {
			a, err := c.hosts[0].Admin(t.Context(), &kv.AdminRequest{NodeStatus: &kv.NodeQuery{}})
			if err != nil {
				return nil, err
			}
			if p := a.Node.Peers; len(p) != 2 || p[0].Reached != want || p[1].Reached != want {
				return nil, fmt.Errorf("%+v, want %v", p, want)
			}
			return nil, nil
		})
	}
	reaches(true)
	c.stop(1)
	c.stop(2)
	reaches(false)
}
