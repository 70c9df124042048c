package console

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	"github.com/kvd-db/kvd/internal/access"
	"github.com/kvd-db/kvd/internal/host/heat"
	"github.com/kvd-db/kvd/kv"
)

var (
	shop   = kv.Keyspace{ID: 1, Name: "shop", Scheme: kv.SchemeRange}
	people = kv.Keyspace{ID: 2, Name: "people", Scheme: kv.SchemeHash, Partitions: 8}
)

// fakeNode is node 1. It leads the core and all partitions, finds nothing wrong, and reaches no other node.
type fakeNode struct {
	others     []kv.NodeInfo
	partitions int
	stuck      bool // its event loop
	requests   atomic.Int64
}

func (*fakeNode) Info() kv.NodeInfo              { return kv.NodeInfo{ID: 1} }
func (n *fakeNode) KnownNodes() []kv.NodeInfo    { return append([]kv.NodeInfo{n.Info()}, n.others...) }
func (*fakeNode) SlowRequests() []kv.SlowRequest { return nil }
func (*fakeNode) Guard() *access.Guard           { return access.NewGuard(true) }
func (*fakeNode) Farthest() time.Duration        { return 0 }

func (*fakeNode) Quotas() []kv.Quota {
	return []kv.Quota{{Keyspace: shop.ID, BytesMax: 100, Bytes: 70}}
}

func (*fakeNode) Policy() *kv.Policy {
	reader := kv.User{Name: "app", Grants: []kv.Grant{{Verb: kv.VerbRead, Keyspace: shop.ID}}, Tokens: []kv.TokenHash{kv.HashToken("secret")}}
	return &kv.Policy{Users: []kv.User{reader}, Keyspaces: []kv.Keyspace{shop}}
}

func (*fakeNode) ClusterID() uint64 { return 1 }

func (*fakeNode) DialNode(string) (*grpc.ClientConn, error) {
	return nil, kv.Errorf(kv.Unavailable, "no network")
}

func (*fakeNode) CoreState(context.Context, int) (*kv.AdminResponse, error) {
	return nil, kv.Errorf(kv.NotFound, "no replica")
}

func (n *fakeNode) Samples(heat.Resolution, int) ([]heat.Sample, int64) {
	n.requests.Add(1)
	return nil, 0
}

func (n *fakeNode) Inspect(ctx context.Context, q *kv.AdminRequest) (*kv.AdminResponse, error) {
	n.requests.Add(1)
	if n.stuck {
		<-ctx.Done()
		return nil, kv.Errorf(kv.Timeout, "stuck")
	}
	if q := q.Transactions; q != nil {
		one := kv.TransactionStatus{Since: time.Duration(q.Partition) * time.Second, Locks: make([]kv.LockStatus, 20)}
		return &kv.AdminResponse{Transactions: &kv.TransactionsAnswer{Partition: q.Partition, Transactions: []kv.TransactionStatus{one}}}, nil
	}
	a := &kv.AdminResponse{Status: &kv.Status{CoreLeader: 1}, Topology: &kv.Topology{Keyspaces: []kv.Keyspace{shop}}, Node: &kv.NodeStatus{Info: n.Info()}}
	for i := range n.partitions {
		d := &kv.Descriptor{Partition: kv.PartitionID(i + 2), Keyspace: shop.ID, Replicas: []kv.Replica{{Node: 1, Role: kv.RoleVoter}}}
		d.Span.Start = shop.FullKey(fmt.Appendf(nil, "k%04d", i))
		a.Topology.Partitions = append(a.Topology.Partitions, kv.PartitionInfo{Descriptor: d, Leader: 1, Detail: &kv.PartitionDetail{Requests: i}})
		a.Node.Replicas = append(a.Node.Replicas, kv.ReplicaStatus{Partition: d.Partition, Role: roleLeader})
	}
	return a, nil
}

func consoleOf(n Node) *Console {
	return New(n, Options{Names: []string{"DB1.example:7411", ":7412"}, DataAccess: DataAll})
}

func request(c *Console, method, url string) *httptest.ResponseRecorder {
	w := httptest.NewRecorder()
	c.ServeHTTP(w, httptest.NewRequest(method, url, nil))
	return w
}

func overviewOf(t *testing.T, c *Console, query string) (o overview) {
	t.Helper()
	w := request(c, http.MethodGet, "http://localhost/console/overview.json?"+query)
	if err := json.Unmarshal(w.Body.Bytes(), &o); err != nil {
		t.Fatalf("%v: %s", err, w.Body)
	}
	return o
}

func TestRoutesAndNames(t *testing.T) {
	c := consoleOf(&fakeNode{})
	for line, want := range map[string]int{
		"GET http://127.0.0.1:7412/":                         200,
		"GET http://[::1]/console/main.js":                   200,
		"GET http://db1.example.:80/console/heat.json":       200,
		"GET http://other.example/":                          403,
		"GET http://localhost.example/console/overview.json": 403,
		"GET http://127.0.0.1.example/console/heat.json":     403,
		"POST http://localhost/":                             405,
		"GET http://localhost/nothing":                       404,
		"GET http://localhost/console/nothing.js":            404,
		"GET http://localhost/console/heat.json?span=1d":     400,
		"GET http://localhost/console/overview.json?order=x": 400,
	} {
		method, url, _ := strings.Cut(line, " ")
		if w := request(c, method, url); w.Code != want || w.Header().Get("Content-Security-Policy") == "" {
			t.Errorf("%s: %d, want %d: %v %s", line, w.Code, want, w.Header(), w.Body)
		}
	}
}

func TestUsersAndQuotas(t *testing.T) {
	got := request(consoleOf(&fakeNode{}), http.MethodGet, "http://localhost/console/overview.json").Body.String()
	for _, want := range []string{`"users":[{"name":"app","grants":[{"verb":"read","keyspace":"shop","prefix":""}],"tokens":1}]`, `"quota":100,"quotaUsed":70`} {
		if !strings.Contains(got, want) {
			t.Errorf("no %s in %s", want, got)
		}
	}
}

func TestHealthNeedsEveryAnswer(t *testing.T) {
	for want, n := range map[string]*fakeNode{
		"Healthy:":                                      {others: []kv.NodeInfo{{ID: 2, Replaced: true}}},
		"Degraded: node 2 does not respond.":            {others: []kv.NodeInfo{{ID: 2}}},
		"Unavailable: the core has no reachable leader": {stuck: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			begun := time.Now()
			if got := overviewOf(t, consoleOf(n), "").Health.Sentence; !strings.HasPrefix(got, want) || time.Since(begun) > time.Second {
				t.Errorf("%q after %v of virtual time, want %q", got, time.Since(begun), want)
			}
		})
	}
}

func TestViewersShareTheWork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := &fakeNode{partitions: 3}
		c := consoleOf(n)
		requests := func(viewers int) int64 {
			var group sync.WaitGroup
			for i := range viewers {
				group.Go(func() { request(c, http.MethodGet, fmt.Sprint("http://localhost/console/overview.json?filter=", i)) })
				group.Go(func() { request(c, http.MethodGet, fmt.Sprint("http://localhost/console/heat.json?keyspace=", i)) })
			}
			group.Wait()
			time.Sleep(time.Hour)
			return n.requests.Swap(0)
		}
		if one, many, none := requests(1), requests(50), requests(0); one == 0 || many != one || none != 0 {
			t.Errorf("%d questions for one viewer, %d for many, %d for none", one, many, none)
		}
	})
}

func TestThousandsOfPartitions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := consoleOf(&fakeNode{partitions: 5000})
		for query, want := range map[string]struct {
			matching int
			first    kv.PartitionID
		}{"": {5000, 5001}, "order=keys": {5000, 2}, "filter=shop+k001+leader:1": {10, 21}, "filter=id:77": {1, 77}, "filter=node:2": {}} {
			l := overviewOf(t, c, query).Partitions
			if l.Total != 5000 || l.Matching != want.matching || len(l.Rows) != min(l.Matching, listedMax) || len(l.Rows) > 0 && l.Rows[0].ID != want.first {
				t.Errorf("%q: %d rows of %d, want %+v", query, len(l.Rows), l.Matching, want)
			}
		}
		l := overviewOf(t, c, "").Transactions
		if oldest := l.Rows[0]; len(l.Rows) != listedMax || l.More != 5000-listedMax || oldest.Partition != 5001 || oldest.MoreLocks != 20-locksMax {
			t.Errorf("%d transactions and %d more, first %+v", len(l.Rows), l.More, oldest)
		}
	})
}

// leaderlessNode answers only requests that need no leader of the core.
type leaderlessNode struct{ *fakeNode }

func (n leaderlessNode) Inspect(ctx context.Context, q *kv.AdminRequest) (*kv.AdminResponse, error) {
	if q.NodeStatus == nil && (q.Topology == nil || !q.Topology.Local) {
		return nil, kv.Errorf(kv.Unavailable, "no leader")
	}
	a, err := n.fakeNode.Inspect(ctx, q)
	a.Status, a.Topology.Stale, a.Topology.Age, a.Topology.Partitions[0].Keys = nil, true, time.Minute, 42
	return a, err
}

func TestStaleMap(t *testing.T) {
	o := overviewOf(t, consoleOf(leaderlessNode{&fakeNode{partitions: 1}}), "")
	if o.Health.Level != levelBad || o.StaleAge != 60_000 || !strings.Contains(o.Health.Details[0], "stale: last confirmed 1m0s ago") || o.Keyspaces[0].Keys != 42 {
		t.Errorf("%+v", o)
	}
}

func TestIdleInternalPartitionsComeLast(t *testing.T) {
	all := []partitionRow{{ID: 2, Leader: 1, Requests: 3, internal: true}, {ID: 3, Leader: 1}, {ID: 4, Leader: 1, Requests: 500, internal: true}}
	if rows := choosePartitions(all, "", partitionOrders["busiest"]).Rows; rows[0].ID != 4 || rows[1].ID != 3 {
		t.Errorf("the list begins with partitions %d and %d", rows[0].ID, rows[1].ID)
	}
}
