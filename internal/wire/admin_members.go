package wire

import (
	"math"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/kvpb"
)

func memberChangeMessage(q *kv.MemberChange) *kvpb.ChangeMemberRequest {
	return &kvpb.ChangeMemberRequest{
		Action: uint32(q.Action), Node: uint64(q.Node), Name: q.Name, PeerUrls: q.PeerURLs,
		LearnersMax: uint32(min(max(q.LearnersMax, 0), math.MaxInt32)),
	}
}

// MemberChangeOf converts a protobuf message to a kv.MemberChange.
func MemberChangeOf(m *kvpb.ChangeMemberRequest) *kv.MemberChange {
	return &kv.MemberChange{
		Action: kv.MemberAction(min(m.GetAction(), math.MaxUint8)), Node: kv.NodeID(m.GetNode()),
		Name: m.GetName(), PeerURLs: m.GetPeerUrls(),
		LearnersMax: int(m.GetLearnersMax()),
	}
}

// MembersMessage converts a kv.MembersAnswer to its protobuf message.
func MembersMessage(a *kv.MembersAnswer) *kvpb.MembersResponse {
	m := &kvpb.MembersResponse{Outcome: uint32(a.Outcome), Added: uint64(a.Added)}
	for _, x := range a.Members {
		m.Members = append(m.Members, &kvpb.EtcdMember{
			Id: uint64(x.ID), Address: x.Address, Name: x.Name, PeerUrls: x.PeerURLs,
			Learner: x.Learner, Joined: x.Joined, Live: x.Live,
			Awaited: uint32(x.Awaited),
		})
	}
	return m
}

func membersOf(m *kvpb.MembersResponse) *kv.MembersAnswer {
	a := &kv.MembersAnswer{
		Outcome: kv.MemberOutcome(min(m.GetOutcome(), math.MaxUint8)), Added: kv.NodeID(m.GetAdded()),
	}
	for _, x := range m.GetMembers() {
		a.Members = append(a.Members, kv.Member{
			ID: kv.NodeID(x.GetId()), Address: x.GetAddress(), Name: x.GetName(), PeerURLs: x.GetPeerUrls(),
			Learner: x.GetLearner(), Joined: x.GetJoined(), Live: x.GetLive(), Awaited: int(x.GetAwaited()),
		})
	}
	return a
}
