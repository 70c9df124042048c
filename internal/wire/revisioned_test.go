package wire

import (
	"math/rand/v2"
	"reflect"
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
)

func randomKeys(rng *rand.Rand) kv.Keys {
	return kv.Keys{Key: randomBytes(rng, 20), End: randomBytes(rng, 20)}
}

func randomRevision(rng *rand.Rand) kv.Revision { return kv.Revision(rng.Uint64() >> rng.IntN(64)) }

func randomRange(rng *rand.Rand) *kv.Range {
	q := &kv.Range{
		Keys: randomKeys(rng), Revision: randomRevision(rng), Limit: rng.Int64(), KeysOnly: rng.IntN(2) == 0, CountOnly: rng.IntN(2) == 0,
		Sort: kv.SortTarget(rng.IntN(5)), Descending: rng.IntN(2) == 0, Bytes: rng.IntN(kv.ScanPageBytesMax), Uncounted: rng.IntN(2) == 0,
	}
	if rng.IntN(2) == 0 {
		q.ModMin, q.ModMax, q.CreateMin, q.CreateMax = randomRevision(rng), randomRevision(rng), randomRevision(rng), randomRevision(rng)
	}
	return q
}

// randomTransaction is one with others within it, so many deep at most.
func randomTransaction(rng *rand.Rand, depth int) *kv.Transaction {
	operation := func() (o kv.Operation) {
		switch n := rng.IntN(4); {
		case n == 0:
			o.Range = randomRange(rng)
		case n == 1 || n == 3 && depth <= 1:
			o.Put = &kv.RevisionPut{
				Key: randomBytes(rng, 20), Value: randomBytes(rng, 200), Lease: kv.LeaseID(rng.Int64()),
				Previous: rng.IntN(2) == 0, KeepValue: rng.IntN(2) == 0, KeepLease: rng.IntN(2) == 0,
			}
		case n == 2:
			o.Delete = &kv.RevisionDelete{Keys: randomKeys(rng), Previous: rng.IntN(2) == 0}
		default:
			o.Transaction = randomTransaction(rng, depth-1)
		}
		return o
	}
	compare := func() kv.Compare {
		c := kv.Compare{Keys: randomKeys(rng), Target: kv.CompareTarget(rng.IntN(5)), Result: kv.CompareResult(rng.IntN(4))}
		if c.Target == kv.CompareValue {
			c.Value = randomBytes(rng, 20)
		} else {
			c.Number = rng.Int64() - rng.Int64()
		}
		return c
	}
	return &kv.Transaction{Compares: list(rng, 2, compare), Then: list(rng, 2, operation), Else: list(rng, 2, operation)}
}

func randomLeaseRequest(rng *rand.Rand) *kv.LeaseRequest {
	lease := func() kv.LeaseID { return kv.LeaseID(1 + rng.Int64()>>1) }
	switch rng.IntN(5) {
	case 0:
		return &kv.LeaseRequest{Grant: &kv.LeaseGrant{ID: lease() - 1, TTL: time.Duration(rng.Int64())}}
	case 1:
		return &kv.LeaseRequest{Revoke: lease()}
	case 2:
		return &kv.LeaseRequest{Renew: append(list(rng, 5, lease), 1)}
	case 3:
		return &kv.LeaseRequest{Look: &kv.LeaseLook{ID: lease(), Keys: rng.IntN(2) == 0}}
	}
	return &kv.LeaseRequest{List: true}
}

func randomRevisioned(rng *rand.Rand) *kv.RevisionedRequest {
	q := &kv.RevisionedRequest{Local: rng.IntN(2) == 0}
	switch rng.IntN(9) {
	case 0:
		q.Range = randomRange(rng)
	case 1:
		q.Transaction = randomTransaction(rng, 3)
	case 2:
		q.Compact = &kv.Compact{Revision: randomRevision(rng)}
	case 3:
		q.Changes = &kv.Changes{
			Keys: randomKeys(rng), After: randomRevision(rng), Previous: rng.IntN(2) == 0,
			Bytes: rng.IntN(kv.ScanPageBytesMax), Wait: time.Duration(rng.Int64()), Before: kv.Timestamp(randomRevision(rng)),
			Bounded: rng.IntN(2) == 0, Piece: rng.IntN(2) == 0,
		}
	case 4:
		q.Lease = randomLeaseRequest(rng)
	case 5:
		q.Digest = &kv.RevisionDigest{Revision: randomRevision(rng)}
		q.Digest.Stable = q.Digest.Revision%2 == 0
	case 6:
		q.Import = &kv.Import{ID: rng.Uint64(), First: rng.IntN(2) == 0, Newest: randomRevision(rng), Compacted: randomRevision(rng), Changes: randomChanges(rng), Leases: randomLeases(rng)}
		q.Import.Gaps = randomGaps(rng)
	case 7:
		q.Jump = &kv.Jump{To: randomRevision(rng)}
	default:
		q.State = &kv.StateQuery{Pause: rng.IntN(2) == 0, Resume: rng.IntN(2) == 0, Gaps: rng.IntN(2) == 0}
		if rng.IntN(2) == 0 {
			q.State.Announce = &kv.Endpoint{Node: 3, URL: "http://a:2379"}
		}
	}
	if (q.Transaction != nil || q.Lease != nil) && rng.IntN(2) == 0 {
		span := func() kv.Span { return kv.Span{Start: randomBytes(rng, 9), End: randomBytes(rng, 9)} }
		q.Scope = &kv.LeaseScope{Owner: kv.LeaseID(rng.Int64()), Writable: list(rng, 3, span), Marks: rng.IntN(2) == 0, Shared: rng.IntN(2) == 0}
	}
	if !q.TakesID() || rng.IntN(3) == 0 {
		return q
	}
	id := kv.WriteID{Node: kv.NodeID(rng.Uint64()), Slot: uint16(rng.Uint32()), Seq: 1 + rng.Uint64()>>1, Term: kv.Term(randomRevision(rng))}
	if rng.IntN(2) == 0 {
		return &kv.RevisionedRequest{Receipt: &kv.ReceiptQuery{ID: id, Write: q}}
	}
	q.ID = id
	return q
}

func randomKeyValue(rng *rand.Rand) kv.KeyValue {
	return kv.KeyValue{
		Key: randomBytes(rng, 20), Value: randomBytes(rng, 200), CreateRevision: randomRevision(rng), ModRevision: randomRevision(rng),
		Version: rng.Int64(), Lease: kv.LeaseID(rng.Int64()),
	}
}

func randomResult(rng *rand.Rand, depth int) kv.Result {
	a := kv.Result{Rows: list(rng, 2, func() kv.KeyValue { return randomKeyValue(rng) }), More: rng.IntN(2) == 0, Resume: randomBytes(rng, 9)}
	if rng.IntN(2) == 0 {
		a.Count = rng.Int64()
	}
	if rng.IntN(2) == 0 && depth > 0 {
		results := list(rng, 2, func() kv.Result { return randomResult(rng, depth-1) })
		a.Transaction = &kv.TransactionResult{Succeeded: rng.IntN(2) == 0, Results: results}
	}
	return a
}

func randomChanges(rng *rand.Rand) []kv.Change {
	return list(rng, 3, func() kv.Change {
		c := kv.Change{KeyValue: randomKeyValue(rng), Deleted: rng.IntN(2) == 0}
		if c.Deleted {
			c.KeyValue = kv.KeyValue{Key: c.Key, ModRevision: c.ModRevision}
		}
		if rng.IntN(2) == 0 {
			previous := randomKeyValue(rng)
			c.Previous = &previous
		}
		return c
	})
}

func randomGaps(rng *rand.Rand) kv.RevisionGaps {
	return list(rng, 3, func() kv.RevisionGap { return kv.RevisionGap{After: randomRevision(rng), To: randomRevision(rng)} })
}

func randomLeases(rng *rand.Rand) []kv.LeaseState {
	return list(rng, 3, func() kv.LeaseState {
		return kv.LeaseState{
			ID: kv.LeaseID(rng.Int64()), TTL: time.Duration(rng.Int64()), Left: time.Duration(rng.Int64()),
			Keys: list(rng, 2, func() kv.Key { return randomBytes(rng, 20) }),
		}
	})
}

func randomRevisedAnswer(rng *rand.Rand) *kv.RevisedAnswer {
	a := &kv.RevisedAnswer{Revision: randomRevision(rng), Compacted: randomRevision(rng), Succeeded: rng.IntN(2) == 0}
	switch rng.IntN(6) {
	case 0:
		a.Result = randomResult(rng, 0)
	case 1:
		a.Results = list(rng, 3, func() kv.Result { return randomResult(rng, 2) })
	case 2:
		a.Changes = randomChanges(rng)
		for i := range a.Changes {
			a.Changes[i].Position = rng.IntN(3) * rng.IntN(1<<20)
		}
		if len(a.Changes) == 0 {
			a.Omitted = &kv.Span{Start: kv.Key("from"), End: kv.Key("to")}
		}
	case 3:
		a.Leases = randomLeases(rng)
	case 4:
		a.Digest = rng.Uint64()
	default:
		a.State = &kv.KeyspaceState{
			Leader: 3, Index: 9, Importing: rng.IntN(2) == 0, Bytes: rng.Int64(), Live: rng.Int64(), Keys: rng.Int64(), Gaps: randomGaps(rng),
			Endpoints: list(rng, 2, func() kv.Endpoint { return kv.Endpoint{Node: kv.NodeID(rng.Uint64()), URL: "http://b:2379"} }),
		}
	}
	return a
}

// TestRevisionedRequestsSurvive: clients ask them, nodes do not ask each other.
func TestRevisionedRequestsSurvive(t *testing.T) {
	rng := rand.New(rand.NewPCG(11, 11))
	for range 2000 {
		q := &kv.Request{Partition: 7, Generation: 8, Revisioned: randomRevisioned(rng)}
		body := frames(t, AppendRequest(AppendHead(nil, 42), 1, time.Second, q))[0].Body
		var op Op
		if err := DecodeRequest(body, &op); err != nil || !reflect.DeepEqual(&op.Request, q) {
			t.Fatalf("%v\ngot  %+v\nwant %+v", err, op.Request.Revisioned, q.Revisioned)
		}
		if err := DecodeRequest(body[:len(body)-1], new(Op)); err == nil || err.Kind != kv.Invalid {
			t.Fatalf("cut short: %v", err)
		}
		if got, err := DecodeCall(AppendCall(nil, q)); err == nil {
			t.Fatalf("a node asked %+v", got)
		}
	}
}

func TestRevisedAnswersSurvive(t *testing.T) {
	rng := rand.New(rand.NewPCG(12, 12))
	for range 2000 {
		a := &kv.Response{Revisioned: randomRevisedAnswer(rng)}
		body := frames(t, AppendResponse(AppendHead(nil, 42), 1, a))[0].Body
		var got, short Reply
		if err := DecodeResponse(body, &got); err != nil || !reflect.DeepEqual(&got.Response, a) {
			t.Fatalf("%v\ngot  %+v\nwant %+v", err, got.Response.Revisioned, a.Revisioned)
		}
		if err := DecodeResponse(body[:len(body)-1], &short); err == nil || err.Kind != kv.Invalid {
			t.Fatalf("cut short: %v", err)
		}
	}
}

// nested is a transaction with others within it, so many in all.
func nested(depth int) *kv.Transaction {
	if depth == 1 {
		return &kv.Transaction{}
	}
	return &kv.Transaction{Then: []kv.Operation{{Transaction: nested(depth - 1)}}}
}

func TestTransactionsAreNotTooDeep(t *testing.T) {
	for depth, ok := range map[int]bool{1: true, kv.TransactionDepthMax: true, kv.TransactionDepthMax + 1: false, 10_000: false} {
		q := &kv.Request{Revisioned: &kv.RevisionedRequest{Transaction: nested(depth)}}
		body := frames(t, AppendRequest(AppendHead(nil, 42), 1, 0, q))[0].Body
		if err := DecodeRequest(body, new(Op)); (err == nil) != ok {
			t.Errorf("%d transactions within each other: %v", depth, err)
		}
		result := kv.Result{}
		for range depth - 1 {
			result = kv.Result{Transaction: &kv.TransactionResult{Results: []kv.Result{result}}}
		}
		a := &kv.Response{Revisioned: &kv.RevisedAnswer{Results: []kv.Result{result}}}
		if err := DecodeResponse(frames(t, AppendResponse(AppendHead(nil, 42), 1, a))[0].Body, new(Reply)); (err == nil) != ok {
			t.Errorf("their answer: %v", err)
		}
	}
}

// TestSmallRevisionedRequestsAllocateOnce: those of one key, and their answers.
func TestSmallRevisionedRequestsAllocateOnce(t *testing.T) {
	put := &kv.RevisionPut{Key: make(kv.Key, 24), Value: make([]byte, 100)}
	compare := kv.Compare{Keys: kv.Keys{Key: put.Key}, Target: kv.CompareModRevision, Number: 7}
	row := kv.KeyValue{Key: put.Key, Value: put.Value, CreateRevision: 7, ModRevision: 7, Version: 1}
	for name, c := range map[string]struct {
		q kv.RevisionedRequest
		a kv.RevisedAnswer
	}{
		"range": {kv.RevisionedRequest{Range: &kv.Range{Keys: compare.Keys}}, kv.RevisedAnswer{Revision: 7, Result: kv.Result{Rows: []kv.KeyValue{row}, Count: 1}}},
		"put": {
			kv.RevisionedRequest{Transaction: &kv.Transaction{Compares: []kv.Compare{compare}, Then: []kv.Operation{{Put: put}}}},
			kv.RevisedAnswer{Revision: 7, Succeeded: true, Results: []kv.Result{{Rows: []kv.KeyValue{row}}}},
		},
	} {
		request := frames(t, AppendRequest(AppendHead(nil, 42), 1, 0, &kv.Request{Revisioned: &c.q}))[0].Body
		answer := frames(t, AppendResponse(AppendHead(nil, 42), 1, &kv.Response{Revisioned: &c.a}))[0].Body
		var op Op
		var reply Reply
		n := testing.AllocsPerRun(100, func() {
			op, reply = Op{}, Reply{}
			if DecodeRequest(request, &op) != nil || DecodeResponse(answer, &reply) != nil {
				t.Error("refused")
			}
		})
		if n > 2 {
			t.Errorf("a %s and its answer take %v allocations", name, n)
		}
	}
}
