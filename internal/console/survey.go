package console

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kvd-db/kvd/internal/wire"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/consolepb"
	"github.com/kvd-db/kvd/proto/kvpb"
)

const (
	// surveyTimeout limits the total time of all requests of a survey.
	surveyTimeout = time.Second
	// surveyRoundTrips is added to it, for a new connection with TLS and the request.
	surveyRoundTrips = 5
	// leaderTimeout is how long to wait for the core's leader before also querying the core's
	// replicas.
	leaderTimeout = surveyTimeout * 6 / 10
)

// survey holds the results of querying the whole cluster once.
type survey struct {
	at      time.Time
	self    kv.NodeInfo
	members []member   // sorted by ID
	status  *kv.Status // nil if no leader of the core responded
	// topology is nil if no node returned it. If status is nil, it has no leaders, and its sizes
	// are stale or missing.
	topology *kv.Topology
	events   []kv.Event
}

// member is a node and its response.
type member struct {
	kv.NodeInfo
	activity *consolepb.ActivityResponse // nil if the node did not respond
	failure  string                      // why the node did not respond
	older    bool                        // it serves no console, like an embedded node; activity has only a status
}

// surveyContext returns the context for one round of requests. It is independent of any viewer,
// because all viewers share the responses. The PassOn marker gets the calls admitted even when
// clients occupy all of a node's connections.
func (c *Console) surveyContext() (context.Context, context.CancelFunc) {
	timeout := surveyTimeout + surveyRoundTrips*min(c.node.Farthest(), kv.RoundTripSupported)
	return context.WithTimeout(wire.PassOn(context.Background()), timeout)
}

// survey queries the core and all nodes concurrently.
func (c *Console) survey() *survey {
	ctx, cancel := c.surveyContext()
	defer cancel()
	s := &survey{at: time.Now(), self: c.node.Info()}
	known := c.nodes()
	var group sync.WaitGroup
	group.Go(func() { s.members = each(known, func(n kv.NodeInfo) member { return c.queryMember(ctx, n) }) })
	var joined []member // nodes that this node does not know yet
	if a := c.queryCore(ctx, known); a != nil {
		s.status = a.Status
		s.topology = a.Topology
		if a.Events != nil {
			s.events = a.Events.Events
		}
		unknown := slices.DeleteFunc(slices.Clone(a.Topology.Nodes), func(n kv.NodeInfo) bool {
			return a.Status == nil || n.Replaced ||
				slices.ContainsFunc(known, func(k kv.NodeInfo) bool { return same(k, n) })
		})
		joined = each(unknown, func(n kv.NodeInfo) member { return c.queryMember(ctx, n) })
	}
	group.Wait()
	s.members = append(s.members, joined...)
	slices.SortFunc(s.members, func(a, b member) int {
		return cmp.Or(cmp.Compare(a.ID, b.ID), cmp.Compare(a.Address, b.Address))
	})
	return s
}

// nodes returns the nodes that are expected to respond, including this node.
func (c *Console) nodes() []kv.NodeInfo {
	self := c.node.Info()
	return append(slices.DeleteFunc(c.node.KnownNodes(), func(n kv.NodeInfo) bool {
		return n.Replaced ||
			same(n, self)
	}), self)
}

// same reports whether a and b are the same node. Nodes have no IDs before the cluster is formed,
// so it then compares addresses.
func same(a, b kv.NodeInfo) bool {
	if a.ID == 0 || b.ID == 0 {
		return a.Address == b.Address
	}
	return a.ID == b.ID
}

// each calls ask concurrently for all elements and returns the results in the same order.
func each[Q, A any](all []Q, ask func(Q) A) []A {
	answers := make([]A, len(all))
	var group sync.WaitGroup
	for i := range all {
		group.Go(func() { answers[i] = ask(all[i]) })
	}
	group.Wait()
	return answers
}

func (c *Console) queryMember(ctx context.Context, n kv.NodeInfo) member {
	m := member{NodeInfo: n}
	a, err := c.queryActivity(ctx, n)
	m.older = status.Code(err) == codes.Unimplemented
	if m.older {
		a, err = c.queryStatusOnly(ctx, n)
	}
	switch id := kv.NodeID(a.GetStatus().GetInfo().GetId()); {
	case status.Code(err) == codes.DeadlineExceeded:
		m.failure = "no response in time"
	case status.Code(err) == codes.Unavailable && !wire.Answered(err):
		m.failure = "no connection"
	case err != nil:
		m.failure = wire.FromStatus(err).Message
	case id != n.ID && id != 0 && n.ID != 0:
		m.failure = "another node has its address"
	default:
		m.activity = a
	}
	return m
}

func (c *Console) queryActivity(ctx context.Context, n kv.NodeInfo) (*consolepb.ActivityResponse, error) {
	if same(n, c.node.Info()) {
		return c.service.Activity(ctx, nil)
	}
	conn, err := c.peers.conn(n.Address)
	if err != nil {
		return nil, err
	}
	return consolepb.NewConsoleClient(conn).Activity(ctx, &consolepb.ActivityRequest{})
}

// queryStatusOnly queries a node that lacks the Console service, such as an embedded one.
func (c *Console) queryStatusOnly(ctx context.Context, n kv.NodeInfo) (*consolepb.ActivityResponse, error) {
	a, err := c.queryAdmin(ctx, n, &kv.AdminRequest{NodeStatus: &kv.NodeQuery{}})
	if err != nil {
		return nil, err
	}
	return &consolepb.ActivityResponse{Status: wire.NodeStatusMessage(a.Node), Replicas: int64(len(a.Node.Replicas))},
		nil
}

func (c *Console) queryAdmin(ctx context.Context, n kv.NodeInfo, q *kv.AdminRequest) (*kv.AdminResponse, error) {
	conn, err := c.peers.conn(n.Address)
	if err != nil {
		return nil, err
	}
	return wire.CallAdmin(ctx, kvpb.NewAdminClient(conn), q)
}

// queryCore returns the topology and the events, plus the status if the core's leader responded. It
// returns nil if no node provides them. A slow leader is still awaited after the replicas were
// queried, because only it has the status.
func (c *Console) queryCore(ctx context.Context, known []kv.NodeInfo) *kv.AdminResponse {
	fromLeader := make(chan *kv.AdminResponse, 1)
	go func() { fromLeader <- c.queryLeader(ctx, known) }()
	select {
	case a := <-fromLeader:
		if a != nil {
			return a
		}
		return c.queryReplicas(ctx, known)
	case <-time.After(leaderTimeout):
		fromReplica := c.queryReplicas(ctx, known)
		return cmp.Or(<-fromLeader, fromReplica)
	}
}

func (c *Console) queryLeader(ctx context.Context, known []kv.NodeInfo) *kv.AdminResponse {
	requests := []*kv.AdminRequest{
		{Status: &kv.StatusQuery{}},
		{Topology: &kv.TopologyQuery{Detail: true}},
		{Events: &kv.EventsQuery{Limit: listedMax}},
	}
	answers := each(requests, func(q *kv.AdminRequest) kv.AdminResponse {
		a, err := c.node.Inspect(ctx, q)
		if kv.KindOf(err) == kv.NotLeader {
			if i := slices.IndexFunc(known,
				func(n kv.NodeInfo) bool { return n.ID == kv.AsError(err).Leader }); i >= 0 {
				a, err = c.queryAdmin(ctx, known[i], q)
			}
		}
		if err != nil {
			return kv.AdminResponse{}
		}
		return *a
	})
	a := &kv.AdminResponse{Status: answers[0].Status, Topology: answers[1].Topology, Events: answers[2].Events}
	if a.Status == nil || a.Topology == nil { // the page is useful without the events
		return nil
	}
	return a
}

// queryReplicas returns the topology and the events from a replica of the core, with the sizes that
// this node last knew. This node's own topology is only a fallback, because outside the core it can
// be seconds older.
func (c *Console) queryReplicas(ctx context.Context, known []kv.NodeInfo) *kv.AdminResponse {
	var own *kv.AdminResponse
	var err error
	var group sync.WaitGroup
	group.Go(func() { own, err = c.node.Inspect(ctx, &kv.AdminRequest{Topology: &kv.TopologyQuery{Local: true}}) })
	a := c.queryCoreState(ctx, known)
	group.Wait()
	if err != nil || !own.Topology.Stale {
		return a
	}
	if a == nil {
		return own
	}
	sizes := map[kv.PartitionID]kv.PartitionInfo{}
	for _, p := range own.Topology.Partitions {
		sizes[p.Descriptor.Partition] = p
	}
	for i := range a.Topology.Partitions {
		p := &a.Topology.Partitions[i]
		p.Keys = sizes[p.Descriptor.Partition].Keys
		p.Bytes = sizes[p.Descriptor.Partition].Bytes
	}
	a.Topology.Stale = true
	a.Topology.Age = own.Topology.Age
	return a
}

// queryCoreState reads this node's replica of the core, or other nodes' replicas if that fails.
func (c *Console) queryCoreState(ctx context.Context, known []kv.NodeInfo) *kv.AdminResponse {
	if a, err := c.node.CoreState(ctx, listedMax); err == nil {
		return a
	}
	voters := slices.DeleteFunc(slices.Clone(known), func(n kv.NodeInfo) bool { return !n.Core })
	return cmp.Or(each(voters, func(n kv.NodeInfo) *kv.AdminResponse {
		conn, err := c.peers.conn(n.Address)
		if err != nil {
			return nil
		}
		m, err := consolepb.NewConsoleClient(conn).CoreState(ctx, &consolepb.CoreStateRequest{})
		if err != nil {
			return nil
		}
		return &kv.AdminResponse{Topology: wire.TopologyOf(m.GetTopology()), Events: wire.EventsOf(m.GetEvents())}
	})...)
}
