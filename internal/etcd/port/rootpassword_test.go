package port

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"

	"github.com/kvd-db/kvd/internal/host"
)

func TestReadRootPassword(t *testing.T) {
	path := filepath.Join(t.TempDir(), "password")
	for content, want := range map[string]string{" a b \r\n": " a b ", "\n": "", strings.Repeat("x", 73): ""} {
		noError(t, os.WriteFile(path, []byte(content), 0o600))
		if got, err := ReadRootPassword(path); string(got) != want || (err != nil) != (want == "") {
			t.Errorf("%q: got %q, %v", content, got, err)
		}
	}
}

// TestRootPassword checks that the port is never open, and that the password applies only to a
// keyspace without authentication.
func TestRootPassword(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	dir := t.TempDir()
	start := func(password string) (node, port string, stop func()) {
		return startMember(t, func(o *host.Options) { o.Data = dir }, func(string) Options { return Options{RootPassword: []byte(password)} })
	}
	awaitPassword := func(port, password string) {
		t.Helper()
		for conn := dial(t, port); ; time.Sleep(20 * time.Millisecond) {
			_, err := pb.NewKVClient(conn).Put(ctx, &pb.PutRequest{Key: []byte("k")}, grpc.WaitForReady(true))
			if err == nil || ctx.Err() != nil {
				t.Fatalf("a put without the password %q: %v", password, err)
			}
			_, refused := pb.NewAuthClient(conn).Authenticate(ctx, &pb.AuthenticateRequest{Name: "root", Password: password})
			if refused == nil && errors.Is(err, rpctypes.ErrGRPCUserEmpty) {
				return
			}
		}
	}
	_, port, stop := start("first")
	awaitPassword(port, "first")
	stop()
	node, port, _ := start("second")
	awaitPassword(port, "first")
	dropAsRoot(ctx, t, node, "first")
	awaitPassword(port, "second")
}
