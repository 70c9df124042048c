package api

import (
	"bytes"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/kvd-db/kvd/internal/transport/mux"
	"github.com/kvd-db/kvd/kv"
)

const (
	clusterID = 77
	memberID  = 2
)

// serve serves a model to a client of the test.
func serve(t *testing.T, m Store) (*Server, *grpc.ClientConn) {
	t.Helper()
	return serveWith(t, m, nil, lostAfter)
}

// serveWith is serve with a replica, and with another time until the leader counts as lost.
func serveWith(t *testing.T, m Store, replica Replica, lostAfter time.Duration) (*Server, *grpc.ClientConn) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	address := l.Addr().String()
	s := newServer(Options{Store: m, Replica: replica, Keyspace: 9, Cluster: clusterID, Member: memberID, URL: "http://" + address, Nodes: func() []kv.NodeInfo {
		return []kv.NodeInfo{{ID: memberID, Address: "here:7400"}, {ID: 3, Address: "there:7400"}, {ID: 4, Address: "else:7400"}}
	}}, lostAfter)
	port := mux.Open(l, s.Protocols(), mux.Options{})
	s.Serve(port)
	c, err := grpc.NewClient("passthrough:///"+address, grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithNoProxy())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = c.Close()
		s.Close()
		_ = port.Close()
	})
	return s, c
}

func serveKV(t *testing.T, m Store) pb.KVClient {
	_, c := serve(t, m)
	return pb.NewKVClient(c)
}

func put(t *testing.T, c pb.KVClient, key, value string) *pb.PutResponse {
	t.Helper()
	a, err := c.Put(t.Context(), &pb.PutRequest{Key: []byte(key), Value: []byte(value)})
	if err != nil {
		t.Fatal(err)
	}
	return a
}

// show is what a range found: key=value@create.mod.version.
func show(kvs ...*pb.RangeResponse) string {
	var out []string
	for _, a := range kvs {
		for _, x := range a.Kvs {
			out = append(out, fmt.Sprintf("%s=%s@%d.%d.%d", x.Key, x.Value, x.CreateRevision, x.ModRevision, x.Version))
		}
	}
	return strings.Join(out, " ")
}

func TestPutAndRange(t *testing.T) {
	m := newModel()
	c := serveKV(t, m)
	for i, k := range []string{"a", "b", "c", "b"} {
		a := put(t, c, k, fmt.Sprint(i))
		want := &pb.ResponseHeader{ClusterId: clusterID, MemberId: memberID, Revision: int64(i) + 2, RaftTerm: 3}
		if a.Header.String() != want.String() {
			t.Errorf("the header of put %d is %v, not %v", i, a.Header, want)
		}
	}
	for _, x := range []struct {
		name string
		ask  *pb.RangeRequest
		want string
		more bool
		n    int64
	}{
		{"one key", &pb.RangeRequest{Key: []byte("b")}, "b=3@3.5.2", false, 1},
		{"none", &pb.RangeRequest{Key: []byte("x")}, "", false, 0},
		{"a range", &pb.RangeRequest{Key: []byte("a"), RangeEnd: []byte("c")}, "a=0@2.2.1 b=3@3.5.2", false, 2},
		{"from a key on", &pb.RangeRequest{Key: []byte("b"), RangeEnd: []byte{0}}, "b=3@3.5.2 c=2@4.4.1", false, 2},
		{"an empty range", &pb.RangeRequest{Key: []byte("b"), RangeEnd: []byte("a")}, "", false, 0},
		{"the past", &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}, Revision: 3}, "a=0@2.2.1 b=1@3.3.1", false, 2},
		{"the newest create revision", &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}, Limit: 1, SortTarget: pb.RangeRequest_CREATE, SortOrder: pb.RangeRequest_DESCEND, MaxCreateRevision: 3}, "b=3@3.5.2", true, 3},
		{"keys only", &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}, KeysOnly: true, Limit: 2}, "a=@2.2.1 b=@3.5.2", true, 3},
		{"a count", &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}, CountOnly: true}, "", false, 3},
		{"a long key", &pb.RangeRequest{Key: bytes.Repeat([]byte("a"), 9000)}, "", false, 0},
		{"from a long key on", &pb.RangeRequest{Key: bytes.Repeat([]byte("a"), 9000), RangeEnd: []byte{0}}, "b=3@3.5.2 c=2@4.4.1", false, 2},
		{"up to a long key", &pb.RangeRequest{Key: []byte("a"), RangeEnd: bytes.Repeat([]byte("b"), 9000)}, "a=0@2.2.1 b=3@3.5.2", false, 2},
		{"nothing was made so early", &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}, MaxCreateRevision: -1}, "", false, 3},
	} {
		a, err := c.Range(t.Context(), x.ask)
		if err != nil {
			t.Errorf("%s: %v", x.name, err)
			continue
		}
		if show(a) != x.want || a.More != x.more || a.Count != x.n || a.Header.Revision != 5 {
			t.Errorf("%s: %s, more %v, count %d, revision %d; want %s, %v, %d", x.name, show(a), a.More, a.Count, a.Header.Revision, x.want, x.more, x.n)
		}
	}
}

// TestPagesAreOneState: a long range comes page by page, and a change in between is not seen.
func TestPagesAreOneState(t *testing.T) {
	m := newModel()
	c := serveKV(t, m)
	for i := range 10 {
		put(t, c, fmt.Sprint(i), "old")
	}
	m.pageRows = 3
	all := &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}}
	a, err := c.Range(t.Context(), all)
	if err != nil || len(a.Kvs) != 10 || a.Count != 10 || a.More || string(a.Kvs[9].Key) != "9" {
		t.Errorf("%v, %v", a, err)
	}
	for i, q := range m.asked[len(m.asked)-4:] {
		if r := q.Range; (r.Revision == 11) != (i > 0) || r.Uncounted != (i > 0) {
			t.Errorf("page %d is asked for at revision %d, uncounted %v", i, r.Revision, r.Uncounted)
		}
	}
	for _, limit := range []int64{2, 3, 6, 7, 10, 11} {
		a, err := c.Range(t.Context(), &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}, Limit: limit})
		if err != nil || len(a.Kvs) != int(min(limit, 10)) || a.Count != 10 || a.More != (limit < 10) {
			t.Errorf("limit %d: %d keys of %d, more %v, %v", limit, len(a.Kvs), a.Count, a.More, err)
		}
	}
	down, err := c.Range(t.Context(), &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}, SortOrder: pb.RangeRequest_DESCEND})
	if err != nil || len(down.Kvs) != 10 || string(down.Kvs[0].Key) != "9" || string(down.Kvs[9].Key) != "0" {
		t.Errorf("from the end: %v, %v", down, err)
	}
	stream, err := c.RangeStream(t.Context(), all)
	if err != nil {
		t.Fatal(err)
	}
	var parts []*pb.RangeResponse
	for {
		p, err := stream.Recv()
		if err != nil {
			break
		}
		parts = append(parts, p.RangeResponse)
	}
	if len(parts) != 4 || show(parts...) != show(a) || parts[0].Header != nil || parts[3].Count != 10 || parts[3].Header.GetRevision() != 11 {
		t.Errorf("a stream of %v", parts)
	}
}

// TestRowsFromHere: the pages of a list come from the replica here, if it has the revision, and the leader says all else of them.
func TestRowsFromHere(t *testing.T) {
	m := newModel()
	c := serveKV(t, m)
	for i := range 250 {
		put(t, c, fmt.Sprintf("k%03d", i), "old")
	}
	put(t, c, "k249", "new")
	list := &pb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l"), Limit: 100, Revision: 251}
	for _, x := range []struct {
		from       string
		late, rows int
	}{{"k", 0, 100}, {"k100", 1, 100}, {"k150", 0, 100}, {"k200", 0, 50}} {
		m.lag(x.late)
		list.Key, m.asked = []byte(x.from), nil
		a, err := c.Range(t.Context(), list)
		want := int64(250)
		if n, err := strconv.Atoi(x.from[1:]); err == nil {
			want -= int64(n)
		}
		if err != nil || len(a.Kvs) != x.rows || a.Count != want || a.More != (want > 100) || a.Header.Revision != 252 || string(a.Kvs[x.rows-1].Value) != "old" {
			t.Errorf("from %s: %d keys of %d, more %v, at %d, %v", x.from, len(a.GetKvs()), a.GetCount(), a.GetMore(), a.GetHeader().GetRevision(), err)
		}
		if here := slices.DeleteFunc(m.asked, func(q *kv.RevisionedRequest) bool { return !q.Local }); len(here) != 1 {
			t.Errorf("from %s: %d questions to the replica here", x.from, len(here))
		}
	}
	if _, err := c.Compact(t.Context(), &pb.CompactionRequest{Revision: 252}); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Range(t.Context(), list); !errors.Is(rpctypes.Error(err), rpctypes.ErrCompacted) {
		t.Errorf("a compacted revision: %v", err)
	}
	m.pageRows = 60 // and an answer of several pages
	a, err := c.Range(t.Context(), &pb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l"), Revision: 252})
	if err != nil || len(a.Kvs) != 250 || a.Count != 250 || a.More || string(a.Kvs[249].Value) != "new" {
		t.Errorf("all at once: %d keys of %d, more %v, %v", len(a.GetKvs()), a.GetCount(), a.GetMore(), err)
	}
}

// TestRefusals: code and text are etcd's.
func TestRefusals(t *testing.T) {
	m := newModel()
	c := serveKV(t, m)
	for i := range 5 {
		put(t, c, "k", fmt.Sprint(i))
	}
	if _, err := c.Compact(t.Context(), &pb.CompactionRequest{Revision: 4}); err != nil {
		t.Fatal(err)
	}
	k := []byte("k")
	op := func(o *pb.PutRequest) *pb.RequestOp {
		return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: o}}
	}
	txn := func(ops ...*pb.RequestOp) *pb.TxnRequest { return &pb.TxnRequest{Success: ops} }
	negative := &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: k, Revision: -2}}}
	many := slices.Repeat([]*pb.RequestOp{op(&pb.PutRequest{Key: k})}, 129)
	for i, x := range []struct {
		ask  any
		want error
	}{
		{&pb.RangeRequest{}, rpctypes.ErrGRPCEmptyKey},
		{&pb.RangeRequest{Key: k, SortOrder: 7}, rpctypes.ErrGRPCInvalidSortOption},
		{&pb.RangeRequest{Key: k, SortTarget: 7}, rpctypes.ErrGRPCInvalidSortOption},
		{&pb.RangeRequest{Key: k, Revision: 3}, rpctypes.ErrGRPCCompacted},
		{&pb.RangeRequest{Key: k, Revision: 4}, nil},
		{&pb.RangeRequest{Key: k, Revision: 7}, rpctypes.ErrGRPCFutureRev},
		{&pb.RangeRequest{Key: k, Revision: -1}, nil},
		{&pb.PutRequest{}, rpctypes.ErrGRPCEmptyKey},
		{&pb.PutRequest{Key: k, Value: k, IgnoreValue: true}, rpctypes.ErrGRPCValueProvided},
		{&pb.PutRequest{Key: k, Lease: 1, IgnoreLease: true}, rpctypes.ErrGRPCLeaseProvided},
		{&pb.PutRequest{Key: []byte("x"), IgnoreValue: true}, rpctypes.ErrGRPCKeyNotFound},
		{&pb.PutRequest{Key: []byte("x"), IgnoreLease: true}, rpctypes.ErrGRPCKeyNotFound},
		{&pb.PutRequest{Key: k, Lease: 1}, rpctypes.ErrGRPCLeaseNotFound},
		{&pb.PutRequest{Key: k, Value: make([]byte, 3<<19)}, rpctypes.ErrGRPCRequestTooLarge},
		{&pb.PutRequest{Key: k, Value: make([]byte, 3<<19-50)}, nil},
		{&pb.DeleteRangeRequest{}, rpctypes.ErrGRPCEmptyKey},
		{txn(many...), rpctypes.ErrGRPCTooManyOps},
		{&pb.TxnRequest{Compare: []*pb.Compare{{}}}, rpctypes.ErrGRPCEmptyKey},
		{txn(op(&pb.PutRequest{})), rpctypes.ErrGRPCEmptyKey},
		{txn(&pb.RequestOp{}), rpctypes.ErrGRPCKeyNotFound},
		{txn(negative), rpctypes.ErrGRPCCompacted},
		{&pb.TxnRequest{Failure: []*pb.RequestOp{negative}}, nil}, // it is not done
		{txn(op(&pb.PutRequest{Key: k}), op(&pb.PutRequest{Key: k})), rpctypes.ErrGRPCDuplicateKey},
		{txn(op(&pb.PutRequest{Key: k, Value: make([]byte, 1<<20)}), op(&pb.PutRequest{Key: []byte("l"), Value: make([]byte, 1<<19)})), rpctypes.ErrGRPCRequestTooLarge},
		{&pb.CompactionRequest{Revision: 4}, rpctypes.ErrGRPCCompacted},
		{&pb.CompactionRequest{Revision: -4}, rpctypes.ErrGRPCCompacted},
		{&pb.CompactionRequest{Revision: 40}, rpctypes.ErrGRPCFutureRev},
	} {
		var err error
		switch q := x.ask.(type) {
		case *pb.RangeRequest:
			_, err = c.Range(t.Context(), q)
		case *pb.PutRequest:
			_, err = c.Put(t.Context(), q)
		case *pb.DeleteRangeRequest:
			_, err = c.DeleteRange(t.Context(), q)
		case *pb.TxnRequest:
			_, err = c.Txn(t.Context(), q)
		case *pb.CompactionRequest:
			_, err = c.Compact(t.Context(), q)
		}
		if fmt.Sprint(err) != fmt.Sprint(x.want) {
			t.Errorf("question %d: %v, want %v", i, err, x.want)
		}
	}
	long := bytes.Repeat(k, kv.KeyBytesMax+1)
	if _, err := c.Put(t.Context(), &pb.PutRequest{Key: long}); err == nil || !strings.Contains(err.Error(), "8192") {
		t.Errorf("a key of %d bytes: %v", len(long), err)
	}
}

// TestTroubleOfTheStore: what becomes of a client's question when the store has trouble.
func TestTroubleOfTheStore(t *testing.T) {
	m := newModel()
	c := serveKV(t, m)
	for kind, want := range map[kv.Kind]error{
		kv.Unavailable: rpctypes.ErrGRPCNoLeader, kv.Ambiguous: rpctypes.ErrGRPCTimeoutDueToLeaderFail,
		kv.Timeout: rpctypes.ErrGRPCTimeout, kv.DiskFull: rpctypes.ErrGRPCNoSpace, kv.Closed: rpctypes.ErrGRPCStopped,
	} {
		m.trouble(kv.Errorf(kind, "a test wants it"))
		if _, err := c.Put(t.Context(), &pb.PutRequest{Key: []byte("k")}); fmt.Sprint(err) != want.Error() {
			t.Errorf("%v: %v, want %v", kind, err, want)
		}
	}
}
