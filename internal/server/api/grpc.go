package api

import (
	"context"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/reflection"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/kvd-db/kvd/internal/resource/admission"
	"github.com/kvd-db/kvd/internal/resource/memory"
	"github.com/kvd-db/kvd/internal/wire"
	"github.com/kvd-db/kvd/proto/kvpb"
)

// Register serves the API, the health service and, if g can list its services, reflection.
func (s *Service) Register(g grpc.ServiceRegistrar) {
	for _, d := range s.descs {
		s.register(g, d, handlers{Service: s})
	}
	standard := standardServices{s, g}
	healthpb.RegisterHealthServer(standard, health{service: s})
	if list, ok := g.(reflection.ServiceInfoProvider); ok {
		reflection.Register(struct {
			grpc.ServiceRegistrar
			reflection.ServiceInfoProvider
		}{standard, list})
	}
}

// register serves a service whose streams run inside a call.
func (s *Service) register(g grpc.ServiceRegistrar, desc *grpc.ServiceDesc, service any) {
	d := *desc
	d.Streams = slices.Clone(d.Streams)
	for i, m := range desc.Streams {
		s.port.Exempt[fullName(desc, m.StreamName)] = true // a lasting call does its own accounting
		if s.port.Budget != nil {
			d.Streams[i].Handler = func(service any, stream grpc.ServerStream) error {
				return m.Handler(service, meteredStream{stream, s.port})
			}
		}
	}
	s.port.Registrar(g).RegisterService(&d, service)
}

// standardServices registers gRPC's own services. Their streams end when the node drains, which
// would otherwise wait for them. Their unary calls are served even then, and when memory is short.
type standardServices struct {
	service *Service
	next    grpc.ServiceRegistrar
}

// RegisterService implements grpc.ServiceRegistrar.
func (r standardServices) RegisterService(desc *grpc.ServiceDesc, service any) {
	d := r.service.wrap(desc)
	d.Methods = desc.Methods
	for _, m := range d.Methods {
		r.service.port.Exempt[fullName(d, m.MethodName)] = true
	}
	r.service.register(r.next, d, service)
}

// meteredStream keeps gRPC's buffers for a stream within the memory that its call is charged for.
type meteredStream struct {
	grpc.ServerStream
	port *admission.Port
}

// RecvMsg rejects a large request before it is read.
func (s meteredStream) RecvMsg(m any) error {
	return s.port.Receive(s.Context(), m, checkLastingRequest)
}

// SendMsg returns only once a large response has left gRPC's queue.
func (s meteredStream) SendMsg(m any) error {
	if proto.Size(m.(proto.Message)) <= memory.LongBodyBytes {
		return s.ServerStream.SendMsg(m)
	}
	queued, sent := context.WithCancel(s.Context())
	defer sent()
	if err := s.ServerStream.SendMsg(wire.Tracked{Message: m, Sent: sent}); err != nil {
		return err
	}
	<-queued.Done()
	return nil
}

// healthEvery is the interval at which Health.Watch checks the node.
const healthEvery = time.Second

// health implements gRPC's health service. All services are healthy if the node is ready.
type health struct {
	healthpb.UnimplementedHealthServer
	service *Service
}

func (h health) status(name string) *healthpb.HealthCheckResponse {
	s, a := h.service, &healthpb.HealthCheckResponse{Status: healthpb.HealthCheckResponse_SERVING}
	known := append([]*grpc.ServiceDesc{{}, &kvpb.KV_ServiceDesc, &kvpb.Admin_ServiceDesc}, s.descs...)
	switch {
	case !slices.ContainsFunc(known, func(d *grpc.ServiceDesc) bool { return d.ServiceName == name }):
		a.Status = healthpb.HealthCheckResponse_SERVICE_UNKNOWN
	case !s.Ready():
		a.Status = healthpb.HealthCheckResponse_NOT_SERVING
	}
	return a
}

// Check implements healthpb.HealthServer.
func (h health) Check(_ context.Context, m *healthpb.HealthCheckRequest) (*healthpb.HealthCheckResponse, error) {
	a := h.status(m.GetService())
	if a.Status == healthpb.HealthCheckResponse_SERVICE_UNKNOWN {
		return nil, status.Errorf(codes.NotFound, "this node has no service %.128q", m.GetService())
	}
	return a, nil
}

// Watch implements healthpb.HealthServer.
func (h health) Watch(m *healthpb.HealthCheckRequest, out healthpb.Health_WatchServer) error {
	for last := healthpb.HealthCheckResponse_UNKNOWN; ; {
		ended := out.Context().Err() // read first, so that the status after a drain is still sent
		if a := h.status(m.GetService()); a.Status != last {
			if err := out.Send(a); err != nil {
				return err
			}
			last = a.Status
		}
		if ended != nil {
			return ended
		}
		select {
		case <-time.After(healthEvery):
		case <-out.Context().Done():
		}
	}
}
