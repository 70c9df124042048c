package kvtest

import (
	"context"
	"io"
	"net"
	"strings"
	"testing"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/transport/certs"
	"github.com/kvd-db/kvd/internal/transport/relay"
	"github.com/kvd-db/kvd/internal/wire"
	"github.com/kvd-db/kvd/kv"
)

// TestRelayGrantsNothing checks who may open a tunnel, where it may lead, and what it may carry.
func TestRelayGrantsNothing(t *testing.T) {
	t.Parallel()
	ctx, c := timeLimit(t, 5*waitMax), NewSecureCluster(t, 3)
	admin := c.Client().Admin()
	c.check(admin.AddUser(ctx, "u"), "user")
	token, err := admin.NewToken(ctx, "u")
	c.check(err, "token")
	folder, err := certs.OpenClient(c.Certs(""))
	c.check(err, "certificates")
	through, target := c.addresses()[0], relay.Request{Target: c.addresses()[1]}
	stranger := relay.Dialer{Certs: folder.ClientDialer(func(error) {}), Connect: certs.TCP, Verify: func(string, uint64) *kv.Error { return nil }}
	user, forger := stranger, stranger
	user.Token, forger.Token = wire.AppendToken(wire.AppendHead(nil, 0), "", token), wire.AppendToken(wire.AppendHead(nil, 0), "", "wrong")
	tunnel := func(ctx context.Context, _ string) (net.Conn, error) { return user.Open(ctx, through, target) }
	nested := user
	nested.Connect = tunnel

	// The token may reach the relay late, so the first case is repeated until then.
	for {
		conn, err := stranger.Certs.Dial(ctx, tunnel, target.Target, certs.ProtocolKVD)
		if c.check(ctx.Err(), "tunnel: %v", err); err != nil {
			continue
		}
		defer conn.Close()
		_, _ = io.WriteString(conn, wire.PipeMagic)
		_ = wire.NewPipe(conn, 0).Send(wire.AppendHead(nil, 0))
		batch, err := wire.ReadFirstBatch(conn)
		c.check(err, "response")
		b, _ := wire.OpenBatch(batch)
		if f, ok := b.Next(); !ok || wire.DecodeError(f.Body).Kind != kv.Denied {
			t.Errorf("a connection without credentials inside a user's tunnel gets %q", batch)
		}
		break
	}
	for _, test := range []struct {
		dialer  relay.Dialer
		request relay.Request
		want    string
	}{
		{stranger, target, "denied"},
		{forger, target, "the token is wrong"},
		{user, relay.Request{Target: c.nodes[1].host.ListenAddress()}, "no node of the cluster advertises"},
		{user, relay.Request{Target: target.Target, Forwarded: true}, "leads to the node that advertises"},
		{user, relay.Request{}, "malformed"},
		{nested, target, "no other tunnel"},
	} {
		if _, err := test.dialer.Open(ctx, through, test.request); err == nil || !strings.Contains(err.Error(), test.want) {
			t.Errorf("%+v: got %v, want %q", test.request, err, test.want)
		}
	}

	c.Partition(1)
	if _, err := tunnel(ctx, ""); err == nil || kv.AsError(err).What != relay.NoTarget {
		t.Errorf("a tunnel to a partitioned node: %v", err)
	}
}

func TestUnreachableAdvertisedAddress(t *testing.T) {
	t.Parallel()
	ctx, c := timeLimit(t, waitMax), NewServer(t)
	c.nodes[0].proxy.setCut(true)
	db, err := client.Open(ctx, tunnelTo(c).address())
	c.check(err, "open")
	defer db.Close()
	_, err = db.Admin().NodeStatus(ctx, 1)
	c.check(err, "status")
	c.check(commitKey(ctx, db, "k"), "commit")
	wantKeyCount(t, db, 1)
}
