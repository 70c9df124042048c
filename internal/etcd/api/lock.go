package api

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	grpcstatus "google.golang.org/grpc/status"

	"github.com/kvd-db/kvd/internal/etcd/api/recipespb"
	"github.com/kvd-db/kvd/kv"
)

// registerRecipes registers the Lock and Election services under etcd's service names.
func registerRecipes(g grpc.ServiceRegistrar, s *Server) {
	lock, election := recipespb.Lock_ServiceDesc, recipespb.Election_ServiceDesc
	lock.ServiceName = "v3lockpb.Lock"
	election.ServiceName = "v3electionpb.Election"
	g.RegisterService(&lock, &lockService{server: s})
	g.RegisterService(&election, &electionService{server: s})
}

// lockService implements etcd's Lock service.
type lockService struct {
	recipespb.UnimplementedLockServer
	server *Server
}

// Lock implements recipespb.LockServer.
func (s *lockService) Lock(ctx context.Context, r *recipespb.LockRequest) (*recipespb.LockResponse, error) {
	if err := checkName(r.Name); err != nil {
		return nil, err
	}
	release, err := s.server.hub.memory.admit(ctx, waiterBytes+len(r.Name))
	if err != nil {
		return nil, err
	}
	defer release()
	q := s.server.queue(r.Name)
	p, err := q.enter(ctx, r.Lease, nil)
	if err != nil {
		return nil, err
	}
	if err := q.await(ctx, p); err != nil {
		return nil, err
	}
	a, mine, err := q.held(ctx, p)
	switch {
	case err != nil:
		return nil, err
	case mine == nil:
		return nil, grpcstatus.Error(codes.Unknown, "mutex: session is expired")
	}
	return &recipespb.LockResponse{Header: s.server.recipeHeader(a), Key: p.key}, nil
}

// Unlock implements recipespb.LockServer.
func (s *lockService) Unlock(ctx context.Context, r *recipespb.UnlockRequest) (*recipespb.UnlockResponse, error) {
	if err := checkEntryKey(r.Key); err != nil {
		return nil, err
	}
	o := kv.Operation{Delete: &kv.RevisionDelete{Keys: kv.Keys{Key: s.server.space.full(r.Key)}}}
	a, err := s.server.ask(ctx, &kv.RevisionedRequest{Transaction: &kv.Transaction{Then: []kv.Operation{o}}})
	if err != nil {
		return nil, err
	}
	return &recipespb.UnlockResponse{Header: s.server.recipeHeader(a)}, nil
}
