package api

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/kvd-db/kvd/kv"
)

const (
	// memberPollEvery is the interval at which a pending member change is repeated.
	memberPollEvery = 50 * time.Millisecond
	// memberWaitDefault is how long a call without a deadline waits for a member change. It matches
	// etcd's request timeout.
	memberWaitDefault = 7 * time.Second
	// memberReplyTime is the part of a call's deadline that is reserved for sending the response.
	memberReplyTime = 200 * time.Millisecond
	// settleTime is how long a server with StrictReconfig refuses to add and remove members after
	// its start, as etcd does until it has been connected to its peers for that long.
	settleTime = 5 * time.Second
)

// memberErrors maps the outcomes of refused changes to etcd's errors.
var memberErrors = map[kv.MemberOutcome]error{
	kv.MemberNotFound:        rpctypes.ErrGRPCMemberNotFound,
	kv.MemberURLTaken:        rpctypes.ErrGRPCPeerURLExist,
	kv.MemberTooManyLearners: rpctypes.ErrGRPCTooManyLearners,
	kv.MemberNotLearner:      rpctypes.ErrGRPCMemberNotLearner,
	kv.MemberNotStarted:      rpctypes.ErrGRPCLearnerNotReady,
	kv.MemberLastVoter:       rpctypes.ErrGRPCMemberNotEnoughStarted,
	kv.MemberUnhealthy:       rpctypes.ErrGRPCUnhealthy,
}

// memberCall is one call that changes a member.
type memberCall struct {
	server *Server
	header *pb.ResponseHeader
	state  *kv.KeyspaceState
	nodes  []kv.Member // from the latest response of the core
	added  kv.NodeID
}

// begin reads the current members. It fails without Options.Membership.
func (s *clusterService) begin(ctx context.Context) (*memberCall, error) {
	if s.server.options.Membership == nil {
		return nil, refused("change members", "use kvd start --join and kvcli decommission")
	}
	a, state, err := s.server.state(ctx)
	if err != nil {
		return nil, err
	}
	nodes, err := s.server.nodes(ctx)
	return &memberCall{server: s.server, header: s.server.header(a), state: state, nodes: nodes}, err
}

// beginFor is like begin, and also returns the member with the given ID. Nodes that are not listed
// as members cannot be changed.
func (s *clusterService) beginFor(ctx context.Context, id uint64) (*memberCall, *pb.Member, error) {
	c, err := s.begin(ctx)
	if err != nil {
		return nil, nil, err
	}
	for _, m := range c.members() {
		if m.ID == id {
			return c, m, nil
		}
	}
	return nil, nil, rpctypes.ErrGRPCMemberNotFound
}

func (c *memberCall) members() []*pb.Member { return c.server.members(c.nodes, c.state) }

// voters counts the members other than learners and the given one: all of them, those whose nodes
// have joined, and those that are live.
func (c *memberCall) voters(except uint64) (all, joined, live int) {
	for _, m := range c.members() {
		n := c.nodes[slices.IndexFunc(c.nodes, func(n kv.Member) bool { return uint64(n.ID) == m.ID })]
		if n.Learner || m.ID == except {
			continue
		}
		all++
		if n.Joined {
			joined++
		}
		if n.Live {
			live++
		}
	}
	return all, joined, live
}

func (c *memberCall) settled() bool { return time.Since(c.server.roster.since) >= settleTime }

// run repeats a change until it is complete or refused, or until the call's deadline is near.
func (c *memberCall) run(ctx context.Context, call string, q *kv.MemberChange) error {
	end := time.Now().Add(memberWaitDefault)
	if deadline, ok := ctx.Deadline(); ok {
		end = deadline.Add(-min(memberReplyTime, time.Until(deadline)/4))
	}
	waiting, cancel := context.WithDeadline(ctx, end)
	defer cancel()
	outcome, begun, err := c.poll(waiting, q)
	request := fmt.Sprintf("node=%d peer_urls=%.256q", cmp.Or(c.added, q.Node), strings.Join(q.PeerURLs, ","))
	if err == nil && outcome == kv.MemberDone {
		c.server.options.Membership.Audit(ctx, call, request, nil)
		return nil
	}
	if begun {
		c.server.options.Membership.Audit(ctx, call, request, kv.Errorf(kv.Ambiguous, "the change is incomplete"))
	}
	switch {
	case err != nil && !transient(err):
		return status(err)
	case outcome == kv.MemberPending && q.Action == kv.MemberPromote:
		return rpctypes.ErrGRPCLearnerNotReady
	case err == nil && memberErrors[outcome] != nil:
		return memberErrors[outcome]
	}
	return rpctypes.ErrGRPCTimeout
}

// poll repeats a change while it is pending, and returns the last outcome and the last error. begun
// reports whether an attempt may have had an effect.
func (c *memberCall) poll(ctx context.Context, q *kv.MemberChange) (outcome kv.MemberOutcome, begun bool, _ *kv.Error) {
	for {
		a, err := c.server.askCore(ctx, &kv.AdminRequest{SetDuty: &kv.SetDuty{Member: q}})
		switch {
		case err == nil:
			c.nodes = a.Members
			c.added = a.Added
			outcome = a.Outcome
			if begun && (q.Action == kv.MemberRemove && outcome == kv.MemberNotFound ||
				q.Action == kv.MemberPromote && outcome == kv.MemberNotLearner) {
				outcome = kv.MemberDone // an earlier attempt has had its effect
			}
			if outcome != kv.MemberPending {
				return outcome, begun, nil
			}
			begun = true
		case !transient(err):
			return outcome, begun, err
		// After the other transient errors, the change may have been applied.
		case err.Kind != kv.NotLeader && err.Kind != kv.Unavailable:
			begun = true
			if q.Action == kv.MemberAdd { // a second attempt could not report the ID
				return outcome, begun, err
			}
		}
		if !sleep(ctx, memberPollEvery) {
			return outcome, begun, err
		}
	}
}

// transient reports whether a request to the core may succeed when it is repeated.
func transient(err *kv.Error) bool {
	return slices.Contains([]kv.Kind{kv.NotLeader, kv.Unavailable, kv.Timeout, kv.Canceled, kv.Ambiguous, kv.Closed},
		err.Kind)
}

// peerURLs validates peer URLs by etcd's rules, and returns them sorted.
func peerURLs(given []string) (all []string, _ error) {
	for _, text := range given {
		u, err := url.Parse(strings.TrimSpace(text))
		if err != nil || u.Path != "" || !slices.Contains([]string{"http", "https", "unix", "unixs"}, u.Scheme) {
			return nil, rpctypes.ErrGRPCMemberBadURLs
		}
		if _, _, err := net.SplitHostPort(u.Host); err != nil {
			return nil, rpctypes.ErrGRPCMemberBadURLs
		}
		all = append(all, u.Scheme+"://"+u.Host)
	}
	if len(all) == 0 {
		return nil, rpctypes.ErrGRPCMemberBadURLs
	}
	slices.Sort(all)
	return all, nil
}

// MemberAdd implements pb.ClusterServer. The member counts toward no quorum until its node has
// joined, but StrictReconfig refuses the same requests as etcd, whose members count at once.
func (s *clusterService) MemberAdd(ctx context.Context, r *pb.MemberAddRequest) (*pb.MemberAddResponse, error) {
	urls, err := peerURLs(r.PeerURLs)
	if err != nil {
		return nil, err
	}
	c, err := s.begin(ctx)
	if err != nil {
		return nil, err
	}
	o := &s.server.options
	if all, joined, live := c.voters(0); o.StrictReconfig && all > 1 {
		// This is the quorum with the new member, which the present ones must reach without it. A
		// single member is exempt, because it could otherwise never get a second.
		switch quorum := (all+1)/2 + 1; {
		case joined < quorum && !r.IsLearner:
			return nil, rpctypes.ErrGRPCMemberNotEnoughStarted
		case live < quorum || !c.settled():
			return nil, rpctypes.ErrGRPCUnhealthy
		}
	}
	q := &kv.MemberChange{Action: kv.MemberAdd, PeerURLs: urls}
	if r.IsLearner {
		q.LearnersMax = max(o.LearnersMax, 1)
	}
	if err := c.run(ctx, "MemberAdd", q); err != nil {
		return nil, err
	}
	return &pb.MemberAddResponse{
		Header:  c.header,
		Member:  &pb.Member{ID: uint64(c.added), PeerURLs: urls, IsLearner: r.IsLearner},
		Members: c.members(),
	}, nil
}

// MemberRemove implements pb.ClusterServer. It succeeds once the member's node has no replicas, so
// the node can then be shut down. After a timeout, the removal continues.
func (s *clusterService) MemberRemove(
	ctx context.Context, r *pb.MemberRemoveRequest,
) (*pb.MemberRemoveResponse, error) {
	c, m, err := s.beginFor(ctx, r.ID)
	if err != nil {
		return nil, err
	}
	switch all, joined, _ := c.voters(r.ID); {
	case m.IsLearner:
	case joined == 0, s.server.options.StrictReconfig && joined <= all/2:
		return nil, rpctypes.ErrGRPCMemberNotEnoughStarted
	case s.server.options.StrictReconfig && m.Name != "" && !c.settled():
		return nil, rpctypes.ErrGRPCUnhealthy
	}
	if err := c.run(ctx, "MemberRemove", &kv.MemberChange{Action: kv.MemberRemove, Node: kv.NodeID(r.ID)}); err != nil {
		return nil, err
	}
	return &pb.MemberRemoveResponse{Header: c.header, Members: c.members()}, nil
}

// MemberUpdate implements pb.ClusterServer.
func (s *clusterService) MemberUpdate(
	ctx context.Context, r *pb.MemberUpdateRequest,
) (*pb.MemberUpdateResponse, error) {
	urls, err := peerURLs(r.PeerURLs)
	if err != nil {
		return nil, err
	}
	c, _, err := s.beginFor(ctx, r.ID)
	if err != nil {
		return nil, err
	}
	q := &kv.MemberChange{Action: kv.MemberDescribe, Node: kv.NodeID(r.ID), PeerURLs: urls}
	if err := c.run(ctx, "MemberUpdate", q); err != nil {
		return nil, err
	}
	return &pb.MemberUpdateResponse{Header: c.header, Members: c.members()}, nil
}

// MemberPromote implements pb.ClusterServer. The first call starts to give the learner votes. A
// call succeeds once all partitions have their voters.
func (s *clusterService) MemberPromote(
	ctx context.Context, r *pb.MemberPromoteRequest,
) (*pb.MemberPromoteResponse, error) {
	c, _, err := s.beginFor(ctx, r.ID)
	if err != nil {
		return nil, err
	}
	q := &kv.MemberChange{Action: kv.MemberPromote, Node: kv.NodeID(r.ID)}
	if err := c.run(ctx, "MemberPromote", q); err != nil {
		return nil, err
	}
	return &pb.MemberPromoteResponse{Header: c.header, Members: c.members()}, nil
}
