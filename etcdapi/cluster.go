package etcdapi

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	grpcstatus "google.golang.org/grpc/status"

	"github.com/kvd-db/kvd/kv"
)

// retryReporter is an optional interface of Store that logs persistent errors of background tasks.
type retryReporter interface {
	ReportRetry(task string, err *kv.Error)
}

// announce registers this server's URL in the keyspace, so that every node can list all members. It
// retries until it succeeds or ctx is done.
func (s *Server) announce(ctx context.Context) {
	const again = time.Second
	if s.options.URL == "" {
		return
	}
	q := &kv.Revised{State: &kv.StateQuery{Announce: &kv.Endpoint{Node: s.options.Member, URL: s.options.URL}}}
	for {
		_, err := s.options.Store.Ask(ctx, q)
		if r, ok := s.options.Store.(retryReporter); ok {
			r.ReportRetry("adding this node to etcd's member list", err)
		}
		if err == nil || !sleep(ctx, again) {
			return
		}
	}
}

// state requests the state of the keyspace from its leader.
func (s *Server) state(ctx context.Context) (*kv.Response, *kv.KeyspaceState, error) {
	a, err := s.ask(ctx, &kv.Revised{State: &kv.StateQuery{}})
	if err != nil {
		return nil, nil, err
	}
	if a.Revised.State == nil {
		return nil, nil, status(errIncompleteResponse)
	}
	return a, a.Revised.State, nil
}

// clusterService implements etcd's Cluster service. The members are the nodes that serve the
// keyspace on an etcd port.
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
	scheme, _, _ := strings.Cut(s.server.options.URL, "://")
	peers := map[kv.NodeID][]string{}
	if s.server.options.Nodes != nil {
		for _, n := range s.server.options.Nodes() {
			if !n.Replaced {
				peers[n.ID] = []string{scheme + "://" + n.Address}
			}
		}
	}
	r := &pb.MemberListResponse{Header: s.server.header(a)}
	for _, e := range state.Endpoints {
		if len(peers) > 0 && peers[e.Node] == nil { // a removed node, whose endpoint is still stored
			continue
		}
		r.Members = append(r.Members, &pb.Member{ID: uint64(e.Node), Name: fmt.Sprint("node", e.Node), PeerURLs: peers[e.Node], ClientURLs: []string{e.URL}})
	}
	slices.SortFunc(r.Members, func(a, b *pb.Member) int { return cmp.Compare(a.ID, b.ID) })
	return r, nil
}

// refused returns the error for an operation that kvd does not offer through etcd's API.
func refused(what, instead string) error {
	return grpcstatus.Errorf(codes.Unimplemented, "etcdserver: kvd does not %s through etcd's API: %s", what, instead)
}

const membershipAdvice = "add a node with kvd start --join, and remove one with kvcli decommission"

// MemberAdd implements pb.ClusterServer. It always fails: etcd's API cannot change kvd's nodes.
func (s *clusterService) MemberAdd(context.Context, *pb.MemberAddRequest) (*pb.MemberAddResponse, error) {
	return nil, refused("add members", membershipAdvice)
}

// MemberRemove implements pb.ClusterServer. It always fails: etcd's API cannot change kvd's nodes.
func (s *clusterService) MemberRemove(context.Context, *pb.MemberRemoveRequest) (*pb.MemberRemoveResponse, error) {
	return nil, refused("remove members", membershipAdvice)
}

// MemberUpdate implements pb.ClusterServer. It always fails: etcd's API cannot change kvd's nodes.
func (s *clusterService) MemberUpdate(context.Context, *pb.MemberUpdateRequest) (*pb.MemberUpdateResponse, error) {
	return nil, refused("change members", membershipAdvice)
}

// MemberPromote implements pb.ClusterServer. It always fails: kvd promotes learners automatically.
func (s *clusterService) MemberPromote(context.Context, *pb.MemberPromoteRequest) (*pb.MemberPromoteResponse, error) {
	return nil, refused("promote members", "kvd promotes learners automatically")
}
