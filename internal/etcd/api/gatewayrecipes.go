package api

import (
	"context"
	"io"
	"net/http"

	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
	"google.golang.org/protobuf/proto"

	"github.com/kvd-db/kvd/internal/etcd/api/recipespb"
)

// addRecipeRoutes adds the routes of the Lock and Election services. etcd's generated code for them
// is in its server module, on which kvd does not depend.
func addRecipeRoutes(m *runtime.ServeMux) {
	lock, election := recipespb.NewLockClient(gatewayConn{}), recipespb.NewElectionClient(gatewayConn{})
	addRoute(m, "/v3/lock/lock", "/v3lockpb.Lock/Lock", lock.Lock)
	addRoute(m, "/v3/lock/unlock", "/v3lockpb.Lock/Unlock", lock.Unlock)
	addRoute(m, "/v3/election/campaign", "/v3electionpb.Election/Campaign", election.Campaign)
	addRoute(m, "/v3/election/proclaim", "/v3electionpb.Election/Proclaim", election.Proclaim)
	addRoute(m, "/v3/election/leader", "/v3electionpb.Election/Leader", election.Leader)
	addRoute(m, "/v3/election/resign", "/v3electionpb.Election/Resign", election.Resign)
	addRoute(m, "/v3/election/observe", "/v3electionpb.Election/Observe", election.Observe)
}

// addRoute adds a route that handles a method as the generated code would. call is the method of a
// generated client.
func addRoute[Request, Response, Option any](
	m *runtime.ServeMux, path, method string, call func(context.Context, *Request, ...Option) (Response, error),
) {
	// HandlePath fails only for an invalid path.
	_ = m.HandlePath(http.MethodPost, path, func(w http.ResponseWriter, r *http.Request, _ map[string]string) {
		ctx, cancel := context.WithCancel(r.Context())
		defer cancel()
		ctx, err := runtime.AnnotateContext(ctx, m, r, method)
		if err != nil {
			writeStatus(w, err)
			return
		}
		request := new(Request)
		_ = gatewayJSON.NewDecoder(r.Body).Decode(request) // an invalid request fails the call
		_, _ = io.Copy(io.Discard, r.Body)                 // net/http notices a disconnect only after the body
		response, err := call(ctx, request)
		if err != nil {
			writeStatus(w, err)
			return
		}
		ctx = runtime.NewServerMetadataContext(ctx, runtime.ServerMetadata{})
		switch response := any(response).(type) {
		case proto.Message:
			runtime.ForwardResponseMessage(ctx, m, gatewayJSON, w, r, response)
		case recipespb.Election_ObserveClient:
			next := func() (proto.Message, error) { return response.Recv() }
			runtime.ForwardResponseStream(ctx, m, gatewayJSON, w, r, next)
		}
	})
}
