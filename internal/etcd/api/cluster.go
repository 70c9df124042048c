package api

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	grpcstatus "google.golang.org/grpc/status"

	"github.com/kvd-db/kvd/internal/backoff"
	"github.com/kvd-db/kvd/kv"
)

// Membership gives access to the cluster's list of members.
type Membership interface {
	// Ask sends a Members or ChangeMember request to the core's leader, without retries.
	Ask(ctx context.Context, q *kv.AdminRequest) (*kv.MembersAnswer, *kv.Error)
	// Local returns the members according to this node's replica of the core, or nil if it has none.
	Local(ctx context.Context) *kv.MembersAnswer
	// Audit logs a call that has changed the members, or may have if err is not nil.
	Audit(ctx context.Context, call, request string, err *kv.Error)
}

// roster is a server's state for the member API.
type roster struct {
	since     time.Time                        // when the server started
	last      atomic.Pointer[kv.MembersAnswer] // the latest response of the core's leader
	announced chan struct{}                    // closed when announce has returned
}

// Announced returns a channel that is closed once the member list has this server's name and URLs,
// or the server is closed.
func (s *Server) Announced() <-chan struct{} { return s.roster.announced }

// announce registers this server's name and peer URLs in the core, and its client URLs in the
// keyspace. The name comes first, because tools remove members whose names they do not know. It
// retries until it succeeds or ctx is done.
func (s *Server) announce(ctx context.Context) {
	o := &s.options
	retry := func(attempt func() *kv.Error) {
		pauses := backoff.Policy{Min: memberPollEvery, Max: time.Second}
		for pause := pauses.Min; ; pause = pauses.Next(pause) {
			err := attempt()
			if o.ReportRetry != nil {
				o.ReportRetry("adding this node to etcd's member list", err)
			}
			if err == nil {
				return
			}
			if !sleep(ctx, pause) {
				return
			}
		}
	}
	urls := o.URL
	if o.Name != "" && o.Membership != nil {
		retry(func() *kv.Error { return s.describe(ctx) })
		urls = cmp.Or(strings.Join(o.ClientURLs, ","), urls)
	}
	if urls != "" && ctx.Err() == nil {
		retry(func() *kv.Error {
			_, err := o.Store.Ask(ctx,
				&kv.RevisionedRequest{State: &kv.StateQuery{Announce: &kv.Endpoint{Node: o.Member, URL: urls}}})
			return err
		})
	}
}

// describe makes one attempt to register this server's name and peer URLs.
func (s *Server) describe(ctx context.Context) *kv.Error {
	o := &s.options
	change := &kv.MemberChange{Action: kv.MemberDescribe, Node: o.Member, Name: o.Name, PeerURLs: o.PeerURLs}
	if o.KeepPeerURLs {
		a, err := s.askCore(ctx, &kv.AdminRequest{Status: &kv.StatusQuery{Members: &kv.MembersQuery{}}})
		if err != nil {
			return err
		}
		i := slices.IndexFunc(a.Members, func(m kv.Member) bool { return m.ID == o.Member && len(m.PeerURLs) > 0 })
		if i >= 0 {
			if a.Members[i].Name == o.Name { // a write could undo a concurrent member update
				return nil
			}
			change.PeerURLs = a.Members[i].PeerURLs
		}
	}
	_, err := s.askCore(ctx, &kv.AdminRequest{SetDuty: &kv.SetDuty{Member: change}})
	return err
}

// askCore makes one attempt to send a request to the core's leader.
func (s *Server) askCore(ctx context.Context, q *kv.AdminRequest) (*kv.MembersAnswer, *kv.Error) {
	const timeout = 2 * time.Second // longer than it takes to replace a frozen leader
	ctx, cancel := context.WithTimeout(ctx, timeout+s.options.roundTrips(4))
	defer cancel()
	a, err := s.options.Membership.Ask(ctx, q)
	if err == nil {
		s.roster.last.Store(a)
	}
	return a, err
}

// nodes requests the cluster's nodes from the core's leader, and retries until ctx is done.
func (s *Server) nodes(ctx context.Context) ([]kv.Member, error) {
	if s.options.Membership == nil {
		return s.registeredNodes(), nil
	}
	for end := time.Now().Add(kv.RequestTimeoutDefault); ; {
		a, err := s.askCore(ctx, &kv.AdminRequest{Status: &kv.StatusQuery{Members: &kv.MembersQuery{}}})
		if err == nil {
			return a.Members, nil
		}
		if !transient(err) || time.Now().After(end) {
			return nil, status(err)
		}
		if !sleep(ctx, memberPollEvery) {
			return nil, status(err)
		}
	}
}

// knownNodes is like nodes, but falls back to this node's own knowledge if the core's leader does
// not respond promptly.
func (s *Server) knownNodes(ctx context.Context) []kv.Member {
	if s.options.Membership == nil {
		return s.registeredNodes()
	}
	if s.leader.absent.signal().Err() == nil {
		prompt, cancel := context.WithTimeout(ctx, absentAfter)
		defer cancel()
		if nodes, err := s.nodes(prompt); err == nil {
			return nodes
		}
	}
	if a := cmp.Or(s.options.Membership.Local(ctx), s.roster.last.Load()); a != nil {
		return a.Members
	}
	return s.registeredNodes()
}

// registeredNodes returns the nodes of this node's registry, which has no names or URLs.
func (s *Server) registeredNodes() (all []kv.Member) {
	if s.options.Nodes != nil {
		for _, n := range s.options.Nodes() {
			if !n.Replaced {
				all = append(all, kv.Member{ID: n.ID, Address: n.Address, Joined: true})
			}
		}
	}
	return all
}

// isLearner reports whether this node is a learner. A learner never becomes one again, so the core
// is queried only if the node was a learner in the last response.
func (s *Server) isLearner(ctx context.Context) bool {
	learner := func(nodes []kv.Member) bool {
		return slices.ContainsFunc(nodes, func(n kv.Member) bool { return n.ID == s.options.Member && n.Learner })
	}
	last := s.roster.last.Load()
	return (last == nil || learner(last.Members)) && learner(s.knownNodes(ctx))
}

// members returns the nodes that serve the keyspace or that the member API knows.
func (s *Server) members(nodes []kv.Member, state *kv.KeyspaceState) (all []*pb.Member) {
	clientURLs := map[kv.NodeID][]string{}
	for _, e := range state.Endpoints {
		clientURLs[e.Node] = strings.Split(e.URL, ",")
	}
	if len(nodes) == 0 { // the server has no registry
		for _, e := range state.Endpoints {
			nodes = append(nodes, kv.Member{ID: e.Node})
		}
	}
	scheme, _, _ := strings.Cut(s.options.URL, "://")
	for _, n := range nodes {
		m := &pb.Member{
			ID:         uint64(n.ID),
			Name:       n.Name,
			PeerURLs:   n.PeerURLs,
			ClientURLs: clientURLs[n.ID],
			IsLearner:  n.Learner,
		}
		if m.ClientURLs != nil {
			m.Name = cmp.Or(m.Name, fmt.Sprint("node", n.ID))
		} else if len(m.PeerURLs) == 0 {
			continue
		}
		if len(m.PeerURLs) == 0 && n.Address != "" {
			m.PeerURLs = []string{scheme + "://" + n.Address}
		}
		all = append(all, m)
	}
	slices.SortFunc(all, func(a, b *pb.Member) int { return cmp.Compare(a.ID, b.ID) })
	return all
}

// state requests the state of the keyspace from its leader.
func (s *Server) state(ctx context.Context) (*kv.Response, *kv.KeyspaceState, error) {
	a, err := s.ask(ctx, &kv.RevisionedRequest{State: &kv.StateQuery{}})
	if err != nil {
		return nil, nil, err
	}
	if a.Revisioned.State == nil {
		return nil, nil, status(errIncompleteResponse)
	}
	return a, a.Revisioned.State, nil
}

// clusterService implements etcd's Cluster service. members.go has the calls that change members.
type clusterService struct {
	pb.UnimplementedClusterServer
	server *Server
}

// MemberList implements pb.ClusterServer.
func (s *clusterService) MemberList(ctx context.Context, q *pb.MemberListRequest) (*pb.MemberListResponse, error) {
	read := s.server.knownState
	if q.Linearizable {
		read = s.server.state
	}
	a, state, err := read(ctx)
	if err != nil {
		return nil, err
	}
	var nodes []kv.Member
	if !q.Linearizable {
		nodes = s.server.knownNodes(ctx)
	} else if nodes, err = s.server.nodes(ctx); err != nil {
		return nil, err
	}
	return &pb.MemberListResponse{Header: s.server.header(a), Members: s.server.members(nodes, state)}, nil
}

// refused returns the error for an operation that kvd does not offer through etcd's API.
func refused(what, instead string) error {
	return grpcstatus.Errorf(codes.Unimplemented, "etcdserver: kvd does not %s through etcd's API: %s", what, instead)
}
