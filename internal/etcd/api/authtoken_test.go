package api

import (
	"context"
	"crypto/ed25519"
	"crypto/x509"
	"encoding/pem"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/peer"

	"github.com/kvd-db/kvd/internal/access"
	"github.com/kvd-db/kvd/internal/access/passwords"
	"github.com/kvd-db/kvd/kv"
)

// tableWith returns a table with the user app.
func tableWith(key byte, passwordHash string, revision uint64) *access.EtcdTable {
	auth := kv.EtcdAuth{Enabled: true, Revision: revision, Users: []kv.EtcdUser{{Name: "app", PasswordHash: []byte(passwordHash)}}}
	return access.EtcdOf(&kv.Policy{
		Keyspaces: []kv.Keyspace{{ID: 9, Scheme: kv.SchemeRevisioned}},
		Etcd:      []kv.KeyspaceEtcdAuth{{Keyspace: 9, TokenKey: kv.EtcdTokenKey{key}, Auth: auth}},
	}, 9)
}

func TestSignedTokens(t *testing.T) {
	table, start := tableWith(1, "hash", 2), time.Unix(1_700_000_000, 0)
	token, _ := newSignedTokens(0).issue(table, newSession(table, "app"), start)
	node := newSignedTokens(0)
	for _, c := range []struct {
		what    string
		node    *signedTokens
		table   *access.EtcdTable
		minutes time.Duration
		valid   bool
	}{
		{"on another node", node, table, 4, true},
		{"after a change of roles", node, tableWith(1, "hash", 3), 4, true},
		{"after a password change", node, tableWith(1, "other", 3), 4, false},
		{"under another key", node, tableWith(2, "hash", 2), 4, false},
		{"expired and unused", newSignedTokens(0), table, 6, false},
		{"expired but in use", node, table, 8, true},
		{"still in use", node, table, 12, true},
		{"no longer in use", node, table, 18, false},
	} {
		if s := c.node.verify(c.table, token, start.Add(c.minutes*time.Minute)); (s.refusal == nil) != c.valid {
			t.Errorf("%s: valid is %v", c.what, !c.valid)
		}
	}
}

func FuzzSignedToken(f *testing.F) {
	table, now := tableWith(1, "hash", 2), time.Unix(1_700_000_000, 0)
	token, _ := newSignedTokens(0).issue(table, newSession(table, "app"), now)
	for i := len(tokenPrefix); i < len(token)-1; i++ {
		f.Add(token[:i])
		f.Add(token[:i] + "_" + token[i+1:])
	}
	f.Fuzz(func(t *testing.T, other string) {
		// Base64 ignores line breaks, and the unused bits of the last character.
		same := strings.HasPrefix(strings.NewReplacer("\r", "", "\n", "").Replace(other), token[:len(token)-1])
		if s := newSignedTokens(0).verify(table, other, now); s.refusal == nil && !same {
			t.Errorf("%q is accepted", other)
		}
	})
}

func TestJWT(t *testing.T) {
	dir := t.TempDir()
	for _, name := range []string{"a", "b"} {
		public, private, _ := ed25519.GenerateKey(nil)
		secret, _ := x509.MarshalPKCS8PrivateKey(private)
		shown, _ := x509.MarshalPKIXPublicKey(public)
		for suffix, der := range map[string][]byte{".key": secret, ".pub": shown} {
			if err := os.WriteFile(filepath.Join(dir, name+suffix), pem.EncodeToMemory(&pem.Block{Type: "KEY", Bytes: der}), 0o600); err != nil {
				t.Fatal(err)
			}
		}
	}
	parse := func(options string) (*JWT, error) {
		return ParseAuthToken("jwt," + strings.ReplaceAll(options, "DIR", dir))
	}
	for _, bad := range []string{"sign-method=none", "sign-method=HS256", "sign-method=EdDSA", "sign-method=RS256,priv-key=DIR/a.key", "sign-method=EdDSA,priv-key=DIR/a.key,pub-key=DIR/b.pub"} {
		if _, err := parse(bad); err == nil {
			t.Errorf("%s is accepted", bad)
		}
	}
	table, now := tableWith(1, "hash", 2), time.Now()
	issue := func(options string) string {
		j, err := parse(options)
		if err != nil {
			t.Fatal(err)
		}
		token, _ := j.issue(table, newSession(table, "app"), now)
		return token
	}
	verifier, err := parse("sign-method=EdDSA,pub-key=DIR/a.pub")
	if err != nil {
		t.Fatal(err)
	}
	token := issue("sign-method=EdDSA,priv-key=DIR/a.key,ttl=1m")
	other := tableWith(1, "hash", 2)
	other.Keyspace++
	for what, c := range map[string]struct{ got, want *access.Rights }{
		"valid":                      {verifier.verify(table, token, now).refusal, nil},
		"expired":                    {verifier.verify(table, token, now.Add(2*time.Minute)).refusal, access.EtcdInvalidToken},
		"after a change":             {verifier.verify(tableWith(1, "hash", 3), token, now).refusal, access.EtcdOldToken},
		"in another keyspace":        {verifier.verify(other, token, now).refusal, access.EtcdInvalidToken},
		"of another key":             {verifier.verify(table, issue("sign-method=EdDSA,priv-key=DIR/b.key"), now).refusal, access.EtcdInvalidToken},
		"signed with the public key": {verifier.verify(table, issue("sign-method=HS256,priv-key=DIR/a.pub"), now).refusal, access.EtcdInvalidToken},
	} {
		if c.got != c.want {
			t.Errorf("%s: got %+v, want %+v", what, c.got, c.want)
		}
	}
}

func fromClient(ctx context.Context, host byte, port int) context.Context {
	return peer.NewContext(ctx, &peer.Peer{Addr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, host), Port: port}})
}

func TestPasswordChecksCannotStarveOtherClients(t *testing.T) {
	t.Run("other calls do not wait", func(t *testing.T) {
		p := serveProtected(t, nil)
		app := p.as("app")
		var busy, group sync.WaitGroup
		release := make(chan struct{})
		for i := range passwords.Process.Slots() {
			busy.Add(1)
			group.Go(func() { _ = passwords.Process.InTurn(fromClient(p.ctx, 2, i), func() { busy.Done(); <-release }) })
		}
		busy.Wait()
		const limit, excess = passwords.WaitingMax / 4, 10
		results := make(chan error, limit+excess)
		for range limit + excess {
			group.Go(func() {
				_, err := pb.NewAuthClient(p.plain).Authenticate(p.ctx, &pb.AuthenticateRequest{Name: "app", Password: "secret"})
				results <- err
			})
		}
		for range excess {
			p.fails("beyond the limit", rpctypes.ErrGRPCRequestTooManyRequests, <-results)
		}
		p.fails("a write while the queue is full", nil, try(app, p.plain, pb.KV_Put_FullMethodName, &pb.PutRequest{Key: []byte("x/")}))
		close(release)
		group.Wait()
		for range limit {
			p.fails("within the limit", nil, <-results)
		}
	})
}
