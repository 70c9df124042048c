package api

import (
	"context"
	"errors"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/kvd-db/kvd/kv"
)

// maintenanceService implements etcd's Maintenance service.
type maintenanceService struct {
	pb.UnimplementedMaintenanceServer
	server    *Server
	snapshots *snapshots
}

// Status implements pb.MaintenanceServer. Clients use the reported version to detect features.
func (s *maintenanceService) Status(ctx context.Context, _ *pb.StatusRequest) (*pb.StatusResponse, error) {
	a, state, own, err := s.server.ownState(ctx, statusLagMax)
	if err != nil {
		return nil, err
	}
	h := s.server.header(a)
	r := &pb.StatusResponse{
		Header:           h,
		Version:          Version,
		StorageVersion:   clusterVersion,
		Leader:           uint64(state.Leader),
		RaftTerm:         h.RaftTerm,
		RaftIndex:        uint64(own.commit),
		RaftAppliedIndex: uint64(own.applied),
		DbSize:           max(state.Bytes, 1), // etcdctl divides by it
		DbSizeInUse:      state.Live,
		DowngradeInfo:    &pb.DowngradeInfo{},
		IsLearner:        s.server.isLearner(ctx),
	}
	if state.Leader == 0 {
		r.Errors = []string{rpctypes.ErrNoLeader.Error()}
	}
	if s.server.options.joining() {
		r.Errors = append(r.Errors, errJoining.Message)
	}
	s.server.addUsage(ctx, r)
	return r, nil
}

// Alarm implements pb.MaintenanceServer. NOSPACE clears automatically once there is free space, so
// disarming it changes at most the list of alarms.
func (s *maintenanceService) Alarm(ctx context.Context, r *pb.AlarmRequest) (*pb.AlarmResponse, error) {
	if err := s.server.authorizeAlarm(ctx, r); err != nil {
		return nil, err
	}
	if r.Action == pb.AlarmRequest_ACTIVATE {
		return nil, refused("raise alarms",
			"NOSPACE is raised automatically when the keyspace's quota or the disks are full")
	}
	a, _, err := s.server.state(ctx)
	if err != nil {
		return nil, err
	}
	return &pb.AlarmResponse{Header: s.server.header(a), Alarms: s.server.alarmsFor(ctx, r)}, nil
}

// Defragment implements pb.MaintenanceServer. Unlike etcd, the node keeps serving requests.
func (s *maintenanceService) Defragment(ctx context.Context, _ *pb.DefragmentRequest) (*pb.DefragmentResponse, error) {
	if storage := s.server.options.Storage; storage != nil {
		if err := storage.Defragment(ctx); err != nil {
			return nil, status(err)
		}
	}
	return &pb.DefragmentResponse{}, nil
}

// hash32 folds a digest into the 32 bits that etcd's API provides.
func hash32(digest uint64) uint32 { return uint32(digest>>32) ^ uint32(digest) }

// digest returns the digest of this node's replica, or the store's if the node has none. If the
// replica has not yet applied a revision that clients have already seen, digest waits for it.
func (s *maintenanceService) digest(ctx context.Context, at kv.Revision) (*kv.Response, error) {
	const again, timeout = 10 * time.Millisecond, 5 * time.Second
	for end := time.Now().Add(timeout); ; {
		a, err := s.server.observeResponse(s.server.replicaFirst(ctx, &kv.RevisionedRequest{
			Digest: &kv.RevisionDigest{Revision: at, Stable: true},
			Local:  true,
		}))
		if !errors.Is(err, rpctypes.ErrGRPCFutureRev) || uint64(at) > s.server.newest.revision.Load() ||
			time.Now().After(end) {
			return a, err
		}
		select {
		case <-time.After(again):
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// Hash implements pb.MaintenanceServer.
func (s *maintenanceService) Hash(ctx context.Context, _ *pb.HashRequest) (*pb.HashResponse, error) {
	a, err := s.digest(ctx, 0)
	if err != nil {
		return nil, err
	}
	return &pb.HashResponse{Header: s.server.header(a), Hash: hash32(a.Revisioned.Digest)}, nil
}

// HashKV implements pb.MaintenanceServer.
func (s *maintenanceService) HashKV(ctx context.Context, r *pb.HashKVRequest) (*pb.HashKVResponse, error) {
	at := revision(r.Revision)
	a, err := s.digest(ctx, at)
	if err != nil {
		return nil, err
	}
	if at == 0 {
		at = a.Revisioned.Revision
	}
	return &pb.HashKVResponse{
		Header:          s.server.header(a),
		Hash:            hash32(a.Revisioned.Digest),
		CompactRevision: int64(a.Revisioned.Compacted),
		HashRevision:    int64(at),
	}, nil
}

// MoveLeader implements pb.MaintenanceServer. As in etcd, the request must be sent to the leader,
// and succeeds only once the target leads, because operators stop the old leader next.
func (s *maintenanceService) MoveLeader(ctx context.Context, r *pb.MoveLeaderRequest) (*pb.MoveLeaderResponse, error) {
	a, state, err := s.server.state(ctx)
	if err != nil {
		return nil, err
	}
	switch {
	case s.server.options.MoveLeader == nil:
		return nil, refused("move leaders", "leader transfer is not configured for this server")
	case state.Leader != s.server.options.Member:
		return nil, rpctypes.ErrGRPCNotLeader
	case r.TargetID == 0: // kvd would choose any voter
		return nil, rpctypes.ErrGRPCBadLeaderTransferee
	}
	if err := s.server.options.MoveLeader(ctx, kv.NodeID(r.TargetID)); err != nil {
		if err.Kind == kv.Invalid || err.Kind == kv.NotFound {
			return nil, rpctypes.ErrGRPCBadLeaderTransferee
		}
		return nil, status(err)
	}
	ctx, cancel := context.WithTimeout(ctx, memberWaitDefault)
	defer cancel()
	for err != nil || state.Leader != kv.NodeID(r.TargetID) { // requests may fail during the election
		if !sleep(ctx, memberPollEvery) {
			return nil, rpctypes.ErrGRPCTimeout
		}
		a, state, err = s.server.state(ctx)
	}
	if keep := s.server.options.KeepLeader; keep != nil {
		if err := keep(ctx, state.Leader); err != nil {
			return nil, status(err)
		}
	}
	return &pb.MoveLeaderResponse{Header: s.server.header(a)}, nil
}

// Downgrade implements pb.MaintenanceServer. It always fails: etcd's API cannot change kvd's
// version.
func (s *maintenanceService) Downgrade(context.Context, *pb.DowngradeRequest) (*pb.DowngradeResponse, error) {
	return nil, refused("change its version", "see docs/operate/upgrading.md")
}
