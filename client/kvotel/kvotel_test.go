package kvotel_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"go.opentelemetry.io/otel/trace"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/client/kvotel"
	"github.com/kvd-db/kvd/client/kvtest"
)

// The keys low and high are in two partitions.
var low, high, absent, secret = []byte("a-secret"), []byte("z-secret"), []byte("no-secret"), []byte("secret")

// scene is a client with hooks, and one without. The tests find the errors of its calls in their spans.
type scene struct {
	*recorder
	c, other *client.Client
	cluster  *kvtest.Cluster
}

func TestSpans(t *testing.T) {
	cluster := kvtest.NewCluster(t, 3)
	other := cluster.Client().In("shop")
	if err := other.Admin().CreateKeyspace(t.Context(), "shop", client.ByRange([]byte("m"))); err != nil {
		t.Fatal(err)
	}
	for name, test := range map[string]func(scene){
		"put": scene.put, "all calls": scene.allCalls, "update": scene.update, "begin": scene.begin,
		"errors": scene.errors, "keys": scene.keys, "not sampled": scene.notSampled,
	} {
		t.Run(name, func(t *testing.T) {
			r := record(t)
			test(scene{r, cluster.Client(client.WithHooks(r.hooks)).In("shop"), other, cluster})
		})
	}
}

func (s scene) put() {
	before := time.Now()
	done, _ := s.c.Put(s.ctx, low, secret)
	s.expectCalls("put")
	call, request, part := s.find("put shop"), s.find("put shop", "kvd.commit"), s.find("put shop", "kvd.commit", "kvd.consensus")
	s.expect(call, "db.system.name=kvd", "db.namespace=shop", "db.operation.name=put", "kvd.transaction.id="+done.ID.String())
	node := value(request, "server.address") + ":" + value(request, "server.port")
	if call.SpanKind() != trace.SpanKindClient || !slices.Contains(strings.Split(s.cluster.Target(), ","), node) {
		s.t.Errorf("a span of kind %v went to %s", call.SpanKind(), node)
	}
	times := []time.Time{before, call.StartTime(), request.StartTime(), part.StartTime(), part.EndTime(), request.EndTime(), call.EndTime(), time.Now()}
	if !slices.IsSortedFunc(times, time.Time.Compare) {
		s.t.Errorf("the spans do not lie within each other: %v", times)
	}
}

func (s scene) allCalls() {
	s.c.Delete(s.ctx, low)
	s.c.Add(s.ctx, low, 1)
	s.c.Get(s.ctx, absent)
	s.c.GetMany(s.ctx, [][]byte{low, high})
	s.c.Count(s.ctx, client.Range{})
	scan := s.c.Scan(s.ctx, client.Prefix(low))
	for range 2 {
		for range scan {
			break
		}
	}
	s.c.Do(s.ctx, func(b *client.Batch) { b.Get(low); b.Get(absent) })
	s.c.View(s.ctx, func(ctx context.Context, v *client.Snapshot) error {
		v.In("default").Get(ctx, absent)
		v.GetMany(ctx, low, high)
		for range v.Scan(ctx, client.Range{}) {
		}
		return nil
	})
	s.expectCalls("delete, add, get, get_many, count, scan, scan, batch (get, get), view (get default, get_many, scan)")
	s.expect(s.find("batch shop"), "db.operation.batch.size=2")
	s.find("get shop", "kvd.read")
	s.find("scan shop", "kvd.scan")
}

func (s scene) update() {
	s.c.Update(s.ctx, func(ctx context.Context, tx *client.Tx) error {
		if tx.Get(ctx, low); tx.Attempt() == 1 {
			s.other.Put(ctx, low, secret)
		}
		tx.Put(low, secret)
		tx.Put(high, secret)
		return nil
	}, client.WithTag("order"))
	whole := s.find("transaction shop")
	if attempts := s.children(whole.SpanContext()); len(attempts) < 2 || len(whole.Events()) != len(attempts)-1 {
		s.t.Fatalf("%d attempts with the retries %v", len(attempts), whole.Events())
	} else if len(attempts) == 2 { // an election can cost more
		s.expectCalls("transaction (attempt !conflict (get), attempt (get))")
	}
	s.expect(whole, "kvd.transaction.tag=order", "kvd.transaction.outcome=committed", "kvd.transaction.partitions=2",
		"kvd.transaction.attempts="+value(s.find("transaction shop", "attempt"), "kvd.attempt"))
	s.find("transaction shop", "attempt", "kvd.commit", "kvd.prepare")
}

func (s scene) begin() {
	tx, err := s.c.Begin(s.ctx)
	if err != nil {
		s.t.Fatal(err)
	}
	tx.GetMany(s.ctx, low)
	s.other.Put(s.ctx, low, secret)
	tx.Put(low, secret)
	tx.Commit(s.t.Context())
	s.find("transaction shop", "commit shop", "kvd.commit")
	if tx, err = tx.Again(s.ctx); err != nil {
		s.t.Fatal(err)
	}
	for range tx.Scan(s.ctx, client.Prefix(low)) {
	}
	tx.Rollback(s.ctx)
	s.expectCalls("transaction !conflict (get_many, commit !conflict), transaction (scan)")
	s.expect(s.find("transaction shop"), "kvd.transaction.outcome=aborted", "kvd.transaction.attempts=2")
}

func (s scene) errors() {
	s.c.CompareAndSet(s.ctx, absent, client.ValueIs(secret), secret)
	s.c.In("nowhere").Get(s.ctx, low)
	for range s.c.Scan(s.ctx, client.Range{}, client.Limit(-1)) {
	}
	s.c.Update(s.ctx, func(context.Context, *client.Tx) error { return errors.New("secret") })
	func() {
		defer func() { _ = recover() }()
		s.c.Update(s.ctx, func(context.Context, *client.Tx) error { panic("secret") })
	}()
	s.expectCalls("compare_and_set !expectation failed, get nowhere !not found, scan !invalid, " +
		"transaction !*errors.errorString (attempt !*errors.errorString), " +
		"transaction !the transaction's function panicked (attempt !the transaction's function panicked)")
}

func (s scene) keys() {
	r := record(s.t, kvotel.WithKeys())
	s.cluster.Client(client.WithHooks(r.hooks)).CompareAndSet(r.ctx, []byte("é\xff"), client.ValueIs(secret), secret)
	span := r.find("compare_and_set default")
	r.expect(span, `kvd.key=é\xff`)
	if said := span.Status().Description; !strings.Contains(said, `key "é\xff" is absent`) {
		s.t.Errorf("the error is %q", said)
	}
}

func (s scene) notSampled() {
	ctx := trace.ContextWithSpanContext(s.ctx, trace.SpanContextFromContext(s.ctx).WithTraceFlags(0))
	if _, err := s.c.Put(ctx, low, secret); err != nil || len(s.Ended()) > 0 || s.hooks.Traced(ctx) {
		s.t.Errorf("%v, with %d spans", err, len(s.Ended()))
	}
}

func TestTimesOfARequest(t *testing.T) {
	r, start := record(t), time.Unix(1000, 0)
	info := client.RPCInfo{
		Method: "commit", Start: start, Elapsed: 100, Spent: client.Spent{LockWait: 500, Draw: 10, Consensus: 30},
		Participants: []client.RPCInfo{{Method: "prepare", Role: client.RoleParticipant, Start: start, Elapsed: 20, Staged: 25, Spent: client.Spent{Consensus: 22}}},
	}
	if r.hooks.RPC(t.Context(), info); len(r.Ended()) > 0 {
		t.Error("a request has begun a trace")
	}
	r.hooks.RPC(r.ctx, info)
	for path, want := range map[string][2]time.Duration{
		"": {0, 100}, "kvd.consensus": {70, 100}, "kvd.draw": {60, 70}, "kvd.lock_wait": {0, 100},
		"kvd.prepare": {0, 45}, "kvd.prepare kvd.consensus": {23, 45},
	} {
		s := r.find(strings.Fields("kvd.commit " + path)...)
		if got := [2]time.Duration{s.StartTime().Sub(start), s.EndTime().Sub(start)}; got != want {
			t.Errorf("kvd.commit %s lasts %v, want %v", path, got, want)
		}
	}
}
