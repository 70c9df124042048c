package api

import (
	"bytes"
	"context"
	"errors"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	grpcstatus "google.golang.org/grpc/status"

	"github.com/kvd-db/kvd/internal/etcd/api/recipespb"
	"github.com/kvd-db/kvd/kv"
)

// electionService implements etcd's Election service.
type electionService struct {
	recipespb.UnimplementedElectionServer
	server *Server
}

// Election errors, with etcd's texts.
var (
	errNoLeaderKey      = grpcstatus.Error(codes.Unknown, `"leader" field must be provided`)
	errNotElected       = grpcstatus.Error(codes.Unknown, "election: not leader")
	errNoElectionLeader = grpcstatus.Error(codes.Unknown, "election: no leader")
)

// Campaign implements recipespb.ElectionServer.
func (s *electionService) Campaign(
	ctx context.Context, r *recipespb.CampaignRequest,
) (*recipespb.CampaignResponse, error) {
	if err := checkName(r.Name); err != nil {
		return nil, err
	}
	release, err := s.server.hub.memory.admit(ctx, waiterBytes+len(r.Name)+len(r.Value))
	if err != nil {
		return nil, err
	}
	defer release()
	q := s.server.queue(r.Name)
	p, err := q.enter(ctx, r.Lease, r.Value)
	if err != nil {
		return nil, err
	}
	leader := &recipespb.LeaderKey{Name: r.Name, Key: p.key, Rev: int64(p.revision), Lease: int64(p.lease)}
	if !bytes.Equal(p.value, r.Value) {
		if p.answer, err = s.proclaim(ctx, leader, r.Value); err != nil {
			return nil, err
		}
	}
	if err := q.await(ctx, p); err != nil {
		return nil, err
	}
	switch _, mine, err := q.held(ctx, p); {
	case err != nil:
		return nil, err
	case mine == nil:
		return nil, errNotElected
	}
	return &recipespb.CampaignResponse{Header: s.server.recipeHeader(p.answer), Leader: leader}, nil
}

// proclaim updates the value of a candidate's key, provided that the key has not been deleted or
// recreated.
func (s *electionService) proclaim(ctx context.Context, l *recipespb.LeaderKey, value []byte) (*kv.Response, error) {
	k := kv.Keys{Key: s.server.space.full(l.Key)}
	a, err := s.server.ask(ctx, &kv.RevisionedRequest{Transaction: &kv.Transaction{
		Compares: []kv.Compare{{Keys: k, Target: kv.CompareCreateRevision, Number: l.Rev}},
		Then:     []kv.Operation{{Put: &kv.RevisionPut{Key: k.Key, Value: value, Lease: kv.LeaseID(l.Lease)}}},
	}})
	if err == nil && !a.Revisioned.Succeeded {
		err = errNotElected
	}
	return a, err
}

func checkLeader(l *recipespb.LeaderKey) error {
	if l == nil {
		return errNoLeaderKey
	}
	return checkEntryKey(l.Key)
}

// Proclaim implements recipespb.ElectionServer.
func (s *electionService) Proclaim(
	ctx context.Context, r *recipespb.ProclaimRequest,
) (*recipespb.ProclaimResponse, error) {
	if err := checkLeader(r.Leader); err != nil {
		return nil, err
	}
	a, err := s.proclaim(ctx, r.Leader, r.Value)
	if err != nil {
		return nil, err
	}
	return &recipespb.ProclaimResponse{Header: s.server.recipeHeader(a)}, nil
}

// Resign implements recipespb.ElectionServer.
func (s *electionService) Resign(ctx context.Context, r *recipespb.ResignRequest) (*recipespb.ResignResponse, error) {
	if err := checkLeader(r.Leader); err != nil {
		return nil, err
	}
	a, err := s.server.leave(ctx, r.Leader.Key, kv.Revision(r.Leader.Rev))
	if err != nil {
		return nil, err
	}
	return &recipespb.ResignResponse{Header: s.server.recipeHeader(a)}, nil
}

func (s *electionService) leader(a *kv.Response, x *kv.KeyValue) *recipespb.LeaderResponse {
	return &recipespb.LeaderResponse{Header: s.server.recipeHeader(a), Kv: &recipespb.KeyValue{
		Key: user(x.Key), Value: x.Value, CreateRevision: int64(x.CreateRevision), ModRevision: int64(x.ModRevision),
		Version: x.Version, Lease: int64(x.Lease),
	}}
}

// Leader implements recipespb.ElectionServer.
func (s *electionService) Leader(ctx context.Context, r *recipespb.LeaderRequest) (*recipespb.LeaderResponse, error) {
	if err := checkName(r.Name); err != nil {
		return nil, err
	}
	a, x, err := s.server.queue(r.Name).first(ctx)
	if err != nil {
		return nil, err
	}
	if x == nil {
		return nil, errNoElectionLeader
	}
	return s.leader(a, x), nil
}

// Observe implements recipespb.ElectionServer.
func (s *electionService) Observe(r *recipespb.LeaderRequest, stream recipespb.Election_ObserveServer) error {
	if err := checkName(r.Name); err != nil {
		return err
	}
	release, err := s.server.hub.memory.admit(stream.Context(), waiterBytes+len(r.Name))
	if err != nil {
		return err
	}
	defer release()
	ctx, q, out := stream.Context(), s.server.queue(r.Name), &outlet{grpc: stream}
	for {
		a, x, err := q.first(ctx)
		switch {
		case err != nil:
		case x == nil:
			err = s.server.awaitEvent(ctx, &watcher{keys: q.all(), next: a.Revisioned.Revision + 1, noDelete: true})
		default:
			err = s.observeLeader(out, a, x)
		}
		if err != nil && !errors.Is(err, rpctypes.ErrGRPCCompacted) { // after a compaction, read the leader again
			return err
		}
	}
}

// observeLeader sends the current leader and every value that it proclaims, until its key is
// deleted.
func (s *electionService) observeLeader(out *outlet, a *kv.Response, x *kv.KeyValue) error {
	ctx, keys, after := out.grpc.Context(), kv.Keys{Key: bytes.Clone(x.Key)}, a.Revisioned.Revision
	if err := out.sendMessage(s.server.hub.memory, s.leader(a, x)); err != nil {
		return err
	}
	for {
		if err := s.server.awaitEvent(ctx, &watcher{keys: keys, next: after + 1}); err != nil {
			return err
		}
		a, err := s.server.readQueue(ctx, &kv.RevisionedRequest{Changes: &kv.Changes{
			Keys:  keys,
			After: after,
			Bytes: queuePageBytes,
		}})
		if err != nil {
			return err
		}
		for i := range a.Revisioned.Changes {
			c := &a.Revisioned.Changes[i]
			if c.Deleted {
				return nil
			}
			at := kv.Response{Term: a.Term, Revisioned: &kv.RevisedAnswer{Revision: c.ModRevision}}
			if err := out.sendMessage(s.server.hub.memory, s.leader(&at, &c.KeyValue)); err != nil {
				return err
			}
		}
		after = a.Revisioned.Revision
	}
}
