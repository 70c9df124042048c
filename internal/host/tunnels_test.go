package host

import (
	"context"
	"errors"
	"net"
	"slices"
	"testing"

	"github.com/kvd-db/kvd/internal/host/link"
	"github.com/kvd-db/kvd/internal/lifecycle"
	"github.com/kvd-db/kvd/internal/transport/route"
	"github.com/kvd-db/kvd/proto/peerpb"
)

func TestIdentityChecksOfARelayedLink(t *testing.T) {
	c := newCluster(t, 3)
	c.stop(0)
	c.open(0, c.list[0])
	h, relay, far := c.hosts[0], c.list[1], c.list[2]
	h.options.Network.Dial = func(ctx context.Context, address string) (net.Conn, error) {
		if address == far {
			return nil, errors.New("no route to host")
		}
		return connectPeer(ctx, address)
	}
	c.start(0)
	r, peer := h.running.Load(), c.hosts[2].Info().ID

	eventually(t, "the link is relayed", func() (bool, error) {
		if r.peers.Get(peer).State().Via == route.Direct {
			return false, errors.New("no relay")
		}
		return true, nil
	})
	h.decide(func(p *lifecycle.Process) {
		if slices.ContainsFunc(p.Node.Links(), func(l lifecycle.Link) bool { return l.Node == peer && l.Direct && l.Up }) {
			t.Errorf("the survey would omit %s, which no link has verified", far)
		}
	})

	// The address leads to another node, so only the tunnel can reach the witness.
	tunnel := func(ctx context.Context, _ string) (net.Conn, error) { return h.tunnelTo(ctx, relay, peer) }
	var links link.Options
	h.gateLinks(&links, r)
	eventually(t, "the witness states its history", func() (bool, error) {
		return true, links.CheckWitness(t.Context(), peer, relay, tunnel)
	})
}

// TestCallsWaitForASlowTunnel: with TLS, a tunnel and the connection inside it take six round trips on
// each leg.
func TestCallsWaitForASlowTunnel(t *testing.T) {
	h := newCluster(t, 1).hosts[0]
	conn, err := h.dialThrough(h.Address(), func(ctx context.Context, address string) (net.Conn, error) {
		sleep(ctx, 3*link.ConnectTimeout/2)
		return connectPeer(ctx, address)
	})
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if _, err := peerpb.NewPeerClient(conn).Hello(t.Context(), &peerpb.HelloRequest{From: &peerpb.Introduction{}}); err != nil {
		t.Error(err)
	}
}
