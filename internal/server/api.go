package server

import (
	"github.com/hashicorp/go-hclog"
	"google.golang.org/grpc"

	"github.com/kvd-db/kvd/internal/logging"
	"github.com/kvd-db/kvd/internal/server/api"
	"github.com/kvd-db/kvd/internal/server/httpapi"
)

// serveAPI serves the API for other languages, with gRPC and with HTTP.
func (s *Server) serveAPI(g grpc.ServiceRegistrar, o Options) {
	s.api = api.New(api.Options{
		Local: localBackend{s.backend, s},
		Certs: o.Certs,
		Proof: proofOf(s.backend),
		Guard: s.guard,
		Meter: s.meter,
		Port:  *s.port,
		Ready: s.backend.Ready,
		Audit: s.backend,
		Log:   logging.Slog(o.Log),
	})
	s.api.Register(g)
	names := func() []string { return append(s.backend.Names(), o.Hosts...) }
	log := o.Log.StandardLogger(&hclog.StandardLoggerOptions{ForceLevel: hclog.Warn})
	s.http = httpapi.New(s.api, httpapi.Options{
		Node: s.backend, Guard: s.guard, Meter: s.meter, Names: names, Log: log,
	})
}
