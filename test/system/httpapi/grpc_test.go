package httpapi

import (
	"runtime"
	"slices"
	"strings"

	"google.golang.org/grpc/codes"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"
	reflectionpb "google.golang.org/grpc/reflection/grpc_reflection_v1"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/apipb"
	"github.com/kvd-db/kvd/proto/kvpb"
)

func result[T any](s caller) func(T, error) T {
	return func(v T, err error) T {
		s.Helper()
		s.ok(err)
		return v
	}
}

func kindOf[T any](_ T, err error) kvpb.ErrorKind {
	for _, d := range status.Convert(err).Details() {
		if e, ok := d.(*kvpb.Error); ok {
			return e.NamedKind
		}
	}
	return 0
}

// callsBesideWatches opens more streams than a node has gRPC workers, and checks that calls are still served.
func callsBesideWatches(s caller) {
	keys, key := apipb.NewKeysClient(s.grpc(s.nodes[0])), []byte("crowded")
	watches := make([]apipb.Keys_WatchClient, 40*runtime.GOMAXPROCS(0))
	for i := range watches {
		watches[i] = result[apipb.Keys_WatchClient](s)(keys.Watch(s.ctx, &apipb.WatchRequest{Prefix: key}))
		result[*apipb.WatchResponse](s)(watches[i].Recv())
	}
	put := result[*apipb.CommitResponse](s)(keys.Put(s.ctx, &apipb.PutRequest{Key: key}))
	s.equal(result[*apipb.GetResponse](s)(keys.Get(s.ctx, &apipb.GetRequest{Key: key})).Pair.Version, put.Timestamp)
	for _, w := range watches {
		var events []*apipb.Event
		for len(events) == 0 {
			events = result[*apipb.WatchResponse](s)(w.Recv()).Events
		}
		s.equal(events[0].Version, put.Timestamp)
	}
}

// overGRPC covers what differs from HTTP, which runs the same handlers.
func overGRPC(admin caller) {
	s := admin.user("grpc", writes("default", "grpc/"), writes("hashed", "grpc/"))
	conn, ctx := s.grpc(s.nodes[1]), metadata.AppendToOutgoingContext(s.ctx, "authorization", "Bearer "+s.token)
	keys, key := apipb.NewKeysClient(conn), []byte("grpc/a")

	watch := result[apipb.Keys_WatchClient](s)(keys.Watch(ctx, &apipb.WatchRequest{Prefix: []byte("grpc/")}))
	result[*apipb.WatchResponse](s)(watch.Recv())
	large := []byte(strings.Repeat("v", 1<<20))
	put := result[*apipb.CommitResponse](s)(keys.Put(ctx, &apipb.PutRequest{Key: key, Value: large}))
	for events := []*apipb.Event(nil); len(events) == 0; {
		if events = result[*apipb.WatchResponse](s)(watch.Recv()).Events; len(events) > 0 {
			s.equal([]any{len(events[0].Value), events[0].Version}, []any{len(large), put.Timestamp})
		}
	}
	s.equal(kindOf(keys.Get(ctx, &apipb.GetRequest{Key: []byte("secret")})), kvpb.ErrorKind_ERROR_KIND_DENIED)
	s.equal(kindOf(keys.Get(s.ctx, &apipb.GetRequest{Key: key})), kvpb.ErrorKind_ERROR_KIND_DENIED)
	s.equal(kindOf(keys.GetTTL(ctx, &apipb.GetTTLRequest{Key: []byte("grpc/none")})), kvpb.ErrorKind_ERROR_KIND_KEY_NOT_FOUND)
	s.equal(kindOf(result[apipb.Keys_WatchClient](s)(keys.Watch(ctx, &apipb.WatchRequest{Prefix: large})).Recv()), kvpb.ErrorKind_ERROR_KIND_LIMIT)
	flood := &apipb.CommitRequest{Reads: slices.Repeat([]*apipb.Key{{}}, 2*kv.CommitKeysMax+1)}
	s.equal(kindOf(keys.Commit(ctx, flood)), kvpb.ErrorKind_ERROR_KIND_LIMIT) // once decoded, it would be invalid

	_, err := keys.Delete(ctx, &apipb.DeleteRequest{Key: slices.Concat(key, make([]byte, 8000)), Expect: &apipb.Expect{Is: &apipb.Expect_Exists{Exists: true}}})
	s.equal([]any{status.Code(err), proto.Size(status.Convert(err).Proto()) < 2<<10}, "[FailedPrecondition true]") // other libraries accept 8 KiB of headers

	// A range of a hash keyspace covers every bucket.
	read := result[*apipb.ReadResponse](s)(keys.Read(ctx, &apipb.ReadRequest{Keyspace: new("hashed"), Keys: []*apipb.Key{{Key: key}}}))
	s.equal(read.ReadTimestamp > put.Timestamp, true)
	commit := &apipb.CommitRequest{
		Keyspace: new("hashed"), Keyspaces: read.Keyspaces, ReadTimestamp: read.ReadTimestamp,
		Ranges: []*apipb.Range{{Prefix: []byte("grpc/")}}, Writes: []*apipb.Write{{Key: key, Op: &apipb.Write_Value{}}},
	}
	result[*apipb.CommitResponse](s)(keys.Commit(ctx, commit))
	s.equal(kindOf(keys.Commit(ctx, commit)), kvpb.ErrorKind_ERROR_KIND_CONFLICT)

	admins := kvpb.NewAdminClient(admin.grpc(s.nodes[2]))
	s.equal(kindOf(admins.CreateKeyspace(s.ctx, &kvpb.CreateKeyspaceRequest{Name: "named", Scheme: 1, NamedScheme: kvpb.Scheme_SCHEME_HASH})), kvpb.ErrorKind_ERROR_KIND_INVALID)
	result[*kvpb.CreateKeyspaceResponse](s)(admins.CreateKeyspace(s.ctx, &kvpb.CreateKeyspaceRequest{Name: "named", NamedScheme: kvpb.Scheme_SCHEME_HASH, Partitions: 1}))
	created := result[*kvpb.TopologyResponse](s)(admins.Topology(s.ctx, &kvpb.TopologyRequest{Keyspace: "named"})).Keyspaces[0]
	s.equal([]any{created.Scheme, created.NamedScheme}, "[2 SCHEME_HASH]")

	reflection := result[reflectionpb.ServerReflection_ServerReflectionInfoClient](s)(reflectionpb.NewServerReflectionClient(conn).ServerReflectionInfo(ctx))
	s.ok(reflection.Send(&reflectionpb.ServerReflectionRequest{MessageRequest: &reflectionpb.ServerReflectionRequest_ListServices{}}))
	services := result[*reflectionpb.ServerReflectionResponse](s)(reflection.Recv()).GetListServicesResponse().GetService()
	s.equal(slices.ContainsFunc(services, func(x *reflectionpb.ServiceResponse) bool { return x.Name == "kvd.api.v1.Locks" }), true)

	health := healthpb.NewHealthClient(conn)
	_, err = health.Check(ctx, &healthpb.HealthCheckRequest{Service: "none"})
	s.equal(status.Code(err), codes.NotFound)
	states := result[healthpb.Health_WatchClient](s)(health.Watch(ctx, &healthpb.HealthCheckRequest{}))
	for state := healthpb.HealthCheckResponse_UNKNOWN; state != healthpb.HealthCheckResponse_SERVING; {
		state = result[*healthpb.HealthCheckResponse](s)(states.Recv()).Status
	}
}
