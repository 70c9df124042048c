package api

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvd-db/kvd/internal/transport/mux"
	"github.com/kvd-db/kvd/kv"
)

// modelIndex is the index that a new model reports as its leader's.
const modelIndex = 101

type indexesFunc = func(context.Context) (commit, applied kv.LogIndex, err *kv.Error)

func fixedIndexes(commit, applied kv.LogIndex, err *kv.Error) indexesFunc {
	return func(context.Context) (kv.LogIndex, kv.LogIndex, *kv.Error) { return commit, applied, err }
}

func TestLag(t *testing.T) {
	absent := fixedIndexes(0, 0, kv.Errorf(kv.WrongPartition, "no replica"))
	var applied atomic.Uint64
	advancing := func(context.Context) (kv.LogIndex, kv.LogIndex, *kv.Error) {
		return modelIndex, modelIndex - 3 + kv.LogIndex(applied.Add(1)), nil
	}
	never := make(chan struct{})
	for name, c := range map[string]struct {
		options Options
		want    string // part of the description or the error; empty if the node is healthy
	}{
		"caught up":                    {Options{Name: "m", Indexes: fixedIndexes(modelIndex, modelIndex, nil)}, ""},
		"catches up meanwhile":         {Options{Name: "m", Indexes: advancing}, ""},
		"committed, but not applied":   {Options{Name: "m", Indexes: fixedIndexes(modelIndex, 7, nil)}, "applied 7 of 101"},
		"before its first snapshot":    {Options{Name: "m", Indexes: fixedIndexes(0, 0, nil)}, "applied 0 of 101"},
		"holds no copy":                {Options{Name: "m", Indexes: absent}, ""},
		"restarted without a copy":     {Options{Name: "m", Indexes: absent, Rejoined: never}, "since its start"},
		"other replicas are behind":    {Options{Name: "m", Indexes: fixedIndexes(modelIndex, modelIndex, nil), Rejoined: never}, "since its start"},
		"silent replica":               {Options{Name: "m", Indexes: fixedIndexes(0, 0, kv.Errorf(kv.Timeout, "silent"))}, "silent"},
		"native node that is behind":   {Options{Indexes: fixedIndexes(7, 7, nil)}, "applied 7 of 101"},
		"native node receiving a move": {Options{Indexes: fixedIndexes(0, 0, nil)}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			o := c.options
			o.Store = storeFunc(func(ctx context.Context, q *kv.RevisionedRequest) (*kv.Response, *kv.Error) {
				if name != "catches up meanwhile" {
					defer cancel() // ends the wait for the replica
				}
				return newModel().Ask(ctx, q)
			})
			got, err := o.lag(ctx)
			if err != nil {
				got = err.Message
			}
			if (got == "") != (c.want == "") || !strings.Contains(got, c.want) {
				t.Errorf("got %q, want %q", got, c.want)
			}
		})
	}
}

// TestDeniedProbeShowsTheLag reads as a user without access to the key, for whom etcdctl takes a
// denial for health.
func TestDeniedProbeShowsTheLag(t *testing.T) {
	t.Parallel()
	g := serveGuardedWith(t, Options{Indexes: fixedIndexes(7, 7, nil)})
	c := pb.NewKVClient(g.app)
	if _, err := c.Range(g.ctx, &pb.RangeRequest{Key: []byte(healthKey)}); err == nil || !strings.Contains(err.Error(), "is catching up") {
		t.Errorf("the probe gets %v", err)
	}
	g.ok(c.Range(g.ctx, &pb.RangeRequest{Key: []byte("r/k")}))
}

func TestStatusHasTheIndexesOfTheReplica(t *testing.T) {
	absent := fixedIndexes(0, 0, kv.Errorf(kv.WrongPartition, "no replica"))
	status := func(o Options) string {
		w := serveWeb(t, o, mux.Options{})
		return w.ask("POST /v3/maintenance/status", "{}")
	}
	w := web{T: t}
	w.want(status(Options{Indexes: fixedIndexes(9, 7, nil)}), "200:", `"raftIndex":"9"`, `"raftAppliedIndex":"7"`)
	w.want(status(Options{Indexes: absent}), "200:", `"raftIndex":"101"`, `"raftAppliedIndex":"101"`)
	if got := status(Options{Indexes: absent, Joined: func() <-chan struct{} { return nil }}); !strings.HasPrefix(got, "200:") || strings.Contains(got, "Index") {
		t.Errorf("a new member without a replica has the status %s", got)
	}
}
