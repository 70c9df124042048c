package kvtest_test

import (
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/kvd-db/kvd/client/kvtest"
	"github.com/kvd-db/kvd/proto/apipb"
)

// TestNodeOutsideTheCore: one of four nodes has no replica of the core. It finds keys all the same, as it must for gRPC calls, for
// etcd's clients, and to remove what has expired.
func TestNodeOutsideTheCore(t *testing.T) {
	c := kvtest.NewCluster(t, 4)
	for address := range strings.SplitSeq(c.Target(), ",") {
		conn, err := grpc.NewClient("passthrough:///"+address, grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithNoProxy())
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		if _, err := apipb.NewKeysClient(conn).Put(t.Context(), &apipb.PutRequest{Keyspace: new("default"), Key: []byte("k")}); err != nil {
			t.Errorf("a put at %s: %v", address, err)
		}
	}
}
