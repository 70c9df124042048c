package differential

import (
	"bytes"
	"fmt"
	"math"
	"math/rand/v2"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/kvd-db/kvd/kv"
)

const (
	// fillLease holds the keys that fill the store. Random requests use the leases below it.
	fillLease = 4
	// leaseSeconds outlasts every run: the moment of an expiry cannot be compared.
	leaseSeconds = 86400
	txnOpsMax    = 128
	// largeValueBytes nearly fills a request.
	largeValueBytes = 1_400_000
)

// everything, as key and as range end, names all keys.
var everything = []byte{0}

// generator makes random requests. They depend only on the seed and on etcd's responses.
type generator struct {
	*rand.Rand
	shape
	revision, compacted int64
	// wide and large say whether the request being made may still get a range of any size, and a
	// large value. One of each keeps it within etcd's limits.
	wide, large bool
}

func (g *generator) oneIn(n int) bool { return g.IntN(n) == 0 }

func oneOf[T any](g *generator, choices ...T) T { return choices[g.IntN(len(choices))] }

func keyAt(i int) []byte { return fmt.Appendf(nil, "k%06d", i) }

func (g *generator) key() []byte {
	key := keyAt(g.IntN(g.keys))
	switch g.IntN(40) {
	case 0:
		return append(key, oneOf[byte](g, 0, 1, '/', 0xff))
	case 1:
		return oneOf(g, []byte{0}, []byte{0, 0}, []byte{0xff}, []byte{0xff, 0xff}, []byte("k"))
	case 2:
		return append(key, bytes.Repeat([]byte{0xff}, kv.KeyBytesMax-len(key))...)
	}
	return key
}

// span returns a key and a range end. Unless wide, it holds a few keys at most.
func (g *generator) span(wide bool) (key, end []byte) {
	i := g.IntN(g.keys)
	switch n := g.IntN(10); {
	case n < 3:
		return g.key(), nil
	case n < 6 || !wide:
		return keyAt(i), keyAt(max(0, i+g.IntN(6)-1)) // also empty and inverted
	}
	g.wide = !g.fragile
	return oneOf(g, g.key(), keyAt(i/10), everything), oneOf(g, g.key(), keyAt(i), everything, everything)
}

func (g *generator) bytes(n int) []byte {
	var seed [32]byte
	for i := range seed {
		seed[i] = byte(g.Uint32())
	}
	b := make([]byte, n)
	_, _ = rand.NewChaCha8(seed).Read(b) // it never fails
	return b
}

func (g *generator) value() []byte {
	switch {
	case g.large && g.oneIn(15):
		g.large = false
		return g.bytes(g.IntN(largeValueBytes))
	case g.oneIn(4):
		return g.bytes(g.IntN(oneOf(g, 300, 3000))) // around the sizes at which kvd stores values apart
	}
	return []byte(oneOf(g, "", "a", "b", "ab"))
}

// someRevision is mostly readable, and sometimes just outside of what is.
func (g *generator) someRevision() int64 {
	if g.oneIn(3) {
		return max(1, oneOf(g, g.compacted, g.revision)+g.Int64N(3)-1)
	}
	return max(1, g.compacted+g.Int64N(g.revision-g.compacted+1))
}

// sometimes returns a value once in n times, and otherwise the zero value.
func sometimes[T any](g *generator, n int, value T) (zero T) {
	if g.oneIn(n) {
		return value
	}
	return zero
}

func (g *generator) lease() int64 { return 1 + g.Int64N(fillLease-1) }

func (g *generator) request() proto.Message {
	g.wide, g.large = true, g.fragile
	switch n := g.IntN(100); {
	case n < 25:
		return g.rangeRequest()
	case n < 30:
		return streamed{g.rangeRequest()}
	case n < 52:
		return g.put()
	case n < 57:
		return g.deleteRequest()
	case n < 88:
		return g.txn(0)
	case n < 94:
		return &pb.LeaseGrantRequest{ID: g.lease(), TTL: leaseSeconds + g.Int64N(10)}
	}
	return oneOf[proto.Message](g, &pb.LeaseRevokeRequest{ID: g.lease()}, &pb.LeaseLeasesRequest{},
		&pb.LeaseTimeToLiveRequest{ID: g.lease(), Keys: !g.oneIn(3)}, &pb.LeaseKeepAliveRequest{ID: g.lease()})
}

func (g *generator) rangeRequest() *pb.RangeRequest {
	q := &pb.RangeRequest{
		Limit:             sometimes(g, 2, oneOf(g, 1, 2, 100, 1000, 1001, g.Int64N(int64(g.keys)), -1, math.MaxInt64)),
		Revision:          sometimes(g, 3, g.someRevision()),
		SortOrder:         sometimes(g, 2, pb.RangeRequest_SortOrder(g.IntN(len(pb.RangeRequest_SortOrder_name)))),
		SortTarget:        sometimes(g, 2, pb.RangeRequest_SortTarget(g.IntN(len(pb.RangeRequest_SortTarget_name)))),
		Serializable:      g.oneIn(6),
		KeysOnly:          g.oneIn(4),
		CountOnly:         g.oneIn(8),
		MinModRevision:    sometimes(g, 10, g.someRevision()),
		MaxModRevision:    sometimes(g, 10, g.someRevision()),
		MinCreateRevision: sometimes(g, 10, g.someRevision()),
		MaxCreateRevision: sometimes(g, 10, g.someRevision()),
	}
	q.Key, q.RangeEnd = g.span(g.wide)
	return q
}

func (g *generator) put() *pb.PutRequest {
	q := &pb.PutRequest{Key: g.key(), PrevKv: g.oneIn(2), IgnoreValue: g.oneIn(15), IgnoreLease: g.oneIn(15)}
	if !q.IgnoreValue {
		q.Value = g.value()
	}
	if !q.IgnoreLease {
		q.Lease = sometimes(g, 4, g.lease())
	}
	return q
}

func (g *generator) deleteRequest() *pb.DeleteRangeRequest {
	q := &pb.DeleteRangeRequest{PrevKv: g.oneIn(2)}
	q.Key, q.RangeEnd = g.span(!g.fragile && g.oneIn(4))
	return q
}

func (g *generator) comparison() *pb.Compare {
	c := &pb.Compare{
		Result: pb.Compare_CompareResult(g.IntN(len(pb.Compare_CompareResult_name))),
		Target: pb.Compare_CompareTarget(g.IntN(len(pb.Compare_CompareTarget_name))),
	}
	c.Key, c.RangeEnd = g.span(g.wide)
	switch revision := sometimes(g, 2, g.someRevision()); c.Target {
	case pb.Compare_VERSION:
		c.TargetUnion = &pb.Compare_Version{Version: g.Int64N(4)}
	case pb.Compare_CREATE:
		c.TargetUnion = &pb.Compare_CreateRevision{CreateRevision: revision}
	case pb.Compare_MOD:
		c.TargetUnion = &pb.Compare_ModRevision{ModRevision: revision}
	case pb.Compare_VALUE:
		c.TargetUnion = &pb.Compare_Value{Value: g.value()}
	case pb.Compare_LEASE:
		c.TargetUnion = &pb.Compare_Lease{Lease: g.Int64N(fillLease + 1)}
	}
	return c
}

func (g *generator) txn(depth int) *pb.TxnRequest {
	const depthMax = 3
	q := &pb.TxnRequest{}
	for range g.IntN(3) {
		q.Compare = append(q.Compare, g.comparison())
	}
	branch := func() (ops []*pb.RequestOp) {
		for range g.IntN(5 - depth) {
			switch n := g.IntN(10); {
			case n < 4:
				ops = append(ops, operation(g.rangeRequest()))
			case n < 7:
				ops = append(ops, operation(g.put()))
			case n < 8:
				ops = append(ops, operation(g.deleteRequest()))
			case depth < depthMax:
				ops = append(ops, operation(g.txn(depth+1)))
			}
		}
		return ops
	}
	q.Success, q.Failure = branch(), branch()
	if depth == 0 && g.oneIn(50) { // around the deepest nesting that kvd accepts
		for range kv.TransactionDepthMax - g.IntN(5) {
			q = txnOf(q)
		}
	}
	return q
}

func operation(request proto.Message) *pb.RequestOp {
	switch q := request.(type) {
	case *pb.RangeRequest:
		return &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: q}}
	case *pb.PutRequest:
		return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: q}}
	case *pb.DeleteRangeRequest:
		return &pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: q}}
	}
	return &pb.RequestOp{Request: &pb.RequestOp_RequestTxn{RequestTxn: request.(*pb.TxnRequest)}}
}

func txnOf(requests ...proto.Message) *pb.TxnRequest {
	q := &pb.TxnRequest{}
	for _, request := range requests {
		q.Success = append(q.Success, operation(request))
	}
	return q
}

func (g *generator) watch() *pb.WatchCreateRequest {
	q := &pb.WatchCreateRequest{
		StartRevision: sometimes(g, 2, g.someRevision()), PrevKv: g.oneIn(2), Fragment: g.oneIn(2), WatchId: sometimes(g, 4, int64(7)),
	}
	q.Key, q.RangeEnd = g.span(true)
	for filter := range pb.WatchCreateRequest_FilterType(len(pb.WatchCreateRequest_FilterType_name)) {
		if g.oneIn(5) {
			q.Filters = append(q.Filters, filter)
		}
	}
	return q
}

// filling returns the requests that write all keys of the shape.
func (g *generator) filling() []proto.Message {
	requests := []proto.Message{&pb.LeaseGrantRequest{ID: fillLease, TTL: leaseSeconds}}
	each := min(txnOpsMax, largeValueBytes/g.valueBytes)
	for from := 0; from < g.keys; from += each {
		var puts []proto.Message
		for i := from; i < min(from+each, g.keys); i++ {
			puts = append(puts, &pb.PutRequest{Key: keyAt(i), Value: g.bytes(g.valueBytes), Lease: fillLease})
		}
		requests = append(requests, txnOf(puts...))
	}
	return requests
}

// wholeReads returns requests that read or compare all keys, and delete none.
func (g *generator) wholeReads() []proto.Message {
	all := func(q *pb.RangeRequest) *pb.RangeRequest {
		q.Key, q.RangeEnd = everything, everything
		return q
	}
	put := &pb.PutRequest{Key: g.key()}
	guarded := txnOf(all(&pb.RangeRequest{Limit: 1}), put, all(&pb.RangeRequest{CountOnly: true}))
	guarded.Compare = []*pb.Compare{{
		Key: everything, RangeEnd: everything, Target: pb.Compare_VALUE, Result: pb.Compare_NOT_EQUAL,
		TargetUnion: &pb.Compare_Value{Value: []byte("no key has this value")},
	}}
	guarded.Failure = txnOf(&pb.DeleteRangeRequest{Key: everything, RangeEnd: everything, PrevKv: true}).Success
	return []proto.Message{
		all(&pb.RangeRequest{}),
		streamed{all(&pb.RangeRequest{Revision: g.revision})},
		all(&pb.RangeRequest{SortOrder: pb.RangeRequest_DESCEND, SortTarget: oneOf(g, pb.RangeRequest_MOD, pb.RangeRequest_VALUE)}),
		guarded,
		oneOf(g, txnOf(all(&pb.RangeRequest{})), txnOf(put, all(&pb.RangeRequest{}))),
	}
}

// wholeDelete returns a request that deletes nearly all keys in one revision.
func (g *generator) wholeDelete() proto.Message {
	q := &pb.DeleteRangeRequest{Key: []byte("k"), RangeEnd: []byte("l"), PrevKv: g.oneIn(2)}
	return oneOf[proto.Message](g, q, txnOf(&pb.PutRequest{Key: []byte("a")}, txnOf(q)), &pb.LeaseRevokeRequest{ID: fillLease})
}

func (g *generator) wholeWatch(from int64, prev bool) *pb.WatchCreateRequest {
	return &pb.WatchCreateRequest{Key: everything, RangeEnd: everything, StartRevision: from, PrevKv: prev, Fragment: g.oneIn(2)}
}
