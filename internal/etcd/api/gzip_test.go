package api

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"io"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/kvd-db/kvd/internal/resource/memory"
	"github.com/kvd-db/kvd/internal/testkit/poll"
	"github.com/kvd-db/kvd/internal/transport/mux"
)

// packer compresses a client's requests. It is not registered, because that would reach the server.
type packer struct{ cut int }

func (packer) Type() string { return "gzip" }

// Do writes two members, so that the trailer understates the size, and omits the last cut bytes.
func (p packer) Do(w io.Writer, b []byte) error {
	var out bytes.Buffer
	for _, part := range [][]byte{b[:len(b)-1], b[len(b)-1:]} {
		z := gzip.NewWriter(&out)
		_, _ = z.Write(part) // a buffer does not fail
		_ = z.Close()
	}
	_, err := w.Write(out.Bytes()[:out.Len()-p.cut])
	return err
}

func TestCompressedRequests(t *testing.T) {
	for _, c := range []struct {
		budget    int64
		size, cut int
		want      string // the error
	}{
		{64 << 20, 10, 0, "<nil>"},
		{64 << 20, 1 << 20, 0, "<nil>"},
		{64 << 20, 3 << 20, 0, "after decompression larger than max"},
		{64 << 20, 10, 3, "failed to decompress"},
		{2 << 20, 1 << 20, 0, "memory"},
	} {
		budget := memory.New(c.budget)
		w := serveWeb(t, Options{Memory: budget}, mux.Options{})
		//lint:ignore SA1019 See packer.
		compress := grpc.WithCompressor(packer{c.cut})
		conn, err := grpc.NewClient("passthrough:///"+w.port.Addr().String(), grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithNoProxy(), compress)
		if err != nil {
			t.Fatal(err)
		}
		key, value, client := []byte("k"), bytes.Repeat([]byte("v"), c.size), pb.NewKVClient(conn)
		_, err = client.Put(t.Context(), &pb.PutRequest{Key: key, Value: value})
		if !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%+v: the put returned %v", c, err)
		}
		if err == nil {
			got, err := client.Range(t.Context(), &pb.RangeRequest{Key: key})
			if err != nil || len(got.Kvs) != 1 || !bytes.Equal(got.Kvs[0].Value, value) {
				t.Errorf("%+v: the value was not stored: %v", c, err)
			}
		}
		// An unknown field pads the request of a stream.
		create := &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: key}}}
		create.ProtoReflect().SetUnknown(bytes.Repeat([]byte{15 << 3, 0}, c.size/2))
		watch, err := pb.NewWatchClient(conn).Watch(t.Context())
		if err == nil {
			_ = watch.Send(create) // Recv reports the error
			_, err = watch.Recv()
		}
		if !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%+v: the watch returned %v", c, err)
		}
		_ = conn.Close()
		poll.Until(w, "all memory is released", func() bool { return budget.Usage().Used == memory.Usage{}.Used })
	}
}
