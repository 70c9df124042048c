package identity

import (
	"context"
	"maps"
	"net"
	"strconv"
	"sync/atomic"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/kvd-db/kvd/internal/transport/dial"
	"github.com/kvd-db/kvd/internal/transport/proof"
	"github.com/kvd-db/kvd/internal/wire"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/kvpb"
)

// Dialer creates gRPC clients that verify the cluster of each connection before its first call.
type Dialer struct {
	Transport credentials.TransportCredentials
	Token     credentials.PerRPCCredentials // optional
	// Proof, if set, returns the proof for each call. It is sent only to a verified cluster.
	Proof func() proof.Proof
	// Verify accepts or rejects the cluster ID that an address has reported.
	Verify func(address string, cluster uint64) *kv.Error
}

// Within returns a Dialer for the calls of a node to the other nodes of its cluster.
func Within(n Node, p proof.Proof, transport credentials.TransportCredentials) Dialer {
	return Dialer{
		Transport: transport,
		Proof:     func() proof.Proof { return p },
		Verify:    func(address string, id uint64) *kv.Error { return Compare(address, id, n.ClusterID()) },
	}
}

// NewClient is like grpc.NewClient. It connects with package dial unless the options name a dialer.
func (d Dialer) NewClient(address string, options ...grpc.DialOption) (_ *grpc.ClientConn, err error) {
	v := &verifier{Dialer: d, address: address}
	connect := func(ctx context.Context, address string) (net.Conn, error) { return dial.TCP(ctx, address, 0) }
	options = append([]grpc.DialOption{grpc.WithContextDialer(connect)}, options...)
	v.client, err = grpc.NewClient("passthrough:///"+address,
		append(options, grpc.WithNoProxy(), grpc.WithTransportCredentials(tracked{d.Transport}),
			grpc.WithPerRPCCredentials(v))...)
	return v.client, err
}

// Ask returns the cluster ID at an address, without verifying it. It opens a new connection, because an
// older one may lead to the address's previous owner.
func (d Dialer) Ask(ctx context.Context, address string) (uint64, error) {
	client, err := d.NewClient(address)
	if err != nil {
		return 0, err
	}
	defer client.Close()
	return probe{}.run(ctx, client, d.Token != nil)
}

// Expect returns a context for a call of n on a connection that no Dialer has created. A current node
// of another cluster refuses the call.
func Expect(ctx context.Context, n Node) context.Context {
	return metadata.AppendToOutgoingContext(ctx, Header, strconv.FormatUint(n.ClusterID(), 10))
}

// Unverified returns a context for a harmless call to any server. The call carries no token.
func Unverified(ctx context.Context) context.Context {
	return context.WithValue(ctx, probeKey{}, probe{})
}

// connection is the state of one connection of a gRPC client.
type connection struct {
	credentials.AuthInfo
	credentials.CommonAuthInfo
	socket  net.Conn
	cluster atomic.Uint64 // 0 until a probe has succeeded
}

// tracked gives each connection its own state, as its AuthInfo.
type tracked struct {
	credentials.TransportCredentials
}

// ClientHandshake implements credentials.TransportCredentials.
func (t tracked) ClientHandshake(
	ctx context.Context, authority string, plain net.Conn,
) (net.Conn, credentials.AuthInfo, error) {
	socket, info, err := t.TransportCredentials.ClientHandshake(ctx, authority, plain)
	c := &connection{AuthInfo: info, socket: socket}
	c.SecurityLevel = credentials.NoSecurity
	if credentials.CheckSecurityLevel(info, credentials.PrivacyAndIntegrity) == nil {
		c.SecurityLevel = credentials.PrivacyAndIntegrity
	}
	return socket, c, err
}

// Clone returns t, which is immutable.
func (t tracked) Clone() credentials.TransportCredentials { return t }

// verifier holds back calls on unverified connections. It is a credentials.PerRPCCredentials, because
// gRPC reconnects unnoticed, and no other hook runs between its choice of a connection and the call.
type verifier struct {
	Dialer
	address string
	client  *grpc.ClientConn
}

// RequireTransportSecurity implements credentials.PerRPCCredentials.
func (v *verifier) RequireTransportSecurity() bool {
	return v.Token != nil && v.Token.RequireTransportSecurity()
}

// GetRequestMetadata verifies the connection of a call, and returns the call's headers. They repeat the
// cluster ID for the node to check, because a proxy may pass each call to another node.
func (v *verifier) GetRequestMetadata(ctx context.Context, uri ...string) (map[string]string, error) {
	info, _ := credentials.RequestInfoFromContext(ctx)
	c := info.AuthInfo.(*connection)
	headers := map[string]string{Header: probeValue}
	p, probing := ctx.Value(probeKey{}).(probe)
	if !probing {
		if err := v.verify(ctx, c); err != nil {
			return nil, err
		}
		headers[Header] = strconv.FormatUint(c.cluster.Load(), 10)
		if v.Proof != nil {
			if p := v.Proof(); !p.Empty() {
				headers[proof.Header] = p.HeaderValue()
			}
		}
	} else if p.on != nil && p.on != c {
		return nil, status.Error(codes.Unavailable, "the connection was closed")
	}
	if v.Token == nil || probing && !p.token {
		return headers, nil
	}
	token, err := v.Token.GetRequestMetadata(ctx, uri...)
	maps.Copy(headers, token)
	return headers, err
}

func (v *verifier) verify(ctx context.Context, c *connection) error {
	if c.cluster.Load() == 0 {
		id, err := probe{on: c}.run(ctx, v.client, v.Token != nil)
		// A denial and a missing service are passed on, because they tell the caller what is wrong.
		// Any other error of the probe must not make the call's own outcome seem unknown.
		if e := wire.FromStatus(err); e != nil && e.Kind != kv.Denied && status.Code(err) != codes.Unimplemented {
			// The call itself was not sent.
			return wire.Status(kv.Errorf(kv.Unavailable, "%s: %s", v.address, e.Quote()))
		} else if e != nil {
			return err
		}
		c.cluster.Store(id)
	}
	if err := v.Verify(v.address, c.cluster.Load()); err != nil {
		_ = c.socket.Close() // the next connection may reach the right cluster
		return wire.Status(err)
	}
	return nil
}

// probe is a call that asks for the cluster ID.
//
// gRPC may reconnect before it sends the probe. The ID would then come from another connection than
// the one that is being verified, so a probe with on set fails on any other.
type probe struct {
	on    *connection // nil for any
	token bool
}

type probeKey struct{}

// run returns the cluster ID. A node refuses the call, and names its cluster (Admit). A proxy may
// demand the token first. A node that is too old for the header returns its map instead. Its ID is
// accepted too, so that the caller's own call gets through, and is refused with the remedy.
func (p probe) run(ctx context.Context, client *grpc.ClientConn, hasToken bool) (uint64, error) {
	q := &kvpb.TopologyRequest{Local: true}
	for {
		t, err := kvpb.NewAdminClient(client).Topology(context.WithValue(ctx, probeKey{}, p),
			q, grpc.MaxCallRecvMsgSize(wire.MessageBytesMax))
		e := wire.FromStatus(err)
		switch id := max(t.GetClusterId(), OfRefusal(e)); {
		case id != 0:
			return id, nil
		case e == nil:
			return 0, ErrNoCluster
		case e.Kind == kv.Denied && hasToken && !p.token:
			p.token = true
		default:
			return 0, err
		}
	}
}
