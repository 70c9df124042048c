package kvtest_test

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"testing"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/client/kvtest"
)

func recreate(t testing.TB, c *client.Client) {
	t.Helper()
	succeed(t, c.Admin().DropKeyspace(t.Context(), c.Keyspace()))
	succeed(t, c.Admin().CreateKeyspace(t.Context(), c.Keyspace(), client.ByRange()))
}

// loseResponse makes a put whose caller gives up when its response is lost. It tries again if a commit of the
// node's sweeper has taken the fault.
func loseResponse(t testing.TB, nodes *kvtest.Cluster, keyspace string) *client.AmbiguousError {
	t.Helper()
	brief, cancel := context.WithCancel(t.Context())
	defer cancel()
	impatient := nodes.Client(client.WithHooks(client.Hooks{TxRetry: func(_ context.Context, _ client.TxID, _ int, why error, _ time.Duration) {
		if errors.Is(why, client.ErrAmbiguous) {
			cancel()
		}
	}}))
	var err error
	for try := 0; try < 10 && err == nil; try++ {
		nodes.FailNextCommit(kvtest.AfterCommitPoint)
		_, err = impatient.In(keyspace).Put(brief, []byte("k"), nil)
	}
	lost, ok := errors.AsType[*client.AmbiguousError](err)
	if !ok {
		t.Fatalf("the response was not lost: %v", err)
	}
	return lost
}

func TestOutcomeStaysWithItsKeyspace(t *testing.T) { outcomeStaysWithItsKeyspace(t) }

func outcomeStaysWithItsKeyspace(t testing.TB) {
	nodes, ctx := kvtest.NewServer(t), t.Context()
	c, other := nodes.Client().In("jobs"), nodes.Client().In("jobs")
	succeed(t, c.Admin().CreateKeyspace(ctx, "jobs", client.ByRange()))
	for range 2 { // in the second round, the other client has cached the first keyspace
		putKeys(t, c, "k")
		lost := loseResponse(t, nodes, "jobs")
		askAsKey := func(want int) {
			a, err := http.Post("http://"+nodes.Target()+"/v1/_outcome?idempotency_key="+lost.Token, "", nil)
			succeed(t, err)
			var outcome struct{ Committed bool }
			succeed(t, errors.Join(json.NewDecoder(a.Body).Decode(&outcome), a.Body.Close()))
			if a.StatusCode != want || outcome.Committed != (want == http.StatusOK) {
				t.Errorf("with the token as an idempotency key: %s, %+v", a.Status, outcome)
			}
		}
		askAsKey(http.StatusOK)
		succeed(t, errorOf(c.Admin().Split(ctx, []byte("b"))))
		if o, err := other.OutcomeOf(ctx, lost.Token); o != client.Committed {
			t.Errorf("after a split: %v, %v", o, err)
		}
		succeed(t, errorOf(c.Admin().Merge(ctx, []byte("b"))))
		if o, err := nodes.Client().OutcomeOf(ctx, lost.Token); o != client.Committed {
			t.Errorf("after a merge: %v, %v", o, err)
		}
		recreate(t, c)
		wantError(t, "the outcome after a drop", errorOf(c.OutcomeOf(ctx, lost.Token)), client.ErrNoKeyspace)
		askAsKey(http.StatusNotFound)
		succeed(t, errorOf(c.Admin().Split(ctx, []byte("b"))))
		succeed(t, errorOf(c.Admin().Merge(ctx, []byte("b"))))
		wantError(t, "the outcome after a drop and a merge", errorOf(c.OutcomeOf(ctx, lost.Token)), client.ErrNoKeyspace)
	}
}

func TestHandlesStayWithTheirKeyspace(t *testing.T) {
	nodes, ctx, key := kvtest.NewCluster(t, 3), t.Context(), []byte("k")
	c := nodes.Client().In("jobs")
	succeed(t, c.Admin().CreateKeyspace(ctx, "jobs", client.ByRange()))
	var stale [8]*client.Client
	for i := range stale {
		stale[i] = nodes.Client().In("jobs")
		putKeys(t, stale[i], "k")
	}
	old, err := c.KeyspaceID(ctx)
	succeed(t, err)
	elsewhere, err := c.In("default").Snapshot(ctx)
	succeed(t, err)
	defer elsewhere.Close()
	fixed, err := c.Snapshot(ctx, client.WithSnapshotBound(client.At(elsewhere.Timestamp())))
	succeed(t, err)
	defer fixed.Close()
	tx, err := c.Begin(ctx)
	succeed(t, err)
	tx.Put(key, nil)

	recreate(t, c)
	putKeys(t, stale[0], "x", "y")
	for what, err := range map[string]error{
		"a snapshot from another keyspace": errorOf(elsewhere.In("jobs").Get(ctx, key)),
		"a snapshot at a timestamp":        errorOf(fixed.Get(ctx, key)),
		"a commit":                         errorOf(tx.Commit(ctx)),
		"a pinned read":                    errorOf(c.Pinned(old).Get(ctx, key)),
		"a pinned write":                   errorOf(c.Pinned(old).Put(ctx, key, nil, client.WithTTL(time.Hour))),
		"a pinned watch":                   errorOf(drain(c.Pinned(old).Watch(ctx, client.All()))),
	} {
		wantError(t, what, err, client.ErrNoKeyspace)
	}

	id, err := c.KeyspaceID(ctx)
	succeed(t, err)
	succeed(t, errorOf(stale[1].Pinned(id).Get(ctx, []byte("x"))))
	rows, err := drain(stale[2].Scan(ctx, client.All()))
	if n, bad := stale[3].Count(ctx, client.All()); rows != 2 || n != 2 {
		t.Errorf("with a stale map: %d rows (%v) and the count %d (%v)", rows, err, n, bad)
	}
	succeed(t, errorOf(drain(stale[5].List(ctx, nil, []byte("/")))))
	succeed(t, errorOf(drain(stale[6].History(ctx, []byte("x")))))
	_, _, err = stale[7].ExpiresAt(ctx, []byte("x"))
	succeed(t, err)
	events, _ := client.WatchChan(ctx, stale[4], client.All(), client.WithInitialScan())
	if e := <-events; string(e.Pair.Key) != "x" {
		t.Errorf("with a stale map, a watch starts with %+v", e)
	}
}

// An attempt without writes is not validated, so it must not combine an old state of one keyspace with
// the successor of another, which is empty at that timestamp.
func TestUpdateReadsNoSuccessorAtOldTimestamp(t *testing.T) {
	nodes, ctx := kvtest.NewServer(t), t.Context()
	jobs := nodes.Client().In("jobs")
	succeed(t, jobs.Admin().CreateKeyspace(ctx, "jobs", client.ByRange()))
	putKeys(t, jobs, "k")
	for _, c := range []*client.Client{jobs.In("default"), nodes.Client()} { // only the first has cached the keyspace
		_, err := c.Update(ctx, func(ctx context.Context, tx *client.Tx) error {
			succeed(t, errorOf(drain(tx.Scan(ctx, client.All()))))
			if tx.Attempt() == 1 {
				putKeys(t, c, "rebuilding")
				recreate(t, jobs)
				putKeys(t, jobs, "k")
			}
			return errorOf(tx.In("jobs").Get(ctx, []byte("k")))
		})
		succeed(t, err)
	}
}

func TestNoReadPrecedesItsKeyspace(t *testing.T) { noReadPrecedesItsKeyspace(t) }

func noReadPrecedesItsKeyspace(t testing.TB) {
	nodes, ctx, key := kvtest.NewServer(t), t.Context(), []byte("k")
	jobs, fixed, lazy := nodes.Client().In("jobs"), nodes.Client(), nodes.Client(client.WithLazySnapshots())
	succeed(t, jobs.Admin().CreateKeyspace(ctx, "jobs", client.ByRange()))
	old, err := jobs.Put(ctx, key, nil)
	succeed(t, err)
	putKeys(t, fixed, "k")
	for _, c := range []*client.Client{fixed, lazy} {
		wantError(t, "a view without a timestamp", c.View(ctx, func(ctx context.Context, s *client.Snapshot) error {
			succeed(t, errorOf(s.Get(ctx, key)))
			putKeys(t, jobs.In("default"), "k")
			recreate(t, jobs)
			return errorOf(s.In("jobs").Get(ctx, key))
		}), client.ErrNoKeyspace)
	}
	then := client.WithBound(client.At(old.Timestamp))
	for what, err := range map[string]error{
		"Get":     errorOf(jobs.Get(ctx, key, then)),
		"GetMany": errorOf(jobs.GetMany(ctx, [][]byte{key, []byte("x")}, then)),
		"Scan":    errorOf(drain(jobs.Scan(ctx, client.All(), then))),
		"Count":   errorOf(jobs.Count(ctx, client.All(), then)),
		"List":    errorOf(drain(jobs.List(ctx, nil, []byte("/"), then))),
		"History": errorOf(drain(jobs.History(ctx, key, then))),
	} {
		wantError(t, what, err, client.ErrNoKeyspace)
	}
	succeed(t, errorOf(drain(jobs.List(ctx, nil, []byte("/"), client.WithBound(client.AtMostStale(time.Hour))))))
}
