package node

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/kvd-db/kvd/internal/core"
	"github.com/kvd-db/kvd/kv"
)

const (
	loadedLimit = 512 << 10 // the size at which the partitions of a loaded trio split
	loadedRows  = 100       // rows per commit
)

// loaded is a trio whose default keyspace is written in batches, and estimated above 200 versions.
type loaded struct {
	*trio
	rng *rand.Rand
}

func newLoaded(t testing.TB, retention time.Duration) *loaded {
	newest := Versions{Marked: kv.VersionNewest, Reached: kv.VersionNewest}
	w := &loaded{rng: rand.New(rand.NewPCG(1, 2)), trio: newTrioAt(t, newest, func(c *Config) {
		c.Core.PartitionBytes, c.Core.LeaderMovesMax, c.EstimateAbove, c.Retention = loadedLimit, -1, 200, retention
	})}
	w.plans = true
	w.run(4 * time.Second)
	return w
}

func (w *loaded) partitions() []kv.PartitionInfo {
	leader, _ := w.leads(kv.SystemPartition)
	return w.nodes[leader].core.replica.machine.Topology(core.DefaultKeyspace).Partitions
}

// write sends one commit of the given keys to each of their partitions. A negative size deletes them.
func (w *loaded) write(keys []int, size int) {
	for range 100 {
		clear(w.replies)
		sent := map[RequestID][]int{}
		for _, p := range w.partitions() {
			var writes []kv.Write
			var own []int
			for _, k := range keys {
				x := kv.Write{Kind: kv.WriteDelete, Key: kv.MakeKey(p.Descriptor.Keyspace, fmt.Appendf(nil, "key%06d", k))}
				if size >= 0 {
					x.Kind, x.Value = kv.WritePut, make([]byte, size)
				}
				if p.Descriptor.Span.Contains(x.Key) {
					writes, own = append(writes, x), append(own, k)
				}
			}
			if len(writes) == 0 {
				continue
			}
			w.nextID++
			sent[w.nextID] = own
			if p.Leader != 0 {
				n := w.nodes[p.Leader-1]
				n.Request(w.now, w.nextID, &kv.Request{Partition: p.Descriptor.Partition, Commit: &kv.Commit{
					ID: txid(uint64(w.nextID)), Term: p.Term, AsOf: n.Observed(), Writes: writes,
				}}, nil)
				w.turn(int(p.Leader - 1))
			}
		}
		w.run(500 * time.Millisecond)
		keys = nil
		for id, own := range sent {
			if r, ok := w.replies[id]; !ok || r.Err != nil {
				keys = append(keys, own...)
			}
		}
		if slices.Sort(keys); len(keys) == 0 {
			return
		}
	}
	w.t.Fatalf("the keys %v cannot be written", keys)
}

// load writes all keys in the given order.
func (w *loaded) load(keys []int, size int) {
	for batch := range slices.Chunk(keys, loadedRows) {
		w.write(slices.Sorted(slices.Values(batch)), size)
	}
}

func ascending(from, to int) (keys []int) {
	for k := from; k < to; k++ {
		keys = append(keys, k)
	}
	return keys
}

// wantExact checks that the reported and the stored sizes of all partitions become exact.
func (w *loaded) wantExact() {
	w.t.Helper()
	w.run(75 * time.Second)
	for _, p := range w.partitions() {
		for i, e := range w.engines {
			m, err := e.Measure(p.Descriptor.Span, 0)
			_, stored, _ := w.nodes[i].StoredBytes(p.Descriptor.Partition)
			if err != nil || p.Keys != m.Keys || p.Bytes != m.Bytes || stored != m.Bytes+m.OldBytes {
				w.t.Errorf("partition %d reports %d keys and %d bytes, and stores %d on node %d, but has %+v, %v",
					p.Descriptor.Partition, p.Keys, p.Bytes, stored, i+1, m, err)
			}
		}
	}
}

// TestLoadIsCountedOnce shows rule S24. The estimates split a load evenly, and keep up with it.
func TestLoadIsCountedOnce(t *testing.T) {
	const keys = 12_000
	for name, order := range map[string][]int{"ascending": ascending(0, keys), "random": rand.New(rand.NewPCG(3, 4)).Perm(keys)} {
		t.Run(name, func(t *testing.T) {
			w := newLoaded(t, 0)
			w.load(order, 100)
			var reported, stored, actual int64
			for _, p := range w.partitions() {
				m, err := w.engines[0].Measure(p.Descriptor.Span, 0)
				if err != nil || m.Bytes < loadedLimit/3 || m.Bytes > loadedLimit*5/4 {
					t.Errorf("partition %d holds %d bytes: %v", p.Descriptor.Partition, m.Bytes, err)
				}
				_, own, _ := w.nodes[0].StoredBytes(p.Descriptor.Partition)
				reported, stored, actual = reported+p.Keys, stored+own, actual+m.Bytes
			}
			if reported < keys*9/10 || reported > keys*11/10 || stored < actual*19/20 || stored > actual*21/20 {
				t.Errorf("%d of %d keys are reported, and %d of %d bytes count for quotas", reported, keys, stored, actual)
			}
			w.wantExact()
			if each := w.examined / len(w.nodes); each > keys*3/2 || w.walks > 0 {
				t.Errorf("each node has counted %d versions for %d keys, and %d splits have read all keys", each, keys, w.walks)
			}
		})
	}
}

// TestGarbageIsLocatedAfterASplit shows rule S24. The lower half has all the garbage, and the upper
// one keeps growing.
func TestGarbageIsLocatedAfterASplit(t *testing.T) {
	w := newLoaded(t, 0)
	for range 3 {
		w.load(ascending(0, 1000), 100)
	}
	for k := 1000; k < 6000; k += loadedRows {
		w.load(ascending(k, k+loadedRows), 100)
	}
	if len(w.partitions()) != 2 || w.walks > 0 {
		t.Fatalf("the partitions are %+v, and %d splits have read all keys", w.partitions(), w.walks)
	}
	for _, p := range w.partitions() {
		m, err := w.engines[0].Measure(p.Descriptor.Span, 0)
		if _, stored, _ := w.nodes[0].StoredBytes(p.Descriptor.Partition); err != nil || stored != m.Bytes+m.OldBytes {
			t.Errorf("partition %d accounts for %d bytes, but has %+v, %v", p.Descriptor.Partition, stored, m, err)
		}
	}
}

func TestOverwritesSplitNothing(t *testing.T) { overwritesSplitNothing(t) }

// overwritesSplitNothing shows rule S24 for a partition that is just below the limit.
func overwritesSplitNothing(t testing.TB) {
	w := newLoaded(t, 0)
	const keys = 4400
	w.load(ascending(0, keys), 100)
	w.run(20 * time.Second)
	before := w.partitions()[0]
	if before.Bytes < loadedLimit*19/20 {
		t.Fatalf("the partition has only %d bytes", before.Bytes)
	}
	for range 2 * keys / loadedRows {
		w.load(w.rng.Perm(keys)[:loadedRows], 100)
		if all := w.partitions(); len(all) != 1 || all[0].Bytes != before.Bytes || all[0].Keys != keys {
			t.Fatalf("overwrites have turned %+v into %+v", before, all)
		}
	}
}

func TestEstimatesNoticeOtherChanges(t *testing.T) { estimatesNoticeOtherChanges(t) }

// estimatesNoticeOtherChanges shows rule S24: a queue never splits, and growing values do.
func estimatesNoticeOtherChanges(t testing.TB) {
	w := newLoaded(t, 0)
	const length, total = 2000, 8000
	w.load(ascending(0, length), 100)
	for k := length; k < total; k += loadedRows {
		w.load(ascending(k, k+loadedRows), 100)
		w.load(ascending(k-length, k-length+loadedRows), -1)
	}
	if all := w.partitions(); len(all) != 1 {
		t.Fatalf("a queue of half the limit has split: %+v", all)
	}
	w.load(ascending(total-length, total), 400)
	if w.run(3 * time.Second); len(w.partitions()) == 1 {
		t.Fatalf("values that have grown beyond the limit did not split: %+v", w.partitions())
	}
	w.wantExact()
}

func TestPassesWaitForABoundedTime(t *testing.T) { passesWaitForABoundedTime(t) }

// passesWaitForABoundedTime shows rule S24: garbage is counted within its retention, although writes
// never stop and the estimate stays right.
func passesWaitForABoundedTime(t testing.TB) {
	const retention, hot = 40 * time.Second, 100
	w := newLoaded(t, retention)
	w.load(ascending(0, 3000), 100)
	w.run(20 * time.Second)
	for end := w.now.Add(retention); w.now < end; {
		w.load(ascending(0, hot), 100)
	}
	for i, n := range w.nodes {
		if found := n.loop.replicas[w.partitions()[0].Descriptor.Partition].sizing.found; found.Garbage == 0 {
			t.Errorf("node %d has not counted any garbage: %+v", i+1, found.Measured)
		}
	}
}

// TestSlowWritesLeaveNoEstimate shows rule S24 for a single write that is picked as a sample, and so
// stands for far more than has been written since the last pass.
func TestSlowWritesLeaveNoEstimate(t *testing.T) {
	w := newLoaded(t, 0)
	w.load(ascending(0, 3000), 1)
	p := w.partitions()[0].Descriptor.Partition
	leader, _ := w.leads(p)
	n := w.nodes[leader]
	r := n.loop.replicas[p]
	for k, sampled := 3000, false; !sampled; k++ {
		n.maintenance.sizes.hurry(r)
		w.run(time.Second)
		w.write([]int{k}, 20)
		sampled = r.sizing.estimate.lastAt != 0
	}
	w.wantExact()
}

// TestSplitHidesNothingFromQuotas shows rule S24 for garbage that is all in the half that stays busy.
func TestSplitHidesNothingFromQuotas(t *testing.T) {
	const keys, hot = 4000, 3600
	w := newLoaded(t, 0)
	leader, _ := w.leads(kv.SystemPartition)
	ask := func(req *kv.AdminRequest) {
		if r := w.tell(leader, req); r.Err != nil {
			t.Fatal(r.Err)
		}
	}
	ask(&kv.AdminRequest{Policy: &kv.PolicyRequest{Quota: &kv.SetQuota{Keyspace: core.DefaultKeyspace, BytesMax: 1 << 30}}})
	w.load(ascending(0, keys), 100)
	w.run(40 * time.Second)
	w.load(ascending(hot, keys), 100)
	ask(&kv.AdminRequest{Split: &kv.Split{Keyspace: core.DefaultKeyspace, Key: fmt.Appendf(nil, "key%06d", hot)}})
	for range 120 {
		w.load(ascending(hot, hot+loadedRows), 100)
	}
	var stored, actual int64
	for _, p := range w.partitions() {
		m, err := w.engines[0].Measure(p.Descriptor.Span, 0)
		if err != nil {
			t.Fatal(err)
		}
		_, own, _ := w.nodes[0].StoredBytes(p.Descriptor.Partition)
		stored, actual = stored+own, actual+m.Bytes+m.OldBytes
	}
	if stored < actual {
		t.Errorf("a minute after the split, %d of %d bytes count for the quota", stored, actual)
	}
}
