package console

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/consolepb"
	"github.com/kvd-db/kvd/proto/kvpb"
	"github.com/kvd-db/kvd/proto/wire"
)

const (
	// askTimeout is how long all questions of a survey may take together.
	surveyTimeout = time.Second
	// leaderPatience is how long the core's leader has before its replicas are asked too.
	leaderTimeout = surveyTimeout * 6 / 10
)

// survey is what the cluster has said at one time.
type survey struct {
	at       time.Time
	self     kv.NodeInfo
	members  []member     // by id
	status   *kv.Status   // nil: no leader of the core has answered
	topology *kv.Topology // nil: nobody has told it. Without a status it has no leaders, and its sizes are stale or missing
	events   []kv.Event
}

// member is a node, and its answer.
type member struct {
	kv.NodeInfo
	activity *consolepb.ActivityResponse // nil: it did not answer
	failure  string                      // why not
	older    bool                        // its release has no console: activity has only a status
}

// askContext is that of one round of questions. It belongs to no viewer, since all share the answers. The mark lets the calls
// in when clients have all connections of a node.
func surveyContext() (context.Context, context.CancelFunc) {
	return context.WithTimeout(wire.PassOn(context.Background()), surveyTimeout)
}

// survey asks the core and all nodes at once.
func (c *Console) survey() *survey {
	ctx, cancel := surveyContext()
	defer cancel()
	s := &survey{at: time.Now(), self: c.node.Info()}
	known := c.nodes()
	var group sync.WaitGroup
	group.Go(func() { s.members = each(known, func(n kv.NodeInfo) member { return c.queryMember(ctx, n) }) })
	var joined []member // of whom this node has not heard yet
	if a := c.queryCore(ctx, known); a != nil {
		s.status, s.topology = a.Status, a.Topology
		if a.Events != nil {
			s.events = a.Events.Events
		}
		unknown := slices.DeleteFunc(slices.Clone(a.Topology.Nodes), func(n kv.NodeInfo) bool {
			return a.Status == nil || n.Replaced || slices.ContainsFunc(known, func(k kv.NodeInfo) bool { return same(k, n) })
		})
		joined = each(unknown, func(n kv.NodeInfo) member { return c.queryMember(ctx, n) })
	}
	group.Wait()
	s.members = append(s.members, joined...)
	slices.SortFunc(s.members, func(a, b member) int { return cmp.Or(cmp.Compare(a.ID, b.ID), cmp.Compare(a.Address, b.Address)) })
	return s
}

// nodes are those that should answer, this one among them.
func (c *Console) nodes() []kv.NodeInfo {
	self := c.node.Info()
	return append(slices.DeleteFunc(c.node.KnownNodes(), func(n kv.NodeInfo) bool { return n.Replaced || same(n, self) }), self)
}

// same reports whether two entries mean one node. Before a cluster is formed its nodes have no ids.
func same(a, b kv.NodeInfo) bool {
	if a.ID == 0 || b.ID == 0 {
		return a.Address == b.Address
	}
	return a.ID == b.ID
}

// each asks all at once, and returns the answers in the same order.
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
	if m.older = status.Code(err) == codes.Unimplemented; m.older {
		a, err = c.queryOlderNode(ctx, n)
	}
	switch id := kv.NodeID(a.GetStatus().GetInfo().GetId()); {
	case status.Code(err) == codes.DeadlineExceeded:
		m.failure = "no answer within a second"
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

// askOlder asks a node without the service Console what every release can tell.
func (c *Console) queryOlderNode(ctx context.Context, n kv.NodeInfo) (*consolepb.ActivityResponse, error) {
	a, err := c.queryAdmin(ctx, n, &kv.AdminRequest{NodeStatus: &kv.NodeQuery{}})
	if err != nil {
		return nil, err
	}
	return &consolepb.ActivityResponse{Status: wire.NodeStatusMessage(a.Node), Replicas: int64(len(a.Node.Replicas))}, nil
}

func (c *Console) queryAdmin(ctx context.Context, n kv.NodeInfo, q *kv.AdminRequest) (*kv.AdminResponse, error) {
	conn, err := c.peers.conn(n.Address)
	if err != nil {
		return nil, err
	}
	return wire.CallAdmin(ctx, kvpb.NewAdminClient(conn), q)
}

// askCore returns the map and the events, with a status if they come from the core's leader; nil if nobody tells them.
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
	requests := []*kv.AdminRequest{{Status: &kv.StatusQuery{}}, {Topology: &kv.TopologyQuery{Detail: true}}, {Events: &kv.EventsQuery{Limit: listedMax}}}
	answers := each(requests, func(q *kv.AdminRequest) kv.AdminResponse {
		a, err := c.node.Inspect(ctx, q)
		if kv.KindOf(err) == kv.NotLeader {
			if i := slices.IndexFunc(known, func(n kv.NodeInfo) bool { return n.ID == kv.AsError(err).Leader }); i >= 0 {
				a, err = c.queryAdmin(ctx, known[i], q)
			}
		}
		if err != nil {
			return kv.AdminResponse{}
		}
		return *a
	})
	a := &kv.AdminResponse{Status: answers[0].Status, Topology: answers[1].Topology, Events: answers[2].Events}
	if a.Status == nil || a.Topology == nil { // events may be missing: the first release has none
		return nil
	}
	return a
}

// askReplicas returns the map and the events from a replica of the core, with the sizes that this
// node last knew. The node's own map is only the fallback: outside the core it can be seconds older.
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
		p.Keys, p.Bytes = sizes[p.Descriptor.Partition].Keys, sizes[p.Descriptor.Partition].Bytes
	}
	a.Topology.Stale, a.Topology.Age = true, own.Topology.Age
	return a
}

// askCoreState asks this node's replica of the core, and without one those of other nodes.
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
