package sim

import (
	"slices"
	"strings"
	"testing"

	"github.com/kvd-db/kvd/internal/node"
	"github.com/kvd-db/kvd/internal/router/routing"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/partition"
)

// oneWay is the latency of every message in a quiet cluster. Processing takes less than a hundredth
// of it, and waiting for a timer tick takes half of it on average, so such waits are visible.
const oneWay = 10 * ms

// quietParts is the number of partitions in the range and hash keyspaces of a quiet cluster.
const quietParts = 3

// quiet is a cluster without faults, in which only messages take time. Its single client sends the
// same requests in the same order as the Go client (internal/router/newest.go, internal/router/merge.go
// and client/txcommit.go). The other simulated clients differ, because they are designed to
// conflict.
type quiet struct {
	*client
	t      *testing.T
	oracle kv.NodeID // the core's leader
	events strings.Builder
}

func newQuiet(t *testing.T, commit partition.CommitMode) *quiet {
	const seed = 1
	w := newWorld(&Scenario{
		Shape: Shape{Nodes: 3, Partitions: quietParts, HashPartitions: quietParts, Revisioned: 1, Node: func(n *node.Config) {
			n.Core.LeaderMovesMax, n.Core.Spread = -1, true // only the test moves leaders
			n.Partition.Commit = commit
		}},
		Network: NetworkFaults{DelayMin: oneWay, DelayMax: oneWay},
	}, Config{Seed: seed})
	t.Cleanup(seedEntropy(seed))
	t.Cleanup(w.close)
	q := &quiet{client: newClient(w, 0, 1), t: t}
	q.s.Nearest = aFollower
	w.trace.writeTo(&q.events)
	w.form()
	core, _ := w.leader(kv.SystemPartition)
	if w.phase.broken != nil || core == nil {
		t.Fatal("no cluster has formed: ", w.phase.broken)
	}
	q.oracle = core.m.id
	return q
}

// place moves the leaders of each keyspace to the given nodes, and updates the client's map.
func (q *quiet) place(leaders []kv.NodeID) {
	at := func(i int) kv.NodeID { return leaders[i%quietParts] }
	for i, id := range q.w.traps.partitions {
		q.w.transfer(id, at(i))
	}
	q.w.run(q.w.now + 2*s) // let the core and all nodes learn of the new leaders
	for i, id := range q.w.traps.partitions {
		if p, _ := q.w.leader(id); p == nil || p.m.id != at(i) {
			q.t.Fatalf("node %d does not lead partition %d", at(i), id)
		}
	}
	known := false
	q.w.send(q.oracle, nil, &kv.AdminRequest{Topology: &kv.TopologyQuery{}}, func(a answer) {
		q.s.Learn("", a.admin.Topology)
		known = true
	})
	q.wait(func() bool { return known })
}

// wait runs the simulation until the condition holds.
func (q *quiet) wait(until func() bool) {
	q.t.Helper()
	for end := q.w.now + 10*s; !until(); {
		if !q.w.step(end) || q.w.phase.broken != nil {
			q.t.Fatal("no answer in 10 s, or ", q.w.phase.broken)
		}
	}
}

// call sends requests in parallel and waits for all responses.
func (q *quiet) call(ops ...routing.Op) []*kv.Response {
	q.t.Helper()
	answers, left := make([]*kv.Response, len(ops)), len(ops)
	for i, op := range ops {
		q.do(op, &clientCall{copyTimeout: 10 * s, done: func(r *kv.Response, err *kv.Error) {
			if err != nil {
				q.t.Fatalf("%s: %v", describeRequest(&op.Request, nil), err)
			}
			answers[i] = r
			left--
		}}, 10*s)
	}
	q.wait(func() bool { return left == 0 })
	return answers
}

// callAll sends the n parts of a read. One part allocates the timestamp, and the others follow in
// parallel.
func (q *quiet) callAll(n int, part func(i int, at kv.Timestamp) routing.Op) kv.Timestamp {
	q.t.Helper()
	first := q.s.Map.TimestampSource(n, func(i int) kv.Key { return part(i, 0).Key })
	at := q.call(part(first, 0))[0].Timestamp
	var others []routing.Op
	for i := range n {
		if i != first {
			others = append(others, part(i, at))
		}
	}
	q.call(others...)
	return at
}

// get performs a strong read.
func (q *quiet) get(k kv.Key) {
	q.call(routing.Op{Key: k, Request: kv.Request{Read: &kv.Read{Keys: []kv.Key{k}}}})
}

// getPast reads the state of a second ago, at the nearest replica.
func (q *quiet) getPast(k kv.Key) {
	heard := q.s.Observed()
	read := &kv.Read{Keys: []kv.Key{k}, Timestamp: kv.MakeTimestamp(heard.UnixMillis()-1000, heard.Counter()), Stale: kv.Stale{Follower: true}}
	q.call(routing.Op{Key: k, Anywhere: true, Request: kv.Request{Read: read}})
}

// aFollower picks a follower as the nearest replica, so that the test measures a follower read.
func aFollower(p *routing.Location, _ kv.Timestamp, _ []kv.NodeID) kv.NodeID {
	i := slices.IndexFunc(p.Descriptor.Replicas, func(r kv.Replica) bool { return r.Node != p.Leader })
	return p.Descriptor.Replicas[i].Node
}

// getMany reads the newest versions of keys in any partitions, and returns a timestamp at which all
// were current.
func (q *quiet) getMany(keys []kv.Key) kv.Timestamp {
	groups, ok := q.byPartition(keys)
	if !ok {
		q.t.Fatal("the map has not all keys")
	}
	var ops []routing.Op
	for _, g := range groups {
		ops = append(ops, routing.Op{Key: g[0], Request: kv.Request{Read: &kv.Read{Keys: g, Newest: true}}})
	}
	observed := q.s.Observed()
	_, held := together(groups, q.call(ops...), observed)
	if held.Empty() {
		q.t.Fatalf("nobody writes, but there is no time at which %s were all as they were read: %+v", keys, held)
	}
	return held.Until
}

// firstRead is like getMany, but also allocates the timestamp that fixes a snapshot.
func (q *quiet) firstRead(keys []kv.Key) kv.Timestamp {
	var drawn kv.Timestamp
	q.draw(q.s.Map.CoreLeader(), kv.TimestampRequest(), func(ts kv.Timestamp) {
		if drawn = ts; ts == 0 {
			q.t.Fatal("the core's leader gave no timestamp")
		}
	})
	at := q.getMany(keys)
	q.wait(func() bool { return drawn != 0 })
	return at
}

func scanOp(s kv.Span, at kv.Timestamp) routing.Op {
	return routing.Op{Key: s.Start, Request: kv.Request{Scan: &kv.Scan{Span: s, Timestamp: at}}}
}

// scanHash fetches the first page of every bucket, which a merged scan needs before it can return a
// row.
func (q *quiet) scanHash() {
	q.callAll(quietParts, func(i int, at kv.Timestamp) routing.Op {
		start := kv.MakeHashKey(q.w.spaces.hash.ID, uint16(i), nil)
		return scanOp(kv.Span{Start: start, End: kv.PrefixEnd(start)}, at)
	})
}

// scanFew reads a few rows of each bucket, which the client merges.
func (q *quiet) scanFew() {
	var ops []routing.Op
	for i := range quietParts {
		start := kv.MakeHashKey(q.w.spaces.hash.ID, uint16(i), nil)
		op := scanOp(kv.Span{Start: start, End: kv.PrefixEnd(start)}, 0)
		op.Request.Scan.Newest, op.Request.Scan.Keys = true, 10
		ops = append(ops, op)
	}
	observed, held := q.s.Observed(), routing.Always
	for _, a := range q.call(ops...) {
		held = held.And(routing.HeldBy(a, observed))
	}
	if held.Empty() {
		q.t.Fatalf("nobody writes, but there is no time at which all buckets were as they were read: %+v", held)
	}
}

// scanRange scans the partitions sequentially.
func (q *quiet) scanRange() {
	whole, at := q.w.spaces.ranges.Span(), kv.Timestamp(0)
	for _, p := range q.s.Map.Overlapping(whole) {
		at = q.call(scanOp(p.Descriptor.Span.Clamp(whole), at))[0].Timestamp
	}
}

// put commits a single write.
func (q *quiet) put(k kv.Key, expect kv.Expect) {
	q.call(routing.Op{Key: k, Request: kv.Request{Commit: &kv.Commit{Writes: []kv.Write{{Kind: kv.WritePut, Key: k, Value: q.w.value(), Expect: expect}}}}})
}

// unused returns a new key next to k.
func (q *quiet) unused(k kv.Key) kv.Key { return append(slices.Clone(k), q.w.value()...) }

// update reads keys and writes them all.
func (q *quiet) update(keys []kv.Key) {
	c := &kv.Commit{Age: q.age(), Start: q.firstRead(keys), Writes: q.w.puts(keys)}
	for _, k := range keys {
		c.Reads = append(c.Reads, kv.ReadMark{Key: k})
	}
	i := q.s.Map.Anchor(c.Writes)
	c.Writes[0], c.Writes[i] = c.Writes[i], c.Writes[0]
	q.call(routing.Op{Key: c.Writes[0].Key, Split: true, Request: kv.Request{Commit: c}})
}

// consult reads keys, and writes the first.
func (q *quiet) consult(keys []kv.Key) {
	c := &kv.Commit{Age: q.age(), Start: q.firstRead(keys), Writes: q.w.puts(keys[:1])}
	for _, k := range keys {
		c.Reads = append(c.Reads, kv.ReadMark{Key: k})
	}
	q.call(routing.Op{Key: keys[0], Split: true, Request: kv.Request{Commit: c}})
}

// revise sends a request to the revisioned keyspace.
func (q *quiet) revise(r *kv.RevisionedRequest) *kv.RevisedAnswer {
	return q.call(routing.Op{Key: q.w.spaces.revisioned[0].FullKey(nil), Request: kv.Request{Revisioned: r}})[0].Revisioned
}

// guarded performs a conditional write, as Kubernetes does.
func (q *quiet) guarded(_ []kv.Key) {
	k := kv.Keys{Key: q.w.spaces.revisioned[0].name(0)}
	q.revise(&kv.RevisionedRequest{Transaction: &kv.Transaction{
		Compares: []kv.Compare{{Keys: k, Target: kv.CompareVersion, Result: kv.CompareGreater, Number: -1}},
		Then:     one(kv.Operation{Put: &kv.RevisionPut{Key: k.Key, Value: q.w.value()}}),
		Else:     one(kv.Operation{Range: &kv.Range{Keys: k}}),
	}})
}

// quietLease is the ID of a lease that outlasts the test.
const quietLease = 7

func (q *quiet) renew(_ []kv.Key) {
	if a := q.revise(&kv.RevisionedRequest{Lease: &kv.LeaseRequest{Renew: []kv.LeaseID{quietLease}}}); a.Leases[0].TTL == 0 {
		q.t.Fatal("the lease has ended")
	}
}
