package partition

import (
	"fmt"
	"testing"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/partition/lead"
	"github.com/kvd-db/kvd/partition/limits"
	"github.com/kvd-db/kvd/partition/view"
)

// ask sends a request, completes all work, and returns the request's only response.
func (w *world) ask(req *kv.Request) (resp *kv.Response, err *kv.Error) {
	w.t.Helper()
	n := 0
	w.onReply = func(id RequestID, r *kv.Response, e *kv.Error) {
		if id == 1000 {
			resp, err, n = r, e, n+1
		}
	}
	w.p.Request(1000, req)
	w.quiesce()
	w.onReply = nil
	if n != 1 {
		w.t.Fatalf("the request got %d responses, want 1", n)
	}
	return resp, err
}

func put(id int, k, v string) *kv.Commit {
	return &kv.Commit{ID: testID(id), Term: 2, AsOf: 1, Writes: []kv.Write{{Kind: kv.WritePut, Key: kv.Key(k), Value: []byte(v)}}}
}

func ledWorld(t *testing.T, opts Options) *world {
	w := newWorld(t, opts)
	w.observed = 5
	w.lead(2)
	return w
}

func TestLimitsNameThemselves(t *testing.T) {
	w := ledWorld(t, Options{})
	big := put(1, "k", "")
	big.Writes[0].Value = make([]byte, kv.ValueBytesMax+1)
	many := put(2, "k", "")
	many.Start, many.Reads = 1, make([]kv.ReadMark, kv.CommitKeysMax)
	heavy := &kv.Commit{ID: testID(3), Term: 2, AsOf: 1}
	for i := range 9 {
		heavy.Writes = append(heavy.Writes, kv.Write{Kind: kv.WritePut, Key: kv.Key{'k', byte(i)}, Value: make([]byte, kv.ValueBytesMax)})
	}
	for name, req := range map[string]*kv.Request{
		"value": {Commit: big}, "keys": {Commit: many}, "commit": {Commit: heavy},
		"key":   {Read: &kv.Read{Keys: []kv.Key{append(kv.Key("k"), make([]byte, limits.FullKeyBytesMax)...)}}},
		"many":  {Read: &kv.Read{Keys: make([]kv.Key, kv.GetManyKeysMax+1)}},
		"page":  {Scan: &kv.Scan{Span: w.desc.Span, Bytes: kv.ScanPageBytesMax + 1}},
		"bound": {Scan: &kv.Scan{Span: kv.Span{Start: append(kv.Key("k"), make([]byte, limits.FullKeyBytesMax+1)...), End: kv.Key("l")}}},
	} {
		if _, err := w.ask(req); err == nil || err.Kind != kv.Limit || err.What == "" || err.Got <= err.LimitValue {
			t.Errorf("%s: got %v, want a limit error with its details", name, err)
		}
	}
}

func TestWrongPartitionBringsTheDescriptor(t *testing.T) {
	w := ledWorld(t, Options{})
	for _, req := range []*kv.Request{
		{Commit: put(1, "zz", "v")},
		{Generation: 99, Read: &kv.Read{Keys: []kv.Key{kv.Key("A")}}},
		{Scan: &kv.Scan{Span: kv.Span{Start: kv.Key("b")}}},
		{Outcome: &kv.OutcomeOf{ID: testID(1), Term: 2, AsOf: 1, Anchor: kv.Key("zz")}},
	} {
		_, err := w.ask(req)
		if err == nil || err.Kind != kv.WrongPartition || len(err.Descriptors) != 1 || err.Descriptors[0].Generation != 1 || w.desc.Span.Contains(err.Key) {
			t.Errorf("%+v: got %+v, want WrongPartition with the descriptor and a key outside it", req, err)
		}
	}
	// A different generation is not an error if the partition contains the key.
	if _, err := w.ask(&kv.Request{Generation: 99, Commit: put(2, "k", "v")}); err != nil {
		t.Fatal(err)
	}
}

func TestOverload(t *testing.T) {
	w := ledWorld(t, Options{RequestsMax: 3, CommitBytesMax: 100})
	refused := func(req *kv.Request) {
		t.Helper()
		var kind kv.Kind
		w.onReply = func(_ RequestID, _ *kv.Response, e *kv.Error) { kind = e.Kind }
		w.p.Request(99, req)
		if kind != kv.Unavailable {
			t.Fatalf("unexpected error kind %v", kind)
		}
		w.onReply = nil
	}
	w.p.Request(1, &kv.Request{Commit: put(1, "k", string(make([]byte, 200)))})
	refused(&kv.Request{Commit: put(2, "l", "v")})
	w.p.Request(3, &kv.Request{Read: &kv.Read{Keys: []kv.Key{kv.Key("k")}}})
	w.p.Request(4, &kv.Request{Read: &kv.Read{Keys: []kv.Key{kv.Key("k")}}})
	refused(&kv.Request{Read: &kv.Read{Keys: []kv.Key{kv.Key("k")}}})
	w.quiesce()
	if _, err := w.ask(&kv.Request{Commit: put(2, "l", "v")}); err != nil {
		t.Fatal(err)
	}
}

// The number of prepared transactions is limited, but a duplicate Prepare is not subject to the
// limit.
func TestPreparedIsBounded(t *testing.T) {
	w := ledWorld(t, Options{PreparedMax: 1})
	prepare := func(id int) *kv.Request {
		return &kv.Request{Prepare: &kv.Prepare{
			Attempt: kv.Attempt{ID: testID(id), Term: 1, AsOf: 1, Partition: testPartition + 1, Anchor: kv.Key("a")},
			Writes:  []kv.Write{{Kind: kv.WritePut, Key: kv.Key{'k', byte(id)}}},
		}}
	}
	if _, err := w.ask(prepare(1)); err != nil {
		t.Fatal(err)
	}
	if _, err := w.ask(prepare(2)); err == nil || err.Kind != kv.Unavailable {
		t.Fatalf("a Prepare beyond the limit returned %v", err)
	}
	if _, err := w.ask(prepare(1)); err != nil {
		t.Fatalf("a duplicate Prepare returned %v", err)
	}
	if _, err := w.ask(&kv.Request{Resolve: &kv.Resolve{ID: testID(1)}}); err != nil {
		t.Fatal(err)
	}
	if _, err := w.ask(prepare(2)); err != nil {
		t.Fatalf("a Prepare below the limit returned %v", err)
	}
}

func TestSeenSetIsBounded(t *testing.T) {
	w := ledWorld(t, Options{SeenIDsMax: 10})
	for i := range 9 {
		if _, err := w.ask(&kv.Request{Commit: put(1+i, "k", "v")}); err != nil {
			t.Fatal(err)
		}
	}
	w.p.Request(1, &kv.Request{Commit: put(10, "k", "v")})
	// All IDs are as new as the observed timestamp, so none can be evicted.
	if _, err := w.ask(&kv.Request{Commit: put(11, "l", "v")}); err == nil || err.Kind != kv.Unavailable {
		t.Fatalf("with a full seen set, the commit returned %v", err)
	}
	w.observed = kv.MakeTimestamp(5000, 0)
	late := put(11, "l", "v")
	late.AsOf = w.observed
	if _, err := w.ask(&kv.Request{Commit: late}); err != nil {
		t.Fatal(err)
	}
	// The older IDs have been evicted, and are looked up in the engine.
	if resp, err := w.ask(&kv.Request{Commit: put(3, "k", "v")}); err != nil || resp.Timestamp == 0 {
		t.Fatalf("after the eviction, the request returned %v, %v", resp, err)
	}
}

func TestAnswersNameTermAndHeard(t *testing.T) {
	w := ledWorld(t, Options{})
	for _, req := range []*kv.Request{
		{Commit: put(1, "k", "v")},
		{Read: &kv.Read{Keys: []kv.Key{kv.Key("k")}}},
		{Scan: &kv.Scan{Span: w.desc.Span}},
		{Outcome: &kv.OutcomeOf{ID: testID(1), Term: 2, AsOf: 1, Anchor: kv.Key("k")}},
		{Outcome: &kv.OutcomeOf{ID: testID(2), Term: 2, AsOf: 1, Anchor: kv.Key("k")}},
	} {
		resp, err := w.ask(req)
		if err != nil || resp.Term != 2 || resp.Observed < resp.Timestamp || resp.Observed == 0 {
			t.Errorf("got %+v, %v; want a response with the term and the observed timestamp", resp, err)
		}
	}
}

// An engine error fails only the commit that is being evaluated.
func TestEngineErrors(t *testing.T) {
	w := ledWorld(t, Options{})
	broken := kv.Errorf(kv.Corruption, "a checksum does not match")
	var got []kv.Kind
	w.onReply = func(_ RequestID, _ *kv.Response, e *kv.Error) { got = append(got, e.Kind) }
	q := put(1, "k", "v")
	q.Writes[0].Expect.Kind = kv.ExpectAbsent
	w.p.Request(1, &kv.Request{Commit: q})
	old := put(2, "k", "v")
	old.Term = 1
	w.p.Request(2, &kv.Request{Commit: old})
	for len(w.reads) > 0 {
		w.finish(w.takeRead(0), &view.Result{Err: broken})
	}
	if len(got) != 2 || got[0] != kv.Corruption || got[1] != kv.Corruption {
		t.Fatalf("unexpected responses: %v", got)
	}
	if w.p.lead.table.Len() != 0 || w.p.Waiting() != 0 {
		t.Fatal("latches or requests are left after the failure")
	}
}

func TestNotLeading(t *testing.T) {
	w := newWorld(t, Options{})
	if _, err := w.ask(&kv.Request{Commit: put(1, "k", "v")}); err == nil || err.Kind != kv.NotLeader {
		t.Fatalf("unexpected error: %v", err)
	}
	// None of these calls may have an effect.
	w.p.Cancel(1)
	w.p.DeliverTimestamp(0, 1)
	w.p.Tick()
	w.p.Committed(1, 1)
	w.p.Applied(1, 0, 0)
	w.p.EndLeadership(0, 0)
	w.p.ReadDone(&view.Task{}, &view.Result{})
	if n, b := w.p.Inflight(); n+b+w.p.Waiting() != 0 || w.p.TakeProposal(1) != nil || w.p.ID() != testPartition {
		t.Fatal("a partition that is not the leader has work in flight, or a wrong ID")
	}
	if w.p.ProposeGC(1) || w.p.ProposeHorizon(1) || w.p.ProposeDigest(1) || w.p.ProposeDescriptor(w.desc, 1) {
		t.Fatal("a partition that is not the leader accepted a proposal")
	}
}

func TestProposeDescriptor(t *testing.T) {
	w := ledWorld(t, Options{})
	d := w.desc.Clone()
	d.Generation, d.Span.End = 2, kv.Key("n")
	if !w.p.ProposeDescriptor(d, 1) {
		t.Fatal("the leader did not propose the descriptor")
	}
	w.quiesce()
	if _, err := w.ask(&kv.Request{Commit: put(1, "p", "v")}); err == nil || err.Kind != kv.WrongPartition || err.Descriptors[0].Generation != 2 {
		t.Fatalf("with the new descriptor, the request returned %v", err)
	}
}

// Deferred commands are proposed without waiting for another command once there are DeferredMax.
func TestLazyIsBounded(t *testing.T) {
	w := ledWorld(t, Options{})
	for i := range lead.DeferredMax {
		if _, err := w.ask(&kv.Request{Prepare: &kv.Prepare{
			Attempt: kv.Attempt{ID: testID(i + 1), Term: 1, AsOf: 1, Partition: testPartition + 1, Anchor: kv.Key("a")},
			Writes:  []kv.Write{{Kind: kv.WritePut, Key: kv.Key{'k', byte(i)}}},
		}}); err != nil {
			t.Fatal(err)
		}
	}
	for i := range lead.DeferredMax {
		w.p.Request(RequestID(1000+i), &kv.Request{Partition: testPartition, Resolve: &kv.Resolve{ID: testID(i + 1)}})
		if want := (i + 1) % lead.DeferredMax; w.p.lead.proposals.Deferred() != want {
			t.Fatalf("after %d commands, %d are deferred, want %d", i+1, w.p.lead.proposals.Deferred(), want)
		}
	}
	if n := w.p.lead.proposals.Queued(); n != lead.DeferredMax {
		t.Errorf("%d are to be proposed, want %d", n, lead.DeferredMax)
	}
}

// The memory of claims is limited. Beyond the limit, a read proceeds without a claim.
func TestClaimsAreBounded(t *testing.T) {
	w := ledWorld(t, Options{})
	p := &kv.Protection{For: kv.ClaimTimeout}
	for i := range claimBytesMax / 3 / 1280 { // a little more than a third of the limit
		p.Reads = append(p.Reads, kv.ReadMark{Key: fmt.Appendf(nil, "k%01024d", i)})
	}
	for i := range 4 {
		q := &kv.Read{Keys: []kv.Key{{'k'}}, Claim: kv.Age(testID(i + 1)), Protect: p}
		if _, err := w.ask(&kv.Request{Read: q}); err != nil {
			t.Fatal(err)
		}
		if got, want := len(w.p.lead.claims.held), min(i+1, 2); got != want {
			t.Errorf("%d claims after %d, want %d", got, i+1, want)
		}
	}
}
