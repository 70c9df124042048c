package users

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/transport/certs"
	"github.com/kvd-db/kvd/internal/wire"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/apipb"
	"github.com/kvd-db/kvd/proto/kvpb"
	"github.com/kvd-db/kvd/proto/peerpb"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

func methodsOf(d grpc.ServiceDesc) (names []string) {
	for _, m := range d.Methods {
		names = append(names, m.MethodName)
	}
	for _, m := range d.Streams {
		names = append(names, m.StreamName)
	}
	return names
}

// call sends one message to any method, with the mark of a call that a node has passed on, and waits for one answer.
func (s *scene) call(c *grpc.ClientConn, d grpc.ServiceDesc, method string, m proto.Message) error {
	return c.Invoke(wire.PassOn(s.ctx), "/"+d.ServiceName+"/"+method, m, &emptypb.Empty{})
}

func clientCertificateIsNoNode(s *scene) {
	s.user("guest")
	for _, user := range []string{kv.UserAdmin, "guest", ""} {
		c := s.grpc(0, user)
		for _, method := range methodsOf(peerpb.Peer_ServiceDesc) {
			s.denied(s.call(c, peerpb.Peer_ServiceDesc, method, &emptypb.Empty{}), user, "act as a node")
		}
		s.denied(s.call(c, kvpb.Admin_ServiceDesc, "Join", &emptypb.Empty{}), user, "act as a node")
	}
}

func everyAdminCall(s *scene) {
	user, c := s.user("clerk", writes("shop", "")), s.grpc(1, "clerk")
	for _, method := range methodsOf(kvpb.Admin_ServiceDesc) {
		if !slices.Contains([]string{"Topology", "Hold", "HotKeys"}, method) {
			s.denied(s.call(c, kvpb.Admin_ServiceDesc, method, &emptypb.Empty{}), `"clerk"`)
		}
	}
	s.denied(s.call(c, kvpb.Admin_ServiceDesc, "Topology", &kvpb.TopologyRequest{Detail: true}))
	s.denied(user.Admin().CreateKeyspace(s.ctx, kv.KeyspaceExpiry, client.ByRange()))
	done, err := user.Put(s.ctx, []byte("held"), nil)
	s.ok(err)
	s.ok(errOf(kvpb.NewAdminClient(c).Hold(s.ctx, &kvpb.HoldRequest{Timestamp: uint64(done.Timestamp)})))

	all := client.Grant{Verb: client.VerbAdmin}
	s.ok(s.admin.Admin().Grant(s.ctx, "clerk", all))
	s.cluster.Eventually(s, "the core's leader takes a marked call", func() (err error) {
		for i := range s.cluster.Nodes {
			if err = s.call(s.grpc(i, "clerk"), kvpb.Admin_ServiceDesc, "ChangeUser", &kvpb.ChangeUserRequest{Action: uint32(kv.UserAdd), Name: "hired"}); err == nil {
				break
			}
		}
		return err
	})
	s.ok(s.admin.Admin().Revoke(s.ctx, "clerk", all))
	s.denied(errOf(user.Admin().Status(s.ctx)))
	s.cluster.Eventually(s, "the call is logged", func() error {
		if lines := s.logged("admin call", "clerk", "action=add", "hired"); len(lines) != 1 {
			return fmt.Errorf("in the lines %q", lines)
		}
		return nil
	})
}

// logged are the lines of all nodes' logs that have all of some words.
func (s *scene) logged(words ...string) (lines []string) {
	for _, n := range s.cluster.Nodes {
		for line := range strings.Lines(n.Log()) {
			if !slices.ContainsFunc(words, func(w string) bool { return !strings.Contains(line, w) }) {
				lines = append(lines, line)
			}
		}
	}
	return lines
}

func everyKVCall(s *scene) {
	s.user("python", writes("hashed", "p/"))
	c := s.grpc(2, "python")
	scan := func(end string) error {
		q := &kvpb.ScanRequest{Keyspace: "hashed", Start: []byte("p/"), End: []byte(end)}
		return s.call(c, kvpb.KV_ServiceDesc, "Scan", q)
	}
	s.ok(scan("p0"))
	s.denied(scan("q"), `"python"`, `"hashed"`)
	for _, removed := range strings.Fields("Get GetMany Put Delete CompareAndSet Add Commit NameCommit Outcome") {
		for _, conn := range []*grpc.ClientConn{c, s.grpc(2, kv.UserAdmin)} {
			err := wire.FromStatus(s.call(conn, kvpb.KV_ServiceDesc, removed, &emptypb.Empty{}))
			if err == nil || err.Kind != kv.Invalid || !strings.Contains(err.Message, "use the service kvd.api.v1.Keys") {
				s.Errorf("the removed call %s: %v", removed, err)
			}
		}
	}
	stream, err := kvpb.NewKVClient(c).Stream(s.ctx)
	s.ok(err)
	s.ok(stream.Send(&kvpb.OpBatch{Frames: appendRead(wire.AppendHead(nil, 0))}))
	s.denied(firstAnswer(func() ([]byte, error) {
		m, err := stream.Recv()
		return m.GetFrames(), err
	}), `"python"`, `"default"`)
}

// scanEndsWithGrant has more rows than flow control lets the node send ahead.
func scanEndsWithGrant(s *scene) {
	s.user("scanner", reads("shop", "big/"))
	for i := range 6 {
		s.ok(errOf(s.admin.Put(s.ctx, fmt.Append(nil, "big/", i), make([]byte, wire.BatchBytes))))
	}
	c := kvpb.NewKVClient(s.grpc(0, "scanner", grpc.WithStaticStreamWindowSize(64<<10)))
	pages, err := c.Scan(s.ctx, &kvpb.ScanRequest{Keyspace: "shop", Start: []byte("big/"), End: []byte("big0")})
	s.ok(err)
	s.ok(errOf(pages.Recv()))
	s.ok(s.admin.Admin().Revoke(s.ctx, "scanner", reads("shop", "big/")))
	for err == nil {
		_, err = pages.Recv()
	}
	s.denied(err)
}

// appendRead adds a read in the keyspace "default".
func appendRead(batch []byte) []byte {
	return wire.AppendRequest(batch, 1, 0, &kv.Request{Partition: 2, Read: &kv.Read{Keys: []kv.Key{kv.MakeKey(1, []byte("k"))}}})
}

// firstAnswer is the error of the first frame that comes.
func firstAnswer(recv func() ([]byte, error)) error {
	for {
		m, err := recv()
		if err != nil {
			return err
		}
		b, _ := wire.OpenBatch(m)
		if f, ok := b.Next(); ok && f.Type == wire.FrameError {
			return wire.DecodeError(f.Body)
		} else if ok {
			return nil
		}
	}
}

// overPipe sends a batch over a new pipe.
func (s *scene) overPipe(d *certs.Dialer, batch []byte) error {
	conn, err := d.Dial(s.ctx, certs.TCP, s.cluster.Nodes[0].Address, certs.ProtocolKVD)
	s.ok(err)
	defer conn.Close()
	defer context.AfterFunc(s.ctx, func() { _ = conn.Close() })()
	s.ok(errOf(conn.Write([]byte(wire.PipeMagic))))
	p := wire.NewPipe(conn, 0)
	s.ok(p.Send(batch))
	return firstAnswer(func() ([]byte, error) { return p.Recv(wire.MessageBytesMax, nil) })
}

func unknownCallers(s *scene) {
	head := func() []byte { return wire.AppendHead(nil, 0) }
	s.denied(s.overPipe(s.dialer(""), appendRead(head())), "no client certificate or token")
	s.denied(s.overPipe(s.dialer("nobody"), head()), `no user "nobody"`)
	s.denied(s.overPipe(s.dialer(""), wire.AppendToken(head(), kv.UserAdmin, "guess")), "token is wrong")
	s.denied(s.overPipe(s.dialer(""), make([]byte, wire.FirstBatchBytesMax+1)), "send the token first")
	stream, err := s.grpc(0, "").NewStream(s.ctx, &grpc.StreamDesc{}, apipb.Keys_Put_FullMethodName)
	s.ok(err)
	s.denied(stream.RecvMsg(&emptypb.Empty{}), "no client certificate or token") // though no body was sent

	known := metadata.AppendToOutgoingContext(s.ctx, "authorization", "Bearer "+s.token(kv.UserAdmin))
	s.ok(errOf(apipb.NewKeysClient(s.grpc(0, "")).Put(known, &apipb.PutRequest{Keyspace: new("shop"), Key: []byte("large"), Value: make([]byte, 64<<10)})))
}

// TestTokenOverPlainConnection: the client does not send one, and a node that takes plain connections refuses it there.
func TestTokenOverPlainConnection(t *testing.T) {
	t.Parallel()
	c := cluster.StartSecure(t, 1, "--insecure")
	s := &scene{T: t, ctx: t.Context(), cluster: c, admin: c.Client(t)}
	token := s.token(kv.UserAdmin)
	if _, err := client.Open(s.ctx, c.Target(), client.WithToken("", token)); !errors.Is(err, client.ErrInvalid) || !strings.Contains(err.Error(), "never sent") {
		t.Errorf("a client without TLS: %v", err)
	}
	s.denied(s.overPipe(nil, appendRead(wire.AppendToken(wire.AppendHead(nil, 0), "", token))), "plain connection")
	conn, err := grpc.NewClient("passthrough:///"+c.Target(), grpc.WithNoProxy(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	s.ok(err)
	defer conn.Close()
	plain, get := apipb.NewKeysClient(conn), &apipb.GetRequest{Keyspace: new("default"), Key: []byte("k")}
	s.ok(errOf(plain.Get(s.ctx, get)))
	s.denied(errOf(plain.Get(metadata.AppendToOutgoingContext(s.ctx, "authorization", "Bearer "+token), get)), "plain connection")
}
