package console

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/kvd-db/kvd/internal/host/heat"
	"github.com/kvd-db/kvd/internal/wire"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/consolepb"
)

const (
	listedMax = 100 // maximum rows of partitions, slow requests, transactions or events
	locksMax  = 5   // maximum locks listed per transaction
	// activityTimeout leaves time to send a partial response before the caller times out.
	activityTimeout = surveyTimeout * 7 / 10
	// activityFresh is how long a response is reused for the consoles of other nodes.
	activityFresh = time.Second
	// partitionQueriesMax is the number of partitions queried concurrently for their transactions.
	// One event-loop iteration serves all of them.
	partitionQueriesMax = 32
	roleLeader          = "leader" // value of kv.ReplicaStatus.Role
)

// service reports this node's local state to the consoles of all nodes.
type service struct {
	consolepb.UnimplementedConsoleServer
	consolepb.UnimplementedChartsServer
	node     Node
	options  Options
	started  time.Time
	activity cache[*consolepb.ActivityResponse]
}

// Activity returns this node's status, request rates, slow requests, hot keys, watchers and
// transactions. The response is cached for activityFresh.
func (s *service) Activity(context.Context, *consolepb.ActivityRequest) (*consolepb.ActivityResponse, error) {
	return s.activity.get(activityFresh,
		func(*consolepb.ActivityResponse) *consolepb.ActivityResponse { return s.inspect() }), nil
}

func (s *service) inspect() *consolepb.ActivityResponse {
	ctx, cancel := context.WithTimeout(context.Background(), activityTimeout)
	defer cancel()
	m := &consolepb.ActivityResponse{Version: s.options.Version, UptimeNanos: int64(time.Since(s.started))}
	if s.options.Trend != nil {
		m.ReadsPerSecond, m.WritesPerSecond = s.options.Trend.Rates()
		m.RatesCountSuccesses = true
	}
	status := &kv.NodeStatus{Info: s.node.Info()}
	if a, err := s.node.Inspect(ctx, &kv.AdminRequest{NodeStatus: &kv.NodeQuery{}}); err != nil {
		m.Trouble = kv.AsError(err).Message
	} else {
		status = a.Node
	}
	m.Replicas = int64(len(status.Replicas))
	status.Replicas = slices.DeleteFunc(status.Replicas, func(r kv.ReplicaStatus) bool { return r.Role != roleLeader })
	slow := s.node.SlowRequests()
	status.Slow = slow[max(len(slow)-listedMax, 0):]
	if a, err := s.node.Inspect(ctx, &kv.AdminRequest{NodeStatus: &kv.NodeQuery{Hot: true}}); err == nil {
		status.Hot, _ = head(kv.HottestKeys(a.Node), listedMax)
	}
	if meter := s.options.Meter; meter != nil {
		status.Clients, _ = head(kv.BusiestClients(&kv.NodeStatus{Clients: meter.Clients()}), listedMax)
	}
	m.Status = wire.NodeStatusMessage(status)
	s.addWatchers(m)
	addTransactions(m, s.queryTransactions(ctx, status.Replicas))
	return m
}

// queryTransactions returns one response for each partition in leaders except the core. An entry is
// nil if the partition did not respond.
func (s *service) queryTransactions(ctx context.Context, leaders []kv.ReplicaStatus) []*kv.TransactionsAnswer {
	leaders = slices.DeleteFunc(slices.Clone(leaders), func(r kv.ReplicaStatus) bool {
		return r.Partition == kv.SystemPartition
	})
	answers := make([]*kv.TransactionsAnswer, len(leaders))
	var group sync.WaitGroup
	for first := range min(partitionQueriesMax, len(leaders)) {
		group.Go(func() {
			for i := first; i < len(leaders) && ctx.Err() == nil; i += partitionQueriesMax {
				if a, err := s.node.Inspect(ctx,
					&kv.AdminRequest{
						Transactions: &kv.TransactionsQuery{Partition: leaders[i].Partition},
					}); err == nil {
					answers[i] = a.Transactions
				}
			}
		})
	}
	group.Wait()
	return answers
}

// addTransactions adds the oldest transactions to m, each with the locks that have the most
// waiters.
func addTransactions(m *consolepb.ActivityResponse, answers []*kv.TransactionsAnswer) {
	var singles []kv.TransactionsAnswer
	for _, a := range answers {
		if a == nil {
			m.UnlistedPartitions++
			continue
		}
		m.MoreTransactions += int64(a.More)
		for one := range slices.Chunk(a.Transactions, 1) {
			singles = append(singles, kv.TransactionsAnswer{Partition: a.Partition, Node: a.Node, Transactions: one})
		}
	}
	slices.SortStableFunc(singles, func(a, b kv.TransactionsAnswer) int {
		return cmp.Compare(b.Transactions[0].Since, a.Transactions[0].Since)
	})
	singles, more := head(singles, listedMax)
	m.MoreTransactions += int64(more)
	for _, a := range singles {
		t := &a.Transactions[0]
		slices.SortStableFunc(t.Locks, func(a, b kv.LockStatus) int { return cmp.Compare(b.Waiters, a.Waiters) })
		t.Locks, more = head(t.Locks, locksMax)
		t.MoreLocks += more
		m.Transactions = append(m.Transactions, wire.TransactionsMessage(&a))
	}
}

// head returns the first n elements of list and the number of remaining elements.
func head[T any](list []T, n int) (first []T, more int) {
	n = min(n, len(list))
	return list[:n], len(list) - n
}

// Samples returns the request keys that this node has sampled for the heat map.
func (s *service) Samples(_ context.Context, q *consolepb.SamplesRequest) (*consolepb.SamplesResponse, error) {
	if q.GetResolution() >= uint32(heat.Resolutions) {
		return nil, wire.Status(kv.Errorf(kv.Invalid, "resolution %d: must be less than %d",
			q.GetResolution(), heat.Resolutions))
	}
	samples, now := s.node.Samples(heat.Resolution(q.GetResolution()), int(min(q.GetKeysMax(), heat.KeysMax)))
	m := &consolepb.SamplesResponse{NowUnixNanos: now}
	for _, sample := range samples {
		keys := make([][]byte, len(sample.Keys))
		for i, key := range sample.Keys {
			keys[i] = []byte(key)
		}
		m.Samples = append(m.Samples,
			&consolepb.Sample{Number: sample.Number, Write: sample.Write, PerSecond: sample.PerSecond, Keys: keys})
	}
	return m, nil
}

// CoreState returns the topology and the recent events from this node's replica of the core.
func (s *service) CoreState(ctx context.Context, _ *consolepb.CoreStateRequest) (*consolepb.CoreStateResponse, error) {
	a, err := s.node.CoreState(ctx, listedMax)
	if err != nil {
		return nil, wire.Status(kv.AsError(err))
	}
	return &consolepb.CoreStateResponse{
		Topology: wire.TopologyMessage(a.Topology), Events: wire.EventsMessage(a.Events),
	}, nil
}
