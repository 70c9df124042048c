package dropin

import (
	"context"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
)

// TestRunbookBothProtocols calls gRPC as a proxy does that offers both versions of HTTP.
func TestRunbookBothProtocols(t *testing.T) {
	compare(t, func(o *operator) {
		ca, _ := o.certificates()
		m := o.machines(1)[0]
		m.ClientURL = secured(m.ClientURL)
		o.start(m)
		ctx, cancel := context.WithTimeout(o.t.Context(), time.Minute)
		defer cancel()
		for _, offered := range [][]string{{"h2", "http/1.1"}, {"http/1.1", "h2"}} {
			config := clientTLS(o.t, ca)
			config.NextProtos = offered
			conn, err := grpc.NewClient(m.ClientAddress(), grpc.WithTransportCredentials(credentials.NewTLS(config)), grpc.WithNoProxy())
			noError(o.t, err)
			defer conn.Close()
			_, err = pb.NewKVClient(conn).Put(ctx, &pb.PutRequest{Key: []byte("key-" + offered[0]), Value: []byte("v")})
			noError(o.t, err)
		}
		o.check(m)
	})
}
