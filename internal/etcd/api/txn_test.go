package api

import (
	"context"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvd-db/kvd/kv"
)

func opPut(key, value string) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: []byte(key), Value: []byte(value), PrevKv: true}}}
}

func opDelete(key, end string) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: &pb.DeleteRangeRequest{Key: []byte(key), RangeEnd: []byte(end), PrevKv: true}}}
}

func opRange(key, end string) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: []byte(key), RangeEnd: []byte(end)}}}
}

func opTxn(r *pb.TxnRequest) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestTxn{RequestTxn: r}}
}

// TestTransaction: each operation answers with what it saw or made, and with its revision.
func TestTransaction(t *testing.T) {
	m := newModel()
	c := serveKV(t, m)
	put(t, c, "a", "1")
	put(t, c, "b", "2")
	isTwo := &pb.Compare{Key: []byte("a"), Target: pb.Compare_MOD, TargetUnion: &pb.Compare_ModRevision{ModRevision: 2}}
	r := &pb.TxnRequest{Compare: []*pb.Compare{isTwo}, Success: []*pb.RequestOp{
		opRange("a", "z"), opDelete("x", ""), opPut("a", "3"),
		opTxn(&pb.TxnRequest{Compare: []*pb.Compare{isTwo}, Success: []*pb.RequestOp{opDelete("b", "c"), opRange("a", "z")}}),
	}, Failure: []*pb.RequestOp{opRange("a", "")}}
	a, err := c.Txn(t.Context(), r)
	if err != nil {
		t.Fatal(err)
	}
	if !a.Succeeded || a.Header.Revision != 4 || len(a.Responses) != 4 {
		t.Fatalf("%v", a)
	}
	first, inner := a.Responses[0].GetResponseRange(), a.Responses[3].GetResponseTxn()
	if show(first) != "a=1@2.2.1 b=2@3.3.1" || first.Header.Revision != 3 || first.Header.ClusterId != 0 {
		t.Errorf("the first range: %v", first)
	}
	if d := a.Responses[1].GetResponseDeleteRange(); d.Deleted != 0 || d.Header.Revision != 3 {
		t.Errorf("nothing to delete: %v", d)
	}
	if p := a.Responses[2].GetResponsePut(); string(p.PrevKv.GetValue()) != "1" || p.Header.Revision != 4 {
		t.Errorf("the put: %v", p)
	}
	if d := inner.Responses[0].GetResponseDeleteRange(); !inner.Succeeded || inner.Header == nil || d.Deleted != 1 || string(d.PrevKvs[0].Value) != "2" {
		t.Errorf("the inner transaction: %v", inner)
	}
	if last := inner.Responses[1].GetResponseRange(); show(last) != "a=3@2.4.2" || last.Header.Revision != 4 {
		t.Errorf("the last range: %v", last)
	}
	if a, err = c.Txn(t.Context(), r); err != nil || a.Succeeded || a.Header.Revision != 4 || show(a.Responses[0].GetResponseRange()) != "a=3@2.4.2" {
		t.Errorf("the other branch: %v, %v", a, err)
	}
}

// TestTwiceIsSomeWay: a transaction is refused if there is a way through its branches on which a key changes twice.
func TestTwiceIsSomeWay(t *testing.T) {
	refused := 0
	for seed := range uint64(3000) {
		r := rand.New(rand.NewPCG(seed, 1))
		txn := &pb.TxnRequest{Success: randomOps(r, 2)}
		twice := slices.ContainsFunc(ways(txn.Success), changesTwice)
		if err := checkDuplicateKeys(txn); (err != nil) != twice {
			t.Fatalf("seed %d: %v, but a way on which a key changes twice: %v\n%v", seed, err, twice, txn)
		}
		if twice {
			refused++
		}
	}
	if refused < 500 || refused > 2500 {
		t.Errorf("%d of 3000 are refused: the test shows little", refused)
	}
}

func randomOps(r *rand.Rand, depth int) (ops []*pb.RequestOp) {
	key := func() string { return string(rune('a' + r.IntN(8))) }
	for range r.IntN(4) {
		switch n := r.IntN(7); {
		case n < 3:
			ops = append(ops, opPut(key(), ""))
		case n == 3:
			ops = append(ops, opDelete(key(), ""))
		case n == 4:
			ops = append(ops, opDelete(key(), []string{"\x00", key()}[r.IntN(2)]))
		case depth > 0:
			ops = append(ops, opTxn(&pb.TxnRequest{Success: randomOps(r, depth-1), Failure: randomOps(r, depth-1)}))
		}
	}
	return ops
}

// ways are all that may be done: for each, the changes in order.
func ways(ops []*pb.RequestOp) [][]*pb.RequestOp {
	out := [][]*pb.RequestOp{nil}
	for _, op := range ops {
		next := [][]*pb.RequestOp{{op}}
		if r := op.GetRequestTxn(); r != nil {
			next = append(ways(r.Success), ways(r.Failure)...)
		}
		var longer [][]*pb.RequestOp
		for _, w := range out {
			for _, n := range next {
				longer = append(longer, slices.Concat(w, n))
			}
		}
		out = longer
	}
	return out
}

func changesTwice(way []*pb.RequestOp) bool {
	for k := range strings.SplitSeq("abcdefgh", "") {
		puts, deletes := 0, 0
		for _, op := range way {
			if p := op.GetRequestPut(); p != nil && string(p.Key) == k {
				puts++
			}
			if d := op.GetRequestDeleteRange(); d != nil {
				end := string(d.RangeEnd)
				if k == string(d.Key) && end == "" || k >= string(d.Key) && (end == "\x00" || k < end) {
					deletes++
				}
			}
		}
		if puts > 1 || puts == 1 && deletes > 0 {
			return true
		}
	}
	return false
}

// known answers all questions with one answer.
type known struct{ kv.Response }

func (k *known) Ask(context.Context, *kv.RevisionedRequest) (*kv.Response, *kv.Error) {
	return &k.Response, nil
}

// BenchmarkCalls shows what a call costs between gRPC and the store.
func BenchmarkCalls(b *testing.B) {
	row := kv.KeyValue{Key: kv.MakeKey(9, []byte("key")), Value: []byte("value"), CreateRevision: 2, ModRevision: 2, Version: 1}
	store := &known{kv.Response{Term: 3, Revisioned: &kv.RevisedAnswer{Revision: 2, Result: kv.Result{Rows: []kv.KeyValue{row}, Count: 1}, Results: make([]kv.Result, 1)}}}
	c := &kvService{server: New(Options{Store: store, Keyspace: 9, Cluster: clusterID, Member: memberID})}
	get, set := &pb.RangeRequest{Key: []byte("key")}, &pb.PutRequest{Key: []byte("key"), Value: []byte("value")}
	for name, call := range map[string]func() error{
		"range": func() error { _, err := c.Range(b.Context(), get); return err },
		"put":   func() error { _, err := c.Put(b.Context(), set); return err },
	} {
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				if err := call(); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
