package server

import (
	"context"
	"slices"
	"time"

	"github.com/kvd-db/kvd/internal/wire"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/kvpb"
)

// adminService implements the gRPC service Admin.
type adminService struct {
	kvpb.UnimplementedAdminServer
	server *Server
}

// callAdmin serves one admin call. pick extracts the gRPC response from the AdminResponse, and
// returns nil if it is missing.
func callAdmin[T any](
	ctx context.Context, svc *adminService, q *kv.AdminRequest, pick func(*kv.AdminResponse) *T,
) (*T, error) {
	a, err := svc.admin(ctx, q)
	if err != nil {
		return nil, wire.Status(kv.AsError(err))
	}
	m := pick(a)
	if m == nil {
		return nil, wire.Status(kv.Errorf(kv.Internal, "the node's response lacks the requested data"))
	}
	return m, nil
}

// pickEmpty is the pick function for calls with an empty response.
func pickEmpty[T any](*kv.AdminResponse) *T { return new(T) }

// pickField returns a pick function that selects one field with get and converts it with message.
func pickField[A, M any](get func(*kv.AdminResponse) *A, message func(*A) *M) func(*kv.AdminResponse) *M {
	return func(r *kv.AdminResponse) *M {
		if a := get(r); a != nil {
			return message(a)
		}
		return nil
	}
}

// CreateKeyspace implements kvpb.AdminServer.
func (svc *adminService) CreateKeyspace(
	ctx context.Context, m *kvpb.CreateKeyspaceRequest,
) (*kvpb.CreateKeyspaceResponse, error) {
	if n := m.GetNamedScheme(); n != 0 && m.GetScheme() != 0 && uint32(n) != m.GetScheme() {
		return nil, wire.Status(kv.Errorf(kv.Invalid, "scheme is %d, but named_scheme is %v: set only one of them", m.GetScheme(), n))
	}
	q := &kv.AdminRequest{CreateKeyspace: wire.CreateKeyspaceOf(m)}
	return callAdmin(ctx, svc, q, pickEmpty[kvpb.CreateKeyspaceResponse])
}

// DropKeyspace implements kvpb.AdminServer.
func (svc *adminService) DropKeyspace(
	ctx context.Context, m *kvpb.DropKeyspaceRequest,
) (*kvpb.DropKeyspaceResponse, error) {
	q := &kv.AdminRequest{
		DropKeyspace: &kv.DropKeyspace{
			Name: m.GetName(), Force: m.GetForce(), DismissThrough: m.GetDismissThrough(),
			Converted: kv.KeyspaceID(m.GetConverted()),
		},
	}
	return callAdmin(ctx, svc, q, pickEmpty[kvpb.DropKeyspaceResponse])
}

// SetKeyspace implements kvpb.AdminServer.
func (svc *adminService) SetKeyspace(
	ctx context.Context, m *kvpb.SetKeyspaceRequest,
) (*kvpb.SetKeyspaceResponse, error) {
	q := &kv.AdminRequest{
		SetKeyspace: &kv.SetKeyspace{Name: m.GetName(), Retention: time.Duration(m.GetRetentionNanos())},
	}
	return callAdmin(ctx, svc, q, pickEmpty[kvpb.SetKeyspaceResponse])
}

// SetReplicas implements kvpb.AdminServer.
func (svc *adminService) SetReplicas(
	ctx context.Context, m *kvpb.SetReplicasRequest,
) (*kvpb.SetKeyspaceResponse, error) {
	r := &kv.SetKeyspace{Name: m.GetName(), Replicas: int(m.GetReplicas())}
	if err := kv.CheckReplicas(r.Replicas); err != nil { // 0 would reset the retention
		return nil, wire.Status(err)
	}
	return callAdmin(ctx, svc, &kv.AdminRequest{SetKeyspace: r}, pickEmpty[kvpb.SetKeyspaceResponse])
}

// Hold implements kvpb.AdminServer.
func (svc *adminService) Hold(ctx context.Context, m *kvpb.HoldRequest) (*kvpb.HoldResponse, error) {
	h := &kv.Hold{
		Timestamp: kv.Timestamp(m.GetTimestamp()), Holder: m.GetHolder(),
		Sequence: m.GetSequence(), Late: m.GetLate(), Owner: m.GetOwner(),
	}
	// Only a node that forwards the call may name the owner. Any other caller is the owner.
	if rights := svc.server.guard.CallerOf(ctx).Rights(); !rights.Node() || !wire.WasPassedOn(ctx) {
		h.Owner = svc.server.meter.CallerOf(ctx, rights).String()
	}
	return callAdmin(ctx, svc, &kv.AdminRequest{Hold: h}, pickHold)
}

// EndHold implements kvpb.AdminServer.
func (svc *adminService) EndHold(ctx context.Context, m *kvpb.EndHoldRequest) (*kvpb.HoldResponse, error) {
	return callAdmin(ctx, svc, &kv.AdminRequest{Hold: &kv.Hold{Timestamp: kv.Timestamp(m.GetTimestamp()), End: true}},
		pickHold)
}

var pickHold = pickField(func(r *kv.AdminResponse) *kv.HoldAnswer { return r.Hold },
	func(a *kv.HoldAnswer) *kvpb.HoldResponse {
		return &kvpb.HoldResponse{Oldest: uint64(a.Oldest)}
	})

// Clients implements kvpb.AdminServer.
func (svc *adminService) Clients(ctx context.Context, _ *kvpb.ClientsRequest) (*kvpb.NodeStatusResponse, error) {
	q := &kv.AdminRequest{NodeStatus: &kv.NodeQuery{Clients: true}}
	return callAdmin(ctx, svc, q,
		pickField(func(r *kv.AdminResponse) *kv.NodeStatus { return r.Node }, wire.NodeStatusMessage))
}

// Lifetime implements kvpb.AdminServer.
func (svc *adminService) Lifetime(ctx context.Context, m *kvpb.LifetimeRequest) (*kvpb.LifetimeResponse, error) {
	q := &kv.AdminRequest{NodeStatus: &kv.NodeQuery{Lifetime: wire.LifetimeQueryOf(m)}}
	return callAdmin(ctx, svc, q,
		pickField(func(r *kv.AdminResponse) *kv.Remaining { return r.Lifetime }, wire.LifetimeMessage))
}

// Topology implements kvpb.AdminServer.
func (svc *adminService) Topology(ctx context.Context, m *kvpb.TopologyRequest) (*kvpb.TopologyResponse, error) {
	q := &kv.AdminRequest{
		Topology: &kv.TopologyQuery{
			Keyspace: m.GetKeyspace(), Local: m.GetLocal(), Detail: m.GetDetail(), Time: m.GetTime(),
		},
	}
	if err := svc.server.admitTopology(ctx, q.Topology); err != nil {
		return nil, wire.Status(err)
	}
	return callAdmin(ctx, svc, q,
		pickField(func(r *kv.AdminResponse) *kv.Topology { return r.Topology }, wire.TopologyMessage))
}

// Join implements kvpb.AdminServer.
func (svc *adminService) Join(ctx context.Context, m *kvpb.JoinRequest) (*kvpb.JoinResponse, error) {
	q := &kv.AdminRequest{Join: &kv.JoinCluster{
		Address: m.GetAddress(), Locality: m.GetLocality(), Nonce: m.GetNonce(),
		Cluster: m.GetClusterId(), Node: kv.NodeID(m.GetNode()), Contradiction: m.GetContradiction(),
	}}
	return callAdmin(ctx, svc, q,
		pickField(func(r *kv.AdminResponse) *kv.JoinAnswer { return r.Join }, wire.JoinMessage))
}

// Status implements kvpb.AdminServer.
func (svc *adminService) Status(ctx context.Context, m *kvpb.StatusRequest) (*kvpb.StatusResponse, error) {
	q := &kv.AdminRequest{Status: &kv.StatusQuery{Local: m.GetLocal()}}
	return callAdmin(ctx, svc, q,
		pickField(func(r *kv.AdminResponse) *kv.Status { return r.Status }, wire.StatusMessage))
}

// NodeStatus implements kvpb.AdminServer.
func (svc *adminService) NodeStatus(ctx context.Context, m *kvpb.NodeStatusRequest) (*kvpb.NodeStatusResponse, error) {
	q := &kv.AdminRequest{NodeStatus: &kv.NodeQuery{Slow: m.GetSlow(), Peers: m.GetPeers()}}
	return callAdmin(ctx, svc, q,
		pickField(func(r *kv.AdminResponse) *kv.NodeStatus { return r.Node }, wire.NodeStatusMessage))
}

// HotKeys implements kvpb.AdminServer. Grants cover prefixes, so a caller who may read a truncated key
// may read all the keys that it stands for.
func (svc *adminService) HotKeys(ctx context.Context, _ *kvpb.HotKeysRequest) (*kvpb.NodeStatusResponse, error) {
	q := &kv.AdminRequest{NodeStatus: &kv.NodeQuery{Hot: true}}
	return callAdmin(ctx, svc, q, pickField(func(r *kv.AdminResponse) *kv.NodeStatus { return r.Node },
		func(n *kv.NodeStatus) *kvpb.NodeStatusResponse {
			rights := svc.server.guard.CallerOf(ctx).Rights()
			hidden := func(k kv.HotKey) bool { return rights.Key(kv.VerbRead, k.Key) != nil }
			return wire.NodeStatusMessage(&kv.NodeStatus{Info: n.Info, Hot: slices.DeleteFunc(n.Hot, hidden)})
		}))
}

// MoveLeader implements kvpb.AdminServer.
func (svc *adminService) MoveLeader(ctx context.Context, m *kvpb.MoveLeaderRequest) (*kvpb.MoveLeaderResponse, error) {
	q := &kv.AdminRequest{
		MoveLeader: &kv.MoveLeader{
			Partition: kv.PartitionID(m.GetPartition()), To: kv.NodeID(m.GetTo()), Keep: m.GetKeep(),
		},
	}
	return callAdmin(ctx, svc, q, pickEmpty[kvpb.MoveLeaderResponse])
}

// Check implements kvpb.AdminServer.
func (svc *adminService) Check(ctx context.Context, m *kvpb.CheckRequest) (*kvpb.CheckResponse, error) {
	q := &kv.AdminRequest{Check: &kv.CheckQuery{Partition: kv.PartitionID(m.GetPartition())}}
	return callAdmin(ctx, svc, q,
		pickField(func(r *kv.AdminResponse) *kv.CheckAnswer { return r.Check }, wire.CheckMessage))
}

// ChangeReplicas implements kvpb.AdminServer.
func (svc *adminService) ChangeReplicas(
	ctx context.Context, m *kvpb.ChangeReplicasRequest,
) (*kvpb.ChangeReplicasResponse, error) {
	q := &kv.AdminRequest{ChangeReplicas: &kv.ChangeReplicas{
		Partition: kv.PartitionID(m.GetPartition()), Add: kv.NodeID(m.GetAdd()), Remove: kv.NodeID(m.GetRemove()),
	}}
	return callAdmin(ctx, svc, q, pickEmpty[kvpb.ChangeReplicasResponse])
}

// Transactions implements kvpb.AdminServer.
func (svc *adminService) Transactions(
	ctx context.Context, m *kvpb.TransactionsRequest,
) (*kvpb.TransactionsResponse, error) {
	q := &kv.AdminRequest{
		Transactions: &kv.TransactionsQuery{
			Partition: kv.PartitionID(m.GetPartition()), Lost: m.GetLost(), LostAfter: m.GetLostAfter(),
		},
	}
	return callAdmin(ctx, svc, q,
		pickField(func(r *kv.AdminResponse) *kv.TransactionsAnswer { return r.Transactions }, wire.TransactionsMessage))
}

// Split implements kvpb.AdminServer.
func (svc *adminService) Split(ctx context.Context, m *kvpb.SplitRequest) (*kvpb.TopologyResponse, error) {
	q := &kv.AdminRequest{Split: &kv.Split{Keyspace: m.GetKeyspace(), Key: m.GetKey(), MergeAt: m.GetMergeAt()}}
	return callAdmin(ctx, svc, q,
		pickField(func(r *kv.AdminResponse) *kv.Topology { return r.Topology }, wire.TopologyMessage))
}

// SetDuty implements kvpb.AdminServer.
func (svc *adminService) SetDuty(ctx context.Context, m *kvpb.SetDutyRequest) (*kvpb.SetDutyResponse, error) {
	q := &kv.AdminRequest{SetDuty: &kv.SetDuty{Node: kv.NodeID(m.GetNode()), Duty: wire.DutyOf(m.GetDuty())}}
	return callAdmin(ctx, svc, q, pickEmpty[kvpb.SetDutyResponse])
}

// ReportBackup implements kvpb.AdminServer.
func (svc *adminService) ReportBackup(ctx context.Context, m *kvpb.BackupReport) (*kvpb.ReportBackupResponse, error) {
	return callAdmin(ctx, svc, &kv.AdminRequest{Status: &kv.StatusQuery{Backup: wire.BackupReportOf(m)}},
		pickEmpty[kvpb.ReportBackupResponse])
}

// Members implements kvpb.AdminServer.
func (svc *adminService) Members(ctx context.Context, _ *kvpb.MembersRequest) (*kvpb.MembersResponse, error) {
	return callAdmin(ctx, svc, &kv.AdminRequest{Status: &kv.StatusQuery{Members: &kv.MembersQuery{}}}, pickMembers)
}

// ChangeMember implements kvpb.AdminServer.
func (svc *adminService) ChangeMember(ctx context.Context, m *kvpb.ChangeMemberRequest) (*kvpb.MembersResponse, error) {
	return callAdmin(ctx, svc, &kv.AdminRequest{SetDuty: &kv.SetDuty{Member: wire.MemberChangeOf(m)}}, pickMembers)
}

var pickMembers = pickField(func(r *kv.AdminResponse) *kv.MembersAnswer { return r.Members }, wire.MembersMessage)

// Operators implements kvpb.AdminServer.
func (svc *adminService) Operators(ctx context.Context, _ *kvpb.OperatorsRequest) (*kvpb.OperatorsResponse, error) {
	q := &kv.AdminRequest{Status: &kv.StatusQuery{Operators: true}}
	return callAdmin(ctx, svc, q,
		pickField(func(r *kv.AdminResponse) *kv.OperatorsAnswer { return r.Operators }, wire.OperatorsMessage))
}

// Events implements kvpb.AdminServer.
func (svc *adminService) Events(ctx context.Context, m *kvpb.EventsRequest) (*kvpb.EventsResponse, error) {
	q := &kv.AdminRequest{Events: &kv.EventsQuery{After: m.GetAfter(), Limit: int(m.GetLimit())}}
	return callAdmin(ctx, svc, q,
		pickField(func(r *kv.AdminResponse) *kv.EventsAnswer { return r.Events }, wire.EventsMessage))
}

// Policy implements kvpb.AdminServer.
func (svc *adminService) Policy(ctx context.Context, m *kvpb.PolicyRequest) (*kvpb.PolicyResponse, error) {
	if m.GetEnforce() == 0 {
		q := &kv.AdminRequest{Policy: &kv.PolicyRequest{Known: m.GetKnown(), Former: m.GetFormer()}}
		return callAdmin(ctx, svc, q,
			pickField(func(r *kv.AdminResponse) *kv.PolicyAnswer { return r.Policy }, wire.PolicyMessage))
	}
	if err := svc.server.policies.await(ctx, m.GetEnforce()); err != nil {
		return nil, wire.Status(err)
	}
	return &kvpb.PolicyResponse{}, nil
}

// ChangeUser implements kvpb.AdminServer.
func (svc *adminService) ChangeUser(ctx context.Context, m *kvpb.ChangeUserRequest) (*kvpb.PolicyResponse, error) {
	return svc.changePolicy(ctx, &kv.PolicyRequest{User: wire.UserChangeOf(m)})
}

// SetQuota implements kvpb.AdminServer.
func (svc *adminService) SetQuota(ctx context.Context, m *kvpb.SetQuotaRequest) (*kvpb.PolicyResponse, error) {
	return svc.changePolicy(ctx, &kv.PolicyRequest{
		Quota: &kv.SetQuota{Keyspace: m.GetKeyspace(), BytesMax: m.GetBytesMax()},
	})
}

// SetAutoCompaction implements kvpb.AdminServer.
func (svc *adminService) SetAutoCompaction(
	ctx context.Context, m *kvpb.SetAutoCompactionRequest,
) (*kvpb.PolicyResponse, error) {
	keep := kv.AutoCompaction{Age: time.Duration(m.GetAgeNanos()), Revisions: m.GetRevisions()}
	return svc.changePolicy(ctx, &kv.PolicyRequest{
		Compaction: &kv.SetAutoCompaction{Keyspace: m.GetKeyspace(), Keep: keep},
	})
}

// Restrict implements kvpb.AdminServer.
func (svc *adminService) Restrict(ctx context.Context, m *kvpb.RestrictRequest) (*kvpb.PolicyResponse, error) {
	return svc.changePolicy(ctx, &kv.PolicyRequest{Restrict: &kv.RestrictionChange{
		User: m.User, Keyspace: m.Keyspace, Requests: m.Requests, Bytes: m.Bytes,
		Connections: m.Connections, Protected: m.Protected,
	}})
}

// changePolicy has the core apply a policy change, and waits for the nodes to enforce it. The
// core's leader does the propagation, because it knows all nodes.
func (svc *adminService) changePolicy(ctx context.Context, r *kv.PolicyRequest) (*kvpb.PolicyResponse, error) {
	a, err := svc.admin(ctx, &kv.AdminRequest{Policy: r})
	if err != nil {
		return nil, wire.Status(kv.AsError(err))
	}
	if a.Topology != nil { // set only if this node leads the core
		a.Policy.Behind = svc.server.propagatePolicy(ctx, a.Policy.Policy.Serial, a.Topology.Nodes)
	}
	return wire.PolicyMessage(a.Policy), nil
}
