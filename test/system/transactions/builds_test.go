package transactions

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/proto/apipb"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

var baseline = flag.String("baseline", "", "the kvd binary of another build, for BenchmarkAgainstBuild")

// BenchmarkAgainstBuild compares the servers' CPU time for calls over gRPC and HTTP with that of
// another build.
func BenchmarkAgainstBuild(b *testing.B) {
	if *baseline == "" {
		b.Skip("give -baseline BINARY")
	}
	old := cluster.New(b, 3)
	old.Binaries.KVD = *baseline
	old.ClearFlags()
	old.Restart(b)
	clusters := [2]*cluster.Cluster{old, startWithDefaults(b)}
	anyNode := [2]func() apipb.KeysClient{keysClients(b, old), keysClients(b, clusters[1])}
	web := &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: costWorkers}}
	defer web.CloseIdleConnections()
	overHTTP := func(ctx context.Context, i int, method, path string, body []byte) error {
		node := clusters[i].Nodes[rand.IntN(3)]
		q, err := http.NewRequestWithContext(ctx, method, "http://"+node.Address+"/v1/default/keys"+path, bytes.NewReader(body))
		if err != nil {
			return err
		}
		a, err := web.Do(q)
		if err != nil {
			return err
		}
		defer a.Body.Close()
		if a.StatusCode >= http.StatusMultipleChoices {
			return fmt.Errorf("%s %s: %s", method, path, a.Status)
		}
		_, err = io.Copy(io.Discard, a.Body)
		return err
	}
	value := bytes.Repeat([]byte("v"), 200)
	for _, c := range clusters {
		_, err := c.Client(b).Update(b.Context(), func(_ context.Context, tx *client.Tx) error {
			for i := range costKeys {
				tx.Put(fmt.Appendf(nil, "key%d", i), value)
			}
			return nil
		})
		if err != nil {
			b.Fatal(err)
		}
	}
	// The scans come first, because the puts leave more versions in one cluster than in the other.
	for _, call := range []struct {
		name string
		do   func(ctx context.Context, cluster int) error
	}{
		{"gRPCScan", func(ctx context.Context, i int) error {
			_, err := anyNode[i]().Scan(ctx, &apipb.ScanRequest{Start: costKey(), Limit: 100})
			return err
		}},
		{"HTTPScan", func(ctx context.Context, i int) error {
			return overHTTP(ctx, i, http.MethodGet, "?limit=100&start="+string(costKey()), nil)
		}},
		{"gRPCPut", func(ctx context.Context, i int) error {
			_, err := anyNode[i]().Put(ctx, &apipb.PutRequest{Key: costKey(), Value: value})
			return err
		}},
		{"HTTPPut", func(ctx context.Context, i int) error {
			return overHTTP(ctx, i, http.MethodPut, "/"+string(costKey()), value)
		}},
	} {
		b.Run(call.name, func(b *testing.B) {
			compareCPU(b, clusters, call.do)
			if *profiles != "" {
				measureCost(b, clusters[1], call.name, func(ctx context.Context) (client.Commit, error) {
					return client.Commit{}, call.do(ctx, 1)
				})
			}
		})
	}
}

// keysClients connects to each node over gRPC, and returns a function that picks one at random.
func keysClients(b *testing.B, c *cluster.Cluster) func() apipb.KeysClient {
	var nodes []apipb.KeysClient
	for _, n := range c.Nodes {
		conn, err := grpc.NewClient(n.Address, grpc.WithTransportCredentials(insecure.NewCredentials()))
		if err != nil {
			b.Fatal(err)
		}
		b.Cleanup(func() { _ = conn.Close() })
		nodes = append(nodes, apipb.NewKeysClient(conn))
	}
	return func() apipb.KeysClient { return nodes[rand.IntN(len(nodes))] }
}
