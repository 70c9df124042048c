package users

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"google.golang.org/grpc"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/transport/certs"
	"github.com/kvd-db/kvd/internal/wire"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

// TestUsers shares one cluster among its cases. Each has users and keys of its own.
func TestUsers(t *testing.T) {
	c := cluster.StartSecure(t, 3)
	s := &scene{T: t, ctx: t.Context(), cluster: c, admin: c.Client(t).In("shop")}
	s.ok(s.admin.Admin().CreateKeyspace(s.ctx, "shop", client.ByRange([]byte("m"), []byte("orders/5"))))
	s.ok(s.admin.Admin().CreateKeyspace(s.ctx, "hashed", client.ByHash(3)))
	for name, test := range map[string]func(*scene){
		"UserOfPrefix":                 userOfPrefix,
		"RangeThatLeavesGrantedPrefix": rangeThatLeavesGrantedPrefix,
		"EveryPartOfCommitIsChecked":   everyPartOfCommitIsChecked,
		"KeysThatExpire":               keysThatExpire,
		"LocksAndGroups":               locksAndGroups,
		"OldGrantAfterRevocation":      oldGrantAfterRevocation,
		"ScanEndsWithGrant":            scanEndsWithGrant,
		"ClientCertificateIsNoNode":    clientCertificateIsNoNode,
		"HotKeysFollowGrants":          hotKeysFollowGrants,
		"EveryAdminCall":               everyAdminCall,
		"EveryKVCall":                  everyKVCall,
		"UnknownCallers":               unknownCallers,
		"RefusedPipeLeavesNoDoubt":     refusedPipeLeavesNoDoubt,
		"EveryDeniedCommandFails":      everyDeniedCommandFails,
		"CommandLine":                  commandLine,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx, cancel := context.WithTimeout(t.Context(), 2*cluster.Patience)
			defer cancel()
			test(&scene{T: t, ctx: ctx, cluster: c, admin: s.admin})
		})
	}
}

func TestKeysThatExpireAtVersion12(t *testing.T) {
	t.Parallel()
	c := cluster.StartSecure(t, 1, "--cluster-version-max", "12")
	s := &scene{T: t, ctx: t.Context(), cluster: c, admin: c.Client(t).In("shop"), indexed: true}
	s.ok(s.admin.Admin().CreateKeyspace(s.ctx, "shop", client.ByRange()))
	keysThatExpire(s)
}

// scene is one case. Its clients look at the keyspace "shop".
type scene struct {
	*testing.T
	ctx     context.Context
	cluster *cluster.Cluster
	admin   *client.Client
	indexed bool // the cluster is at version 12, and keeps lifetimes in the expiry index
}

func reads(keyspace, prefix string) client.Grant {
	return client.Grant{Verb: client.VerbRead, Keyspace: keyspace, Prefix: append([]byte(nil), prefix...)}
}

func writes(keyspace, prefix string) client.Grant {
	return client.Grant{Verb: client.VerbWrite, Keyspace: keyspace, Prefix: append([]byte(nil), prefix...)}
}

// user adds a user, and returns a client with its certificate.
func (s *scene) user(name string, grants ...client.Grant) *client.Client {
	s.Helper()
	s.ok(s.admin.Admin().AddUser(s.ctx, name))
	for _, g := range grants {
		s.ok(s.admin.Admin().Grant(s.ctx, name, g))
	}
	return s.cluster.Client(s, client.WithCerts(s.cluster.Certs(name))).In("shop")
}

func (s *scene) token(user string) string {
	s.Helper()
	token, err := s.admin.Admin().NewToken(s.ctx, user)
	s.ok(err)
	return token
}

// dialer shows the certificate of a user; for "" none.
func (s *scene) dialer(user string) *certs.Dialer {
	folder, err := certs.OpenClient(s.cluster.Certs(user))
	s.ok(err)
	return folder.ClientDialer(func(error) {})
}

func (s *scene) grpc(node int, user string, opts ...grpc.DialOption) *grpc.ClientConn {
	address := s.cluster.Nodes[node].Address
	opts = append(opts, grpc.WithNoProxy(), grpc.WithTransportCredentials(s.dialer(user).Credentials(address, func(*certs.Mismatch) {})))
	c, err := grpc.NewClient("passthrough:///"+address, opts...)
	s.ok(err)
	s.Cleanup(func() { _ = c.Close() })
	return c
}

func (s *scene) put(c *client.Client, key string, opts ...client.WriteOption) error {
	return errOf(c.Put(s.ctx, []byte(key), []byte("v"), opts...))
}

func (s *scene) absent(c *client.Client, key string) error {
	if _, err := c.Get(s.ctx, []byte(key)); !errors.Is(err, client.ErrNotFound) {
		return fmt.Errorf("key %q is not absent: %v", key, err)
	}
	return nil
}

func errOf[T any](_ T, err error) error { return err }

func (s *scene) ok(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

// denied insists on a refusal, of the client or of gRPC, that has some words.
func (s *scene) denied(err error, words ...string) {
	s.Helper()
	if err == nil || wire.FromStatus(err).Kind != kv.Denied {
		s.Fatalf("got %v, want a denial with %q", err, words)
	}
	for _, w := range words {
		if !strings.Contains(err.Error(), w) {
			s.Errorf("%q is missing in: %v", w, err)
		}
	}
}
