package kvtest_test

import (
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/client/kvtest"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/apipb"
)

// TestTokensOfAnotherCluster uses two clusters whose keyspaces and partitions have the same IDs.
func TestTokensOfAnotherCluster(t *testing.T) {
	nodes, other := kvtest.NewServer(t), kvtest.NewServer(t).Client()
	own := nodes.Client()
	putKeys(t, own, "k")
	putKeys(t, other, "k")
	lost := loseResponse(t, nodes, "default")
	if got, err := other.OutcomeOf(t.Context(), lost.Token); got != client.Unknown || kv.KindOf(err) != kv.Invalid {
		t.Errorf("the outcome in another cluster is %v, %v", got, err)
	}
	if got, err := own.OutcomeOf(t.Context(), lost.Token); got != client.Committed || err != nil {
		t.Errorf("the outcome in its own cluster is %v, %v", got, err)
	}

	start := func(c *client.Client, token string) (string, error) {
		return firstToken(t, c, client.All(), client.ResumeFrom(client.ResumeToken(token)))
	}
	token, err := firstToken(t, own, client.All())
	succeed(t, err)
	_, err = start(own, token+"\n")
	succeed(t, err)
	if _, err := start(other, token); kv.KindOf(err) != kv.Invalid {
		t.Errorf("a resume token of another cluster: %v", err)
	}
	if _, err := start(own, token+"\n"+token); kv.KindOf(err) != kv.Invalid {
		t.Errorf("two resume tokens: %v", err)
	}
}

// TestCommitTokenAtAnotherClustersAPI covers the call that HTTP and the Python client use too.
func TestCommitTokenAtAnotherClustersAPI(t *testing.T) {
	own, other := kvtest.NewServer(t), kvtest.NewServer(t)
	putKeys(t, own.Client(), "k")
	putKeys(t, other.Client(), "k")
	token := loseResponse(t, own, "default").Token
	ask := func(nodes *kvtest.Cluster, q *apipb.OutcomeRequest) (*apipb.OutcomeResponse, error) {
		conn, err := grpc.NewClient(nodes.Target(), grpc.WithTransportCredentials(insecure.NewCredentials()))
		succeed(t, err)
		defer conn.Close()
		return apipb.NewKeysClient(conn).Outcome(t.Context(), q)
	}
	for name, q := range map[string]*apipb.OutcomeRequest{
		"commit_token":    {Of: &apipb.OutcomeRequest_CommitToken{CommitToken: token}},
		"idempotency_key": {Of: &apipb.OutcomeRequest_IdempotencyKey{IdempotencyKey: token}},
	} {
		if a, err := ask(other, q); status.Code(err) != codes.InvalidArgument {
			t.Errorf("as %s in another cluster: committed=%v, %v", name, a.GetCommitted(), err)
		}
		if a, err := ask(own, q); !a.GetCommitted() {
			t.Errorf("as %s in its own cluster: not committed, %v", name, err)
		}
	}
	unused := &apipb.OutcomeRequest{Of: &apipb.OutcomeRequest_IdempotencyKey{IdempotencyKey: "unused"}}
	if a, err := ask(other, unused); a.GetCommitted() || err != nil {
		t.Errorf("an unused idempotency key: committed=%v, %v", a.GetCommitted(), err)
	}
}

func firstToken(t *testing.T, c *client.Client, r client.Range, opts ...client.WatchOption) (string, error) {
	for e, err := range c.Watch(t.Context(), r, opts...) {
		return string(e.Resume), err
	}
	return "", nil
}

func TestResumeTokenFitsOnlyItsRange(t *testing.T) {
	c, own := kvtest.NewServer(t).Client(), client.Prefix([]byte("a/"))
	resume := func(r client.Range, token string) error {
		return errorOf(firstToken(t, c, r, client.ResumeFrom(client.ResumeToken(token))))
	}
	token, err := firstToken(t, c, own)
	succeed(t, err, resume(client.Range{Start: []byte("a/"), End: []byte("a0")}, token))
	released := token[:strings.LastIndex(token, ".")] // as release 0.6.0 wrote it
	for _, other := range []client.Range{client.All(), client.Prefix([]byte("a")), client.Prefix([]byte("a/b")), {Start: own.Start}} {
		wantError(t, "another range", resume(other, token), client.ErrInvalid)
		succeed(t, resume(other, released))
	}
	token, err = firstToken(t, c, client.All())
	succeed(t, err, resume(client.Range{}, token), resume(client.Prefix(nil), token))
}
