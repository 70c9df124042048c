package api

import (
	"context"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/resource/memory"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/apipb"
)

// errNoLease rejects the lease 0, with which a lock or a membership would never end.
var errNoLease = invalid("give the ID of a lease: grant one first, and keep renewing it")

func leaseMessage(l client.LeaseInfo, err error) (*apipb.Lease, error) {
	return &apipb.Lease{
		Id: int64(l.ID), Ttl: durationpb.New(l.TTL), Left: durationpb.New(l.Left.Truncate(time.Millisecond)),
	}, err
}

// GrantLease implements apipb.LeasesServer.
func (h handlers) GrantLease(ctx context.Context, m *apipb.GrantLeaseRequest) (*apipb.Lease, error) {
	return leaseMessage(h.delegate.NewLease(ctx, m.Ttl.AsDuration()))
}

// RenewLease implements apipb.LeasesServer.
func (h handlers) RenewLease(ctx context.Context, m *apipb.LeaseRequest) (*apipb.Lease, error) {
	if m.Id == 0 {
		return nil, errNoLease
	}
	return leaseMessage(h.delegate.RenewLease(ctx, client.LeaseID(m.Id)))
}

// GetLease implements apipb.LeasesServer.
func (h handlers) GetLease(ctx context.Context, m *apipb.LeaseRequest) (*apipb.Lease, error) {
	if m.Id == 0 {
		return nil, errNoLease
	}
	return leaseMessage(h.delegate.LookUpLease(ctx, client.LeaseID(m.Id)))
}

// RevokeLease implements apipb.LeasesServer.
func (h handlers) RevokeLease(ctx context.Context, m *apipb.LeaseRequest) (*apipb.Done, error) {
	if m.Id == 0 {
		return nil, errNoLease
	}
	_, err := h.delegate.LookUpLease(ctx, client.LeaseID(m.Id))
	if err != nil && kv.KindOf(err) != kv.NoLease {
		return nil, err
	}
	return &apipb.Done{Held: new(err == nil)}, h.client.RevokeLease(ctx, client.LeaseID(m.Id))
}

// ListLeases implements apipb.LeasesServer.
func (h handlers) ListLeases(ctx context.Context, _ *apipb.ListLeasesRequest) (*apipb.ListLeasesResponse, error) {
	all, err := h.client.Leases(ctx)
	a := &apipb.ListLeasesResponse{}
	for _, l := range all {
		m, _ := leaseMessage(l, nil)
		a.Leases = append(a.Leases, m)
	}
	return a, err
}

// Lock implements apipb.LocksServer.
func (h handlers) Lock(ctx context.Context, m *apipb.LockRequest) (*apipb.Turn, error) {
	process, err := callerProcess(ctx)
	if err != nil {
		return nil, err
	}
	return h.acquire(ctx, contender(m.Name, "", m.Lease), process, m.Wait, m.KeepPlace)
}

// Unlock implements apipb.LocksServer.
func (h handlers) Unlock(ctx context.Context, m *apipb.UnlockRequest) (*apipb.Done, error) {
	return h.release(ctx, contender(m.Name, "", m.Lease), m.GetToken())
}

// GetLock implements apipb.LocksServer.
func (h handlers) GetLock(ctx context.Context, m *apipb.GetLockRequest) (*apipb.Holder, error) {
	token, lease, err := h.delegate.Holder(ctx, h.client.Group(m.Name), false)
	return &apipb.Holder{Held: token != 0, Token: token, Lease: int64(lease)}, err
}

// errNoName rejects the empty member name, with which a Contender would compete for the lock.
var errNoName = invalid("member name must not be empty")

// Elect implements apipb.GroupsServer.
func (h handlers) Elect(ctx context.Context, m *apipb.ElectRequest) (*apipb.Turn, error) {
	if m.Name == "" {
		return nil, errNoName
	}
	return h.acquire(ctx, contender(m.Group, m.Name, m.Lease), m.Name, m.Wait, m.KeepPlace)
}

// Resign implements apipb.GroupsServer.
func (h handlers) Resign(ctx context.Context, m *apipb.ResignRequest) (*apipb.Done, error) {
	if m.Name == "" {
		return nil, errNoName
	}
	return h.release(ctx, contender(m.Group, m.Name, m.Lease), m.GetToken())
}

func contender(group, member string, lease int64) kv.Contender {
	return kv.Contender{Group: group, Member: member, Lease: client.LeaseID(lease)}
}

func (h handlers) acquire(
	ctx context.Context, c kv.Contender, about string, wait *durationpb.Duration, stay bool,
) (*apipb.Turn, error) {
	waiting := ctx
	switch d := wait.AsDuration(); {
	case c.Lease == 0:
		return nil, errNoLease
	case d < 0:
		return nil, invalid("wait must not be negative, got %v", d)
	case wait != nil:
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(ctx, time.Now().Add(d).Add(kv.RequestTimeoutDefault))
		defer cancel()
		// Unlike a deadline, a cancellation does not make the router suspect the leader.
		waiting, cancel = context.WithCancel(ctx)
		defer cancel()
		defer time.AfterFunc(d, cancel).Stop()
	}
	token, err := h.delegate.Acquire(ctx, waiting, c, about, stay)
	return &apipb.Turn{Acquired: token != 0, Token: token}, err
}

func (h handlers) release(ctx context.Context, c kv.Contender, token uint64) (*apipb.Done, error) {
	if c.Lease == 0 {
		return nil, errNoLease
	}
	// Ownership is never regained with the same token, so a read suffices to show that it has lasted.
	held, err := h.delegate.Owns(ctx, c, token)
	if err != nil {
		return nil, err
	}
	return &apipb.Done{Held: &held}, h.delegate.Release(ctx, c, token)
}

// Join implements apipb.GroupsServer.
func (h handlers) Join(ctx context.Context, m *apipb.MemberRequest) (*apipb.Member, error) {
	return h.setMember(ctx, m, h.delegate.Join)
}

// UpdateMember implements apipb.GroupsServer.
func (h handlers) UpdateMember(ctx context.Context, m *apipb.MemberRequest) (*apipb.Member, error) {
	return h.setMember(ctx, m, h.delegate.UpdateMember)
}

func (h handlers) setMember(
	ctx context.Context, m *apipb.MemberRequest,
	set func(context.Context, *client.Group, client.Member, client.LeaseID) (uint64, error),
) (*apipb.Member, error) {
	if m.Lease == 0 {
		return nil, errNoLease
	}
	epoch, err := set(ctx, h.client.Group(m.Group), client.Member{Name: m.Name, Data: m.Data}, client.LeaseID(m.Lease))
	return &apipb.Member{Name: m.Name, Data: m.Data, Epoch: epoch}, err
}

// memberMessage returns nil for nil. A Go client may join with a name that is not valid UTF-8,
// which a string field cannot hold.
func memberMessage(m *client.Member) *apipb.Member {
	if m == nil {
		return nil
	}
	return &apipb.Member{Name: strings.ToValidUTF8(m.Name, "\uFFFD"), Data: m.Data, Epoch: m.Epoch}
}

func membersMessage(all []client.Member) *apipb.MembersResponse {
	a := &apipb.MembersResponse{}
	for i := range all {
		a.Members = append(a.Members, memberMessage(&all[i]))
	}
	return a
}

// Members implements apipb.GroupsServer.
func (h handlers) Members(ctx context.Context, m *apipb.GroupRequest) (*apipb.MembersResponse, error) {
	all, err := h.client.Group(m.Group).Members(ctx)
	return membersMessage(all), err
}

// WatchMembers implements apipb.GroupsServer.
func (h handlers) WatchMembers(m *apipb.GroupRequest, out apipb.Groups_WatchMembersServer) error {
	ctx := out.Context()
	for all, err := range h.client.Group(m.Group).Watch(ctx) {
		if err == nil {
			err = out.Send(membersMessage(all))
		}
		if err != nil {
			return err
		}
		kept := int64(0)
		for _, x := range all {
			kept += memory.RowCost(len(x.Name) + len(x.Data))
		}
		callOf(ctx).lasting.caughtUp(kept)
	}
	return nil
}

// Leader implements apipb.GroupsServer.
func (h handlers) Leader(ctx context.Context, m *apipb.GroupRequest) (*apipb.LeaderResponse, error) {
	leader, err := h.client.Group(m.Group).Leader(ctx)
	return &apipb.LeaderResponse{Leader: memberMessage(leader)}, err
}

// WatchLeader implements apipb.GroupsServer.
func (h handlers) WatchLeader(m *apipb.GroupRequest, out apipb.Groups_WatchLeaderServer) error {
	ctx := out.Context()
	for leader, err := range h.client.Group(m.Group).WatchLeader(ctx) {
		a := &apipb.LeaderResponse{Leader: memberMessage(leader)}
		if err == nil {
			err = out.Send(a)
		}
		if err != nil {
			return err
		}
		callOf(ctx).lasting.caughtUp(memory.RowCost(len(a.Leader.GetData())))
	}
	return nil
}
