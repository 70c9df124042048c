package cli

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/assembly"
	"github.com/kvd-db/kvd/internal/host"
	"github.com/kvd-db/kvd/internal/server"
	"github.com/kvd-db/kvd/kv"
)

// testNode is a cluster of one node in the test's process, whose requests a test can intercept.
type testNode struct {
	*host.Host
	parts *assembly.Node
	// onRequest sees each request first, and returns true if it has answered it.
	onRequest atomic.Pointer[func(*kv.Submission) bool]
	// onAdmin may change the response to an admin request.
	onAdmin   atomic.Pointer[func(*kv.AdminResponse)]
	keyspaces int // created for tests so far
	clients   []*client.Client
}

func openNode(dir string) (_ *testNode, err error) {
	n := new(testNode)
	n.parts, err = assembly.Open(assembly.Options{
		Host: host.Options{
			Data: dir, Listen: "127.0.0.1:0", Log: hclog.NewNullLogger(),
			Storage: host.Storage{
				CacheBytes: 8 << 20, MemTableBytes: 4 << 20, EntryCacheBytes: 4 << 20,
				LogSegmentBytes: 4 << 20, ReserveBytes: 1 << 20,
			},
		},
		Backend: func(h *host.Host) server.Backend {
			n.Host = h
			return n
		},
	})
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	if err := n.parts.Start(ctx, nil); err != nil {
		return nil, errors.Join(err, n.close())
	}
	if err := n.parts.AwaitCluster(ctx); err != nil {
		return nil, errors.Join(err, n.close())
	}
	return n, nil
}

func (n *testNode) close() error {
	for _, db := range n.clients {
		_ = db.Close() // a test may have closed it
	}
	return n.parts.Close()
}

func (n *testNode) Submit(batch []*kv.Submission) {
	if intercept := n.onRequest.Load(); intercept != nil {
		batch = slices.DeleteFunc(slices.Clone(batch), *intercept)
	}
	n.Host.Submit(batch)
}

func (n *testNode) Admin(ctx context.Context, q *kv.AdminRequest) (*kv.AdminResponse, error) {
	a, err := n.Host.Admin(ctx, q)
	if change := n.onAdmin.Load(); change != nil && err == nil {
		(*change)(a)
	}
	return a, err
}

// connect opens a client that is closed with the node.
func (n *testNode) connect(ctx context.Context, o connectOptions) (*client.Client, error) {
	db, err := connect(ctx, n.Address(), o)
	if err == nil {
		n.clients = append(n.clients, db)
	}
	return db, err
}

// startNode starts a node for one test.
func startNode(t *testing.T) *testNode {
	t.Helper()
	n, err := openNode(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := n.close(); err != nil {
			t.Error(err)
		}
	})
	return n
}

// shared is the node of the tests that need only a keyspace. They must not run in parallel.
var shared *testNode

// sharedNode starts the shared node when it is first needed.
var sharedNode = sync.OnceValues(func() (_ *testNode, err error) {
	sharedDir, err = os.MkdirTemp("", "kvcli-test")
	if err == nil {
		shared, err = openNode(sharedDir)
	}
	return shared, err
})

var sharedDir string

func TestMain(m *testing.M) {
	code := m.Run()
	if shared != nil {
		if err := shared.close(); err != nil {
			fmt.Fprintln(os.Stderr, err)
			code = 1
		}
	}
	_ = os.RemoveAll(sharedDir) // the system cleans up what remains
	os.Exit(code)
}

// open connects to the app's node. On the shared node, the first call creates the app's keyspace.
func (ta *testApp) open(ctx context.Context, o connectOptions) (*client.Client, error) {
	if ta.node != nil {
		db, err := ta.node.connect(ctx, o)
		if err != nil {
			return nil, err
		}
		return db.In(ta.keyspace), nil
	}
	n, err := sharedNode()
	if err != nil {
		return nil, err
	}
	n.keyspaces++
	ta.node = n
	ta.keyspace = fmt.Sprint("test", n.keyspaces)
	db, err := ta.open(ctx, o)
	if err != nil {
		return nil, err
	}
	return db, db.Admin().CreateKeyspace(ctx, ta.keyspace, client.ByRange())
}

// other returns another client of the app's keyspace.
func (ta *testApp) other(t *testing.T) *client.Client {
	t.Helper()
	db, err := ta.open(t.Context(), connectOptions{Log: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	return db
}

// awaitVerifiedTime waits until the node accepts reads by time, which a new cluster does not at once.
func (ta *testApp) awaitVerifiedTime(t *testing.T) {
	t.Helper()
	db := ta.other(t)
	for end := time.Now().Add(time.Minute); ; time.Sleep(10 * time.Millisecond) {
		now := time.Now()
		err := db.CheckTime(t.Context(), now.Add(-10*time.Millisecond), now)
		if err == nil {
			return
		}
		if now.After(end) {
			t.Fatal(err)
		}
	}
}

// keys returns the number of keys in the app's keyspace.
func (ta *testApp) keys(t *testing.T) int {
	t.Helper()
	if ta.node == nil {
		return 0
	}
	n, err := strconv.Atoi(strings.TrimSpace(ta.must(t, "count", "-o", "raw")))
	if err != nil {
		t.Fatal(err)
	}
	return n
}

// intercept sets the node's onRequest until the test ends, or removes it if f is nil.
func (ta *testApp) intercept(t *testing.T, f func(*kv.Submission) (answered bool)) {
	t.Helper()
	if ta.node == nil {
		ta.other(t)
	}
	t.Cleanup(func() { ta.node.onRequest.Store(nil) })
	if f == nil {
		ta.node.onRequest.Store(nil)
		return
	}
	ta.node.onRequest.Store(&f)
}

// refuse answers a request with an error.
func refuse(s *kv.Submission, e kv.Error) bool {
	s.Caller.Answer(nil, &e)
	return true
}

// beforeCommit calls do once, before the node receives the commit with that number, counted from now.
func (ta *testApp) beforeCommit(t *testing.T, number int64, do func()) {
	var commits atomic.Int64
	ta.intercept(t, func(s *kv.Submission) bool {
		if s.Request.Commit != nil && commits.Add(1) == number {
			do()
		}
		return false
	})
}

// lostResponse replaces the response to a request with an unknown outcome.
type lostResponse struct{ kv.Caller }

func (l lostResponse) Answer(*kv.Response, *kv.Error) {
	l.Caller.Answer(nil, kv.Errorf(kv.Ambiguous, "the response was lost"))
}

// loseCommit hides the outcome of a commit from its client. The commit is applied if apply is set.
func loseCommit(s *kv.Submission, apply bool) (answered bool) {
	if s.Request.Commit == nil && s.Request.Outcome == nil {
		return false
	}
	s.Caller = lostResponse{s.Caller}
	if s.Request.Commit != nil && apply {
		return false
	}
	s.Caller.Answer(nil, nil)
	return true
}

// failWith makes every command fail with err when it connects.
func (ta *testApp) failWith(err error) {
	ta.connect = func(context.Context, string, connectOptions) (*client.Client, error) { return nil, err }
}

var errLost = &client.AmbiguousError{ID: kv.TxID{1}, Token: "t-01", Cause: kv.Errorf(kv.Ambiguous, "the response was lost")}
