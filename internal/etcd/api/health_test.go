package api

import (
	"context"
	"testing"

	"google.golang.org/grpc"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/kvd-db/kvd/internal/transport/mux"
	"github.com/kvd-db/kvd/kv"
)

// fullDisk is the storage of a keyspace that has no space left.
type fullDisk struct{ Storage }

func (fullDisk) Quota() (kv.Quota, bool)         { return kv.Quota{}, false }
func (fullDisk) OutOfSpace(context.Context) bool { return true }

func TestProbes(t *testing.T) {
	w := serveWeb(t, Options{Storage: fullDisk{}}, mux.Options{})
	for _, request := range []string{"GET /health", "HEAD /health", "OPTIONS /health", "OPTIONS /", "GET /livez/serializable_read", "GET /readyz/linearizable_read"} {
		w.want(w.over(nil).ask(request, ""), "200:")
	}
	w.want(w.ask("GET /readyz/absent", ""), "404:")

	w.model.trouble(kv.Errorf(kv.Corruption, "a block is damaged"))
	w.want(w.ask("HEAD /readyz", ""), "503:")
	w.want(w.ask("GET /readyz/data_corruption", ""), "503:[-]data_corruption failed: a block is damaged")
	w.model.trouble(kv.Errorf(kv.Unavailable, "there is no leader"))
	w.want(w.ask("GET /readyz?exclude=linearizable_read", ""), "503:", "[-]serializable_read failed")
	w.want(w.ask("GET /readyz?exclude=linearizable_read&exclude=serializable_read&exclude=absent&verbose", ""), "200:[+]data_corruption ok\n", "ok\n")

	w = serveWeb(t, Options{Storage: fullDisk{}, AlarmsFailHealth: true}, mux.Options{})
	w.want(w.ask("GET /health", ""), `503:{"health":"false","reason":"ALARM NOSPACE"}`)
	w.want(w.ask("GET /health?exclude=NOSPACE", ""), "200:")
}

// TestHealthService checks that a caller needs no rights, and that its stream does not delay Drain.
func TestHealthService(t *testing.T) {
	g := serveGuarded(t)
	c := healthpb.NewHealthClient(g.dial("nobody"))
	if a, err := c.Check(g.ctx, &healthpb.HealthCheckRequest{}); err != nil || a.Status != healthpb.HealthCheckResponse_SERVING {
		t.Fatalf("got %v, %v", a, err)
	}
	stream, err := c.Watch(g.ctx, &healthpb.HealthCheckRequest{}, grpc.WaitForReady(true))
	g.ok(stream, err)
	g.ok(stream.Recv())
	g.server.Drain(g.ctx)
	if a, _ := stream.Recv(); g.ctx.Err() != nil || a.GetStatus() == healthpb.HealthCheckResponse_SERVING {
		t.Errorf("after draining, got %v and %v", a, g.ctx.Err())
	}
}

func TestFailedProposalsAreCounted(t *testing.T) {
	w := serveWeb(t, Options{}, mux.Options{})
	w.want(w.ask("POST /v3/kv/put", `{"key":"aw==","lease":7}`), "404:")
	w.model.trouble(kv.Errorf(kv.Unavailable, "there is no leader"))
	for _, path := range []string{"kv/put", "kv/range", "lease/grant"} {
		w.want(w.ask("POST /v3/"+path, `{"key":"aw=="}`), "503:")
	}
	w.want(w.ask("GET /metrics", ""), "\netcd_server_proposals_failed_total 2\n", `grpc_server_handling_seconds_count{grpc_method="Put"`)
}
