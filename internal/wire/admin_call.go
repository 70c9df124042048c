package wire

import (
	"cmp"
	"context"
	"math"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/kvpb"
)

// CallAdmin calls the method of service Admin that corresponds to q. Errors from gRPC are returned
// unconverted: see FromStatus and Answered.
func CallAdmin(
	ctx context.Context, c kvpb.AdminClient, q *kv.AdminRequest, opts ...grpc.CallOption,
) (*kv.AdminResponse, error) {
	switch {
	case q.CreateKeyspace != nil:
		_, err := c.CreateKeyspace(ctx, CreateKeyspaceMessage(q.CreateKeyspace), opts...)
		return &kv.AdminResponse{}, err
	case q.DropKeyspace != nil:
		_, err := c.DropKeyspace(ctx, dropKeyspaceMessage(q.DropKeyspace), opts...)
		return &kv.AdminResponse{}, err
	case q.SetKeyspace != nil && q.SetKeyspace.Replicas != 0:
		_, err := c.SetReplicas(ctx,
			&kvpb.SetReplicasRequest{Name: q.SetKeyspace.Name, Replicas: int64(q.SetKeyspace.Replicas)}, opts...)
		return &kv.AdminResponse{}, explainUnimplemented(err)
	case q.NodeStatus != nil && q.NodeStatus.Hot:
		m, err := c.HotKeys(ctx, &kvpb.HotKeysRequest{}, opts...)
		return &kv.AdminResponse{Node: NodeStatusOf(m)}, explainUnimplemented(err)
	case q.NodeStatus != nil && q.NodeStatus.Clients:
		m, err := c.Clients(ctx, &kvpb.ClientsRequest{}, opts...)
		return &kv.AdminResponse{Node: NodeStatusOf(m)}, explainUnimplemented(err)
	case q.Hold != nil && q.Hold.End:
		m, err := c.EndHold(ctx, &kvpb.EndHoldRequest{Timestamp: uint64(q.Hold.Timestamp)}, opts...)
		return &kv.AdminResponse{Hold: &kv.HoldAnswer{Oldest: kv.Timestamp(m.GetOldest())}}, explainUnimplemented(err)
	case q.SetKeyspace != nil:
		r := q.SetKeyspace
		_, err := c.SetKeyspace(ctx, &kvpb.SetKeyspaceRequest{Name: r.Name, RetentionNanos: int64(r.Retention)},
			opts...)
		return &kv.AdminResponse{}, err
	case q.Hold != nil:
		m, err := c.Hold(ctx,
			&kvpb.HoldRequest{
				Timestamp: uint64(q.Hold.Timestamp), Holder: q.Hold.Holder,
				Sequence: q.Hold.Sequence, Late: q.Hold.Late, Owner: q.Hold.Owner,
			}, opts...)
		return &kv.AdminResponse{Hold: &kv.HoldAnswer{Oldest: kv.Timestamp(m.GetOldest())}}, err
	case q.Topology != nil:
		m, err := c.Topology(Announce(ctx),
			&kvpb.TopologyRequest{
				Keyspace: q.Topology.Keyspace, Local: q.Topology.Local,
				Detail: q.Topology.Detail, Time: q.Topology.Time,
			}, opts...)
		return &kv.AdminResponse{Topology: TopologyOf(m)}, err
	case q.Join != nil:
		m, err := c.Join(ctx, &kvpb.JoinRequest{
			Address: q.Join.Address, Locality: q.Join.Locality, Nonce: q.Join.Nonce,
			ClusterId: q.Join.Cluster, Node: uint64(q.Join.Node), Contradiction: q.Join.Contradiction,
		}, opts...)
		return &kv.AdminResponse{Join: JoinOf(m)}, err
	case q.Status != nil && *q.Status == kv.StatusQuery{Local: q.Status.Local}:
		m, err := c.Status(ctx, &kvpb.StatusRequest{Local: q.Status.Local}, opts...)
		return &kv.AdminResponse{Status: StatusOf(m)}, err
	case q.NodeStatus != nil && q.NodeStatus.Lifetime == nil:
		m, err := c.NodeStatus(ctx, &kvpb.NodeStatusRequest{Slow: q.NodeStatus.Slow, Peers: q.NodeStatus.Peers},
			opts...)
		return &kv.AdminResponse{Node: NodeStatusOf(m)}, err
	case q.MoveLeader != nil:
		_, err := c.MoveLeader(ctx,
			&kvpb.MoveLeaderRequest{
				Partition: uint64(q.MoveLeader.Partition), To: uint64(q.MoveLeader.To), Keep: q.MoveLeader.Keep,
			}, opts...)
		return &kv.AdminResponse{}, err
	case q.Check != nil:
		m, err := c.Check(ctx, &kvpb.CheckRequest{Partition: uint64(q.Check.Partition)}, opts...)
		return &kv.AdminResponse{Check: CheckOf(m)}, err
	case q.ChangeReplicas != nil:
		r := q.ChangeReplicas
		_, err := c.ChangeReplicas(ctx,
			&kvpb.ChangeReplicasRequest{Partition: uint64(r.Partition), Add: uint64(r.Add), Remove: uint64(r.Remove)},
			opts...)
		return &kv.AdminResponse{}, err
	case q.Transactions != nil:
		r := q.Transactions
		m, err := c.Transactions(ctx,
			&kvpb.TransactionsRequest{Partition: uint64(r.Partition), Lost: r.Lost, LostAfter: r.LostAfter}, opts...)
		return &kv.AdminResponse{Transactions: TransactionsOf(m)}, err
	}
	a, err := callSince8(ctx, c, q, opts)
	return a, explainUnimplemented(err)
}

// OldNode returns a client's refusal of a node whose release is below kv.VersionFloor.
func OldNode(node string) *kv.Error {
	return kv.Errorf(kv.TooNew,
		"%s runs a release before 0.6.0, which this client does not support: upgrade the nodes, or use the client of their release",
		node)
}

// explainUnimplemented serves the methods that some releases lack. A client can call them before it has a map.
func explainUnimplemented(err error) error {
	if status.Code(err) == codes.Unimplemented {
		return OldNode("a node")
	}
	return err
}

// callSince8 calls the methods that were added in version 8.
func callSince8(
	ctx context.Context, c kvpb.AdminClient, q *kv.AdminRequest, opts []grpc.CallOption,
) (*kv.AdminResponse, error) {
	switch {
	case q.Split != nil:
		m, err := c.Split(ctx,
			&kvpb.SplitRequest{Keyspace: q.Split.Keyspace, Key: q.Split.Key, MergeAt: q.Split.MergeAt}, opts...)
		return &kv.AdminResponse{Topology: TopologyOf(m)}, err
	case q.NodeStatus != nil:
		return callLifetime(ctx, c, q.NodeStatus.Lifetime, opts)
	case q.Status != nil && q.Status.Backup != nil:
		_, err := c.ReportBackup(ctx, backupReportMessage(q.Status.Backup), opts...)
		return &kv.AdminResponse{}, err
	case q.SetDuty != nil && q.SetDuty.Member == nil:
		_, err := c.SetDuty(ctx, &kvpb.SetDutyRequest{Node: uint64(q.SetDuty.Node), Duty: uint32(q.SetDuty.Duty)},
			opts...)
		return &kv.AdminResponse{}, err
	case q.Status != nil && q.Status.Operators:
		m, err := c.Operators(ctx, &kvpb.OperatorsRequest{}, opts...)
		return &kv.AdminResponse{Operators: OperatorsOf(m)}, err
	case q.Status != nil:
		m, err := c.Members(ctx, &kvpb.MembersRequest{}, opts...)
		return &kv.AdminResponse{Members: membersOf(m)}, err
	case q.SetDuty != nil:
		m, err := c.ChangeMember(ctx, memberChangeMessage(q.SetDuty.Member), opts...)
		return &kv.AdminResponse{Members: membersOf(m)}, err
	case q.Policy != nil:
		m, err := callPolicy(ctx, c, q.Policy, opts)
		return &kv.AdminResponse{Policy: PolicyOf(m)}, err
	case q.Events != nil:
		m, err := c.Events(ctx,
			&kvpb.EventsRequest{After: q.Events.After, Limit: uint32(min(max(q.Events.Limit, 0), math.MaxInt32))},
			opts...)
		return &kv.AdminResponse{Events: EventsOf(m)}, err
	}
	return nil, kv.Errorf(kv.Invalid, "the admin request has no operation set")
}

// CreateKeyspaceMessage converts a kv.CreateKeyspace to its protobuf message.
func CreateKeyspaceMessage(q *kv.CreateKeyspace) *kvpb.CreateKeyspaceRequest {
	return &kvpb.CreateKeyspaceRequest{
		Name: q.Name, Scheme: uint32(q.Scheme), Partitions: uint32(q.Partitions), SplitAt: q.SplitAt,
		RetentionNanos: int64(q.Retention), Replicas: int64(q.Replicas),
	}
}

// CreateKeyspaceOf is the inverse of CreateKeyspaceMessage.
func CreateKeyspaceOf(m *kvpb.CreateKeyspaceRequest) *kv.CreateKeyspace {
	return &kv.CreateKeyspace{
		Name: m.GetName(), Scheme: kv.Scheme(min(cmp.Or(m.GetScheme(), uint32(m.GetNamedScheme())), math.MaxUint8)),
		Partitions: int(m.GetPartitions()), SplitAt: m.GetSplitAt(),
		Retention: time.Duration(m.GetRetentionNanos()), Replicas: int(m.GetReplicas()),
	}
}

func dropKeyspaceMessage(r *kv.DropKeyspace) *kvpb.DropKeyspaceRequest {
	return &kvpb.DropKeyspaceRequest{
		Name: r.Name, Force: r.Force, DismissThrough: r.DismissThrough, Converted: uint32(r.Converted),
	}
}
