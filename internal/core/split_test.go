package core

import (
	"bytes"
	"math/big"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// newest returns a cluster at the newest version whose default keyspace, partition 2, is ready.
func newest(t testing.TB, nodes int, opts Options) *fakeCluster {
	opts.Self = 1
	f := newFakeCluster(t, opts)
	f.found(nodes, 3, func(int) string { return "" })
	f.m.lead.env.propose(&raiseVersion{Version: kv.VersionNewest})
	f.run(5 * time.Second)
	f.trace = nil
	return f
}

// middle returns a key in the middle of a span.
func middle(s kv.Span) kv.Key {
	number := func(k kv.Key) *big.Int {
		return new(big.Int).SetBytes(append(bytes.Clone(k), make([]byte, 16-len(k))...))
	}
	sum := new(big.Int).Add(number(s.Start), number(s.End))
	return sum.Rsh(sum, 1).FillBytes(make([]byte, 16))
}

// cut splits a partition as its leader does. Nodes that are down miss the split entry, and the new
// partition's leader reports first.
func (f *fakeCluster) cut(id kv.NodeID, o *SplitOrder) {
	p, at := f.parts[o.Partition], o.At
	if p == nil || p.leader != id || p.desc.Generation != o.Generation {
		return
	}
	if len(at) == 0 {
		at = middle(p.desc.Span)
		if o.New == 0 || p.skew != kv.SkewNone && o.ByLoad != (p.skew == kv.SkewLargeKey) {
			f.m.SplitDeclined(id, SplitDeclined{Partition: o.Partition, Skew: p.skew, Key: at})
			return
		}
	}
	if hasLearner(p.desc) || f.parts[o.New] != nil || !p.desc.Span.Contains(at) {
		f.t.Fatalf("partition %s received the invalid split order %+v", descriptorString(p.desc), o)
	}
	p.bytes /= 2
	born := &fakePart{leader: id, term: 2, bytes: p.bytes}
	p.desc, born.desc = p.desc.Split(at, o.New)
	f.parts[o.New] = born
	for _, r := range p.desc.Replicas {
		if f.sound(o.Partition, r) {
			f.nodes[r.Node].held[ReplicaRef{o.New, r.ID}] = true
			f.m.Report(r.Node, &Report{Held: []ReplicaRef{{o.New, r.ID}}})
		}
	}
	f.m.Report(id, &Report{Leaders: []LeaderReport{{Partition: o.New, Term: 2, Descriptor: born.desc}, {Partition: o.Partition, Term: p.term, Descriptor: p.desc}}})
}

func (f *fakeCluster) split(keyspace, key string) RequestID {
	return f.admin(&kv.AdminRequest{Split: &kv.Split{Keyspace: keyspace, Key: []byte(key)}})
}

// until advances time until a condition holds, and returns the elapsed time.
func (f *fakeCluster) until(limit time.Duration, what string, so func() bool) time.Duration {
	f.t.Helper()
	begun := f.now
	for !so() {
		if f.step(); f.now > begun.Add(limit) {
			f.t.Fatalf("timed out after %v waiting until %s\n%s\n%+v", limit, what, statusString(f.m.status()), f.m.lead.operators.list())
		}
	}
	return time.Duration(f.now - begun)
}

func (f *fakeCluster) reply(id RequestID) fakeReply {
	f.t.Helper()
	f.until(20*time.Second, "an answer", func() bool { return f.replies[id] != fakeReply{} })
	return f.replies[id]
}

func (f *fakeCluster) wantError(id RequestID, kind kv.Kind, text string) {
	f.t.Helper()
	if err := f.reply(id).err; err == nil || err.Kind != kind || !strings.Contains(err.Message, text) {
		f.t.Errorf("answered %v, want %v with %q", err, kind, text)
	}
}

func (f *fakeCluster) wantHealthy() {
	f.t.Helper()
	if s := f.m.status(); len(s.Unhealthy) != 0 || s.Partitions != (kv.PartitionCounts{Total: s.Partitions.Total}) {
		f.t.Fatalf("the cluster is not healthy:\n%s", statusString(s))
	}
}

// checkCovered checks that the partitions of each keyspace cover it without gaps or overlaps.
func checkCovered(t testing.TB, s *state) {
	t.Helper()
	s.keyspaces.Ascend(func(k keyspaceRecord) bool {
		next := k.Span().Start
		s.partitionsOf(k.Keyspace, func(d *kv.Descriptor) bool {
			if !bytes.Equal(d.Span.Start, next) {
				t.Fatalf("partition %d begins at %q, not at %q", d.Partition, d.Span.Start, next)
			}
			next = d.Span.End
			return true
		})
		if !bytes.Equal(next, k.Span().End) {
			t.Fatalf("keyspace %q ends at %q", k.Name, next)
		}
		return true
	})
}

// Splits wait for their keyspace to be created and for each other. A request for an existing
// boundary succeeds.
func TestSplitsByHand(t *testing.T) {
	for _, scheme := range []kv.Scheme{kv.SchemeRange, kv.SchemeHash} {
		f := newest(t, 3, Options{})
		k := f.reply(f.admin(&kv.AdminRequest{CreateKeyspace: &kv.CreateKeyspace{Name: "k", Scheme: scheme, Partitions: 2}})).resp.Topology.Keyspaces[0]
		keys := map[RequestID]string{}
		for _, key := range []string{"m", "t", "c", "m"} {
			keys[f.split("k", key)] = key
		}
		for range 100 {
			f.step()
			f.wantHealthy()
			checkCovered(t, f.m.state)
		}
		for id, key := range keys {
			halves, at := f.reply(id).resp.Topology.Partitions, k.FullKey([]byte(key))
			if d, ok := f.m.Locate(at); !ok || d.Partition != halves[1].Descriptor.Partition {
				t.Errorf("%q is located in %+v", key, d)
			}
			if !bytes.Equal(halves[0].Descriptor.Span.End, at) || !bytes.Equal(halves[1].Descriptor.Span.Start, at) || halves[1].Leader == 0 {
				t.Errorf("the split of a %v keyspace at %q returned the wrong halves: %s", scheme, key, responseString(f.replies[id].resp))
			}
		}
		if n, s := len(f.m.Topology("k").Partitions), f.m.state.splits; n != k.Partitions+3 || len(s.next)+len(s.newborn) != 0 {
			t.Errorf("the %v keyspace has %d partitions and the split records %+v, want three more than at first and no records", scheme, n, s)
		}
	}
}

// An administrator may stop the core's leader as soon as a split has returned.
func TestRequestedSplitIsRecordedAtOnce(t *testing.T) {
	f := newest(t, 3, Options{})
	f.m.lead.events.due = f.now.Add(time.Hour)
	f.reply(f.split("default", "m"))
	f.commit()
	if !slices.ContainsFunc(f.m.state.events, func(e kv.Event) bool { return e.Kind == "split" }) {
		t.Errorf("the stored events lack the split: %+v", f.m.state.events)
	}
}

func TestSplitsRefused(t *testing.T) {
	f := newest(t, 3, Options{})
	f.reply(f.admin(&kv.AdminRequest{CreateKeyspace: &kv.CreateKeyspace{Name: "r", Scheme: kv.SchemeRevisioned}}))
	f.wantError(f.split("r", "m"), kv.Invalid, "revisioned")
	f.wantError(f.split(SystemName, "m"), kv.NotFound, "does not exist")
	f.wantError(f.split("default", ""), kv.Invalid, "empty")
	f.wantError(f.split("default", strings.Repeat("k", kv.KeyBytesMax+1)), kv.Limit, "split key")
	for p := range kv.PartitionID(PartitionsMax) {
		f.m.state.splits.reserved[100+p] = true
	}
	f.wantError(f.split("default", "m"), kv.Limit, "number of partitions")
}

func TestIdempotencyRecordsSplitAsTheyGrow(t *testing.T) {
	f := newest(t, 3, Options{PartitionBytes: 64 << 20})
	f.reply(f.admin(&kv.AdminRequest{
		CreateKeyspace: &kv.CreateKeyspace{Name: kv.KeyspaceRequests, Scheme: kv.SchemeHash, Partitions: 1},
	}))
	k, _ := f.m.state.keyspaceNamed(kv.KeyspaceRequests)
	if !keepsBounds(k, sinceRequestSplits-1) {
		t.Error("a replica of release 0.6.0 would refuse the reservation")
	}
	before := f.m.state.partitions.Len()
	f.m.state.partitionsOf(k, func(d *kv.Descriptor) bool {
		f.parts[d.Partition].bytes = 100 << 20
		return true
	})
	f.until(time.Minute, "the partition has split", func() bool { return f.m.state.partitions.Len() == before+1 })
	checkCovered(t, f.m.state)
}

// An abandoned split keeps its reserved ID. It may still happen, and a later leader of the core may
// learn of it several generations later. A node that was down meanwhile is ordered to create its
// replica.
func TestLateSplit(t *testing.T) {
	f := newest(t, 3, Options{LeaderMovesMax: -1})
	p := f.parts[2]
	down := p.leader%3 + 1
	f.lossy = 1
	for range 2 {
		f.trace = nil
		id := f.split("default", "m")
		f.until(time.Second, "the order", func() bool { return f.said("split p2/g1 new=3") })
		f.m.OrderDone(p.leader, OrderDone{Partition: 2, Err: "a lock stays"})
		f.wantError(id, kv.Unavailable, "a lock stays")
		f.wantHealthy()
	}
	f.lossy, f.nodes[down].alive = 0, false
	f.m = loaded(t, f.opts, f, f.keys)
	f.cut(p.leader, &SplitOrder{Partition: 2, Generation: 1, New: 3, At: kv.MakeKey(1, []byte("m"))})
	p.desc.Generation, p.desc.NextReplica = 4, 5
	f.elect()
	f.report(p.leader)
	f.commit()
	if got := f.m.Topology("default").Partitions[1]; got.Leader != p.leader || !bytes.Equal(kv.AppendDescriptor(nil, got.Descriptor), kv.AppendDescriptor(nil, f.parts[3].desc)) {
		t.Fatalf("the upper half is %+v, led by %d", got.Descriptor, got.Leader)
	}
	f.run(5 * time.Second)
	f.elect()
	f.run(time.Second)
	r, _ := p.desc.ReplicaOn(down)
	f.m.OrderDone(down, OrderDone{Partition: 3, Replica: r.ID, Err: "partition 2 has the keys"})
	f.wantHealthy()
	f.nodes[down].alive = true
	f.until(5*time.Second, "the birth ends", func() bool { return len(f.m.state.splits.newborn) == 0 })
	if !f.sound(3, r) {
		t.Errorf("node %d has no replica of the upper half", down)
	}
}
