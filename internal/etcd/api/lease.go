package api

import (
	"cmp"
	"context"
	"errors"
	"io"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/kvd-db/kvd/kv"
)

// leaseService implements etcd's Lease service.
type leaseService struct {
	pb.UnimplementedLeaseServer
	server   *Server
	renewals renewals
}

// leaseSecondsMax is etcd's maximum TTL.
const leaseSecondsMax = 9_000_000_000

func (s *leaseService) ask(ctx context.Context, q *kv.LeaseRequest) (*kv.Response, []kv.LeaseState, error) {
	a, err := s.server.ask(ctx, &kv.RevisionedRequest{Lease: q})
	if err != nil {
		return nil, nil, err
	}
	return a, a.Revisioned.Leases, nil
}

// askOne sends a lease request whose response must contain exactly one lease.
func (s *leaseService) askOne(ctx context.Context, q *kv.LeaseRequest) (*pb.ResponseHeader, *kv.LeaseState, error) {
	a, leases, err := s.ask(ctx, q)
	if err != nil {
		return nil, nil, err
	}
	if len(leases) != 1 {
		return nil, nil, status(errIncompleteResponse)
	}
	return s.server.header(a), &leases[0], nil
}

// seconds converts d to whole seconds, rounding down.
func seconds(d time.Duration) int64 { return int64(d / time.Second) }

// LeaseGrant implements pb.LeaseServer.
func (s *leaseService) LeaseGrant(ctx context.Context, r *pb.LeaseGrantRequest) (*pb.LeaseGrantResponse, error) {
	if r.TTL > leaseSecondsMax {
		return nil, rpctypes.ErrGRPCLeaseTTLTooLarge
	}
	h, l, err := s.askOne(ctx, &kv.LeaseRequest{Grant: &kv.LeaseGrant{
		ID:  kv.LeaseID(r.ID),
		TTL: time.Duration(max(r.TTL, 0)) * time.Second,
	}})
	if err != nil {
		return nil, err
	}
	return &pb.LeaseGrantResponse{Header: h, ID: int64(l.ID), TTL: seconds(l.TTL)}, nil
}

// LeaseRevoke implements pb.LeaseServer.
func (s *leaseService) LeaseRevoke(ctx context.Context, r *pb.LeaseRevokeRequest) (*pb.LeaseRevokeResponse, error) {
	if r.ID == 0 {
		return nil, rpctypes.ErrGRPCLeaseNotFound
	}
	a, _, err := s.ask(ctx, &kv.LeaseRequest{Revoke: kv.LeaseID(r.ID)})
	if err != nil {
		return nil, err
	}
	return &pb.LeaseRevokeResponse{Header: s.server.header(a)}, nil
}

// LeaseTimeToLive implements pb.LeaseServer.
func (s *leaseService) LeaseTimeToLive(
	ctx context.Context, r *pb.LeaseTimeToLiveRequest,
) (*pb.LeaseTimeToLiveResponse, error) {
	h, l, err := s.askOne(ctx, &kv.LeaseRequest{Look: &kv.LeaseLook{ID: kv.LeaseID(r.ID), Keys: r.Keys}})
	switch {
	case err != nil:
		return nil, err
	case l.TTL == 0:
		return &pb.LeaseTimeToLiveResponse{Header: h, ID: r.ID, TTL: -1}, nil
	}
	m := &pb.LeaseTimeToLiveResponse{Header: h, ID: r.ID, TTL: seconds(l.Left), GrantedTTL: seconds(l.TTL)}
	for _, k := range l.Keys {
		m.Keys = append(m.Keys, user(k))
	}
	return m, nil
}

// LeaseLeases implements pb.LeaseServer.
func (s *leaseService) LeaseLeases(ctx context.Context, _ *pb.LeaseLeasesRequest) (*pb.LeaseLeasesResponse, error) {
	a, leases, err := s.ask(ctx, &kv.LeaseRequest{List: true})
	if err != nil {
		return nil, err
	}
	m := &pb.LeaseLeasesResponse{Header: s.server.header(a), Leases: make([]*pb.LeaseStatus, len(leases))}
	for i := range leases {
		m.Leases[i] = &pb.LeaseStatus{ID: int64(leases[i].ID)}
	}
	return m, nil
}

// LeaseKeepAlive implements pb.LeaseServer. The handler's goroutine sends the responses. A second
// goroutine receives the requests until the stream ends.
func (s *leaseService) LeaseKeepAlive(g pb.Lease_LeaseKeepAliveServer) error {
	x := newLeaseStream(g)
	s.server.group.Go(func() { x.receive(&s.renewals) })
	for {
		select {
		case a := <-x.answers:
			if a.err != nil {
				return a.err
			}
			if err := g.Send(a.message); err != nil {
				return err
			}
			<-x.open
		case err := <-x.ended:
			return err
		case <-g.Context().Done():
			return g.Context().Err()
		}
	}
}

// leaseStream is the state of one LeaseKeepAlive stream.
type leaseStream struct {
	grpc    pb.Lease_LeaseKeepAliveServer
	open    chan struct{} // semaphore for renewals in flight
	answers chan renewed  // buffered for all renewals in flight
	ended   chan error    // signals that receiving has failed or finished
}

// renewalsOpenMax is the maximum number of renewals in flight per stream.
const renewalsOpenMax = 256

func newLeaseStream(g pb.Lease_LeaseKeepAliveServer) *leaseStream {
	return &leaseStream{
		grpc:    g,
		open:    make(chan struct{}, renewalsOpenMax),
		answers: make(chan renewed, renewalsOpenMax),
		ended:   make(chan error, 1),
	}
}

// admit blocks until another renewal may start, and returns false if the stream ends first.
func (x *leaseStream) admit() bool {
	select {
	case x.open <- struct{}{}:
		return true
	case <-x.grpc.Context().Done():
		return false
	}
}

func (x *leaseStream) receive(r *renewals) {
	for {
		m, err := x.grpc.Recv()
		if err == nil {
			err = r.server.authorizeRenewal(x.grpc.Context(), kv.LeaseID(m.ID))
		}
		if errors.Is(err, io.EOF) {
			for range renewalsOpenMax { // acquire all slots, to wait for the pending responses
				admitted := x.admit()
				if !admitted {
					break
				}
			}
			err = nil
		} else if err == nil {
			admitted := x.admit()
			if admitted {
				r.add(renewal{id: kv.LeaseID(m.ID), stream: x, until: time.Now().Add(kv.RequestTimeoutDefault)})
				continue
			}
		}
		x.ended <- cmp.Or(err, x.grpc.Context().Err())
		return
	}
}
