package host

import (
	"context"
	"errors"
	"net"
	"testing"
	"time"

	"github.com/kvd-db/kvd/internal/lifecycle"
	"github.com/kvd-db/kvd/proto/peerpb"
)

// distantConn delays every read.
type distantConn struct {
	net.Conn
	delay time.Duration
}

func (c distantConn) Read(b []byte) (int, error) {
	defer time.Sleep(c.delay)
	return c.Conn.Read(b)
}

// TestCallTimeoutExcludesRoundTrips makes a call whose round trips together exceed its timeout.
func TestCallTimeoutExcludesRoundTrips(t *testing.T) {
	const roundTrip = 300 * time.Millisecond
	h := newCluster(t, 1).hosts[0]
	distant := func(ctx context.Context, address string) (net.Conn, error) {
		c, err := connectPeer(ctx, address)
		time.Sleep(roundTrip)
		return distantConn{c, roundTrip}, err
	}
	call := lifecycle.Call{Address: h.Address(), Timeout: 5 * roundTrip / 2}
	eventually(t, "a distant node responds", func() (bool, error) {
		return true, new(Network).callPeer(t.Context(), call, distant, sayHello)
	})
}

func TestCallToFrozenProcessEnds(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	call := lifecycle.Call{Address: l.Addr().String(), Timeout: 200 * time.Millisecond}
	if err := new(Network).callPeer(t.Context(), call, nil, sayHello); !errors.Is(err, errNoResponse) {
		t.Errorf("got %v", err)
	}
}

func sayHello(ctx context.Context, peer peerpb.PeerClient) error {
	_, err := peer.Hello(ctx, &peerpb.HelloRequest{})
	return err
}

func TestLocalAddresses(t *testing.T) {
	o := testOptions(t.TempDir())
	o.Network.Advertise = "db1.example.com:1"
	h, err := Open(o)
	if err != nil {
		t.Fatal(err)
	}
	defer h.Close()
	_, port, _ := net.SplitHostPort(h.ListenAddress())
	for address, want := range map[string]bool{
		"DB1:1": true, "db1.example.com.:1": true, "localhost:" + port: true, "127.0.0.1:" + port: true,
		"db:1": false, "localhost:1": false, "all.example.com:" + port: false, "192.0.2.1:" + port: false,
	} {
		if got := (machine{h}).IsLocal(address); got != want {
			t.Errorf("IsLocal(%q) is %v", address, got)
		}
	}
}
