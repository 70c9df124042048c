package main

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvd-db/kvd/internal/revision"
	"github.com/kvd-db/kvd/kv"
)

var txnLists = []string{"conditions", "reads", "ranges", "writes", "deletions", "deleted"}

// rejected is the outcome of a Txn whose last operation fails, after all others have been evaluated.
const rejected outcome = "rejected"

// txnShape describes a Txn of etcd's API, apart from its size.
type txnShape struct {
	growing []string // the other lists have one item
	overlap bool     // each deleted range contains those after it, and the single deletions
	// wide makes each range that is read extend over those after it and the writes, and over the deletions
	// if it is descending. Its response is still a count, and at most one key.
	wide     bool
	empty    bool // only the conditions' keys are stored, so that the leader's reading ahead finds little
	readOnly bool // there are no writes and deletions
	// direct adds a count of more keys than the leader reads ahead, so that it evaluates the Txn on the
	// engine.
	direct  bool
	nested  bool // each ten operations form a Txn of their own
	outcome outcome
}

var ballast = []byte(granted + "ballast/")

func (n *node) measureTxns(t *testing.T) {
	var keys [][]byte
	for i := range revision.RangeKeysMaxDefault + 1 {
		keys = append(keys, fmt.Appendf(slices.Clip(ballast), "%d", i))
	}
	n.store(t, keys)
	run := func(name string, s txnShape, outcomes ...outcome) {
		for _, s.outcome = range outcomes {
			measure(t, fmt.Sprintf("%s,%s", name, s.outcome), n.txn(s))
		}
		if slices.Contains(s.growing, "deleted") {
			s.overlap, s.outcome = true, commits
			measure(t, fmt.Sprintf("%s,overlapping,%s", name, s.outcome), n.txn(s))
		}
	}
	run("all", txnShape{growing: txnLists}, commits, unmet, rejected)
	run("direct", txnShape{growing: txnLists, direct: true}, commits, unmet, rejected)
	run("nested", txnShape{growing: txnLists, nested: true}, commits)
	run("wide,read-only", txnShape{growing: []string{"ranges"}, wide: true, readOnly: true}, commits)
	run("wide,written", txnShape{growing: []string{"ranges", "writes", "deletions"}, wide: true}, commits)
	run("wide,created", txnShape{growing: []string{"ranges", "writes"}, wide: true, empty: true}, commits)
	for _, pair := range pairsOf(txnLists) {
		run(strings.Join(pair, ","), txnShape{growing: pair}, commits, rejected)
	}
}

func (n *node) store(t *testing.T, keys [][]byte) {
	q := &pb.TxnRequest{}
	for _, k := range keys {
		q.Success = append(q.Success, putOp(&pb.PutRequest{Key: k, Value: []byte("2")}))
	}
	_, err := n.etcd.Txn(t.Context(), q)
	check(t, err)
}

func putOp(q *pb.PutRequest) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: q}}
}

func rangeOp(q *pb.RangeRequest) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: q}}
}

func deleteOp(q *pb.DeleteRangeRequest) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: q}}
}

// generate returns a Txn, and the keys that must be stored before it, all with the value 2.
func (s txnShape) generate(prefix string, size int) (q *pb.TxnRequest, stored [][]byte) {
	q = &pb.TxnRequest{}
	var ops []*pb.RequestOp
	// The keys of a list are adjacent, because etcd refuses a write inside a deleted range. Those of
	// "deletions" follow those of "deleted".
	each := func(list string, add func(k []byte, last bool)) {
		for i := choose(slices.Contains(s.growing, list), 0, size-1); i < size; i++ {
			k := fmt.Appendf(nil, "%s%s/%04d", prefix, list, i)
			if !s.empty || list == "conditions" {
				stored = append(stored, k)
			}
			add(k, i == size-1)
		}
	}
	each("conditions", func(k []byte, last bool) {
		q.Compare = append(q.Compare, &pb.Compare{
			Key: k, RangeEnd: kv.PrefixEnd(k), Target: pb.Compare_VALUE,
			TargetUnion: &pb.Compare_Value{Value: []byte(choose(last && s.outcome == unmet, "1", "2"))},
		})
	})
	each("deletions", func(k []byte, _ bool) { ops = append(ops, deleteOp(&pb.DeleteRangeRequest{Key: k})) })
	each("deleted", func(k []byte, _ bool) {
		end := kv.PrefixEnd(choose(s.overlap, []byte(prefix+"delet"), k))
		ops = append(ops, deleteOp(&pb.DeleteRangeRequest{Key: k, RangeEnd: end}))
	})
	each("writes", func(k []byte, _ bool) { ops = append(ops, putOp(&pb.PutRequest{Key: k})) })
	if s.readOnly {
		ops = nil
	}
	each("reads", func(k []byte, _ bool) { ops = append(ops, rangeOp(&pb.RangeRequest{Key: k})) })
	each("ranges", func(k []byte, _ bool) {
		r := &pb.RangeRequest{Key: k, RangeEnd: kv.PrefixEnd(k), Limit: 1}
		if s.wide {
			r.RangeEnd, r.CountOnly = kv.PrefixEnd([]byte(prefix)), len(ops)%3 == 0
			if len(ops)%3 == 1 {
				r.Key, r.SortOrder = []byte(prefix+"conditions"), pb.RangeRequest_DESCEND
			}
		}
		ops = append(ops, rangeOp(r))
	})
	if s.direct {
		ops = append(ops, rangeOp(&pb.RangeRequest{Key: ballast, RangeEnd: kv.PrefixEnd(ballast), CountOnly: true}))
	}
	if s.outcome == rejected {
		ops = append(ops, putOp(&pb.PutRequest{Key: []byte(granted + "missing"), IgnoreValue: true}))
	}
	q.Success = ops
	if s.nested {
		q.Success = nil
		for some := range slices.Chunk(ops, 10) {
			inner := &pb.RequestOp_RequestTxn{RequestTxn: &pb.TxnRequest{Success: some}}
			q.Success = append(q.Success, &pb.RequestOp{Request: inner})
		}
	}
	q.Failure = q.Success
	return q, stored
}

// txn returns the request of a shape.
func (n *node) txn(s txnShape) request {
	return func(t *testing.T, size int) func() {
		prefix := granted
		if s.empty { // each range would otherwise pass the tombstones that earlier cases have left
			n.prefixes++
			prefix = fmt.Sprintf("%snew%d/", granted, n.prefixes)
		}
		q, stored := s.generate(prefix, size)
		// The keys of a larger request would otherwise count for this one.
		others := &pb.DeleteRangeRequest{Key: kv.PrefixEnd(ballast), RangeEnd: kv.PrefixEnd([]byte(granted))}
		_, err := n.etcd.DeleteRange(t.Context(), others)
		check(t, err)
		n.store(t, stored)
		// Reading a written key waits until its revision is applied.
		settle := func() {
			_, err := n.etcd.Range(t.Context(), &pb.RangeRequest{Key: others.Key, RangeEnd: others.RangeEnd})
			check(t, err)
		}
		settle()
		return func() {
			a, err := n.etcd.Txn(t.Context(), q)
			got := choose(a.GetSucceeded(), commits, unmet)
			if err != nil && strings.Contains(err.Error(), "key not found") {
				got, err = rejected, nil
			}
			if err != nil || got != s.outcome {
				t.Fatalf("with %d items, the result is %s instead of %s: %v", size, got, s.outcome, err)
			}
			settle()
		}
	}
}
