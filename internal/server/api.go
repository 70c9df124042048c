package server

import (
	"github.com/hashicorp/go-hclog"
	"google.golang.org/grpc"

	"github.com/kvd-db/kvd/internal/capability"
	"github.com/kvd-db/kvd/internal/logging"
	"github.com/kvd-db/kvd/internal/server/api"
	"github.com/kvd-db/kvd/internal/server/httpapi"
	"github.com/kvd-db/kvd/internal/transport/identity"
	"github.com/kvd-db/kvd/internal/transport/proof"
)

// serveAPI serves the API for other languages, with gRPC and with HTTP.
func (s *Server) serveAPI(g grpc.ServiceRegistrar, o Options) {
	options := api.Options{Local: localBackend{s.backend, s}, Certs: o.Certs, Guard: s.guard, Meter: s.meter, Port: *s.port, Log: logging.Slog(o.Log)}
	if h, ok := s.backend.(capability.Readiness); ok {
		options.Ready = h.Ready
	}
	options.Proof = proof.Of(s.backend)
	options.Audit, _ = s.backend.(capability.Auditor)
	s.api = api.New(options)
	s.api.Register(g)
	names := func() (all []string) {
		if h, ok := s.backend.(capability.Named); ok {
			all = h.Names()
		}
		if o.Hosts != nil {
			all = append(all, *o.Hosts...)
		}
		return all
	}
	log := o.Log.StandardLogger(&hclog.StandardLoggerOptions{ForceLevel: hclog.Warn})
	node, _ := s.backend.(identity.Node)
	s.http = httpapi.New(s.api, httpapi.Options{Node: node, Guard: s.guard, Meter: s.meter, Names: names, Log: log})
}
