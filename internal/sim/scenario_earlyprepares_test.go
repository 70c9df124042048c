package sim

import (
	"testing"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/partition"
)

// TestCopyAlone checks that an early Prepare whose anchor does not exist blocks no read, and blocks
// a write only briefly.
func TestCopyAlone(t *testing.T) {
	q := newQuiet(t, partition.TwoPhase)
	q.place([]kv.NodeID{1, 2, 3})
	k := q.w.key(0, "key", 0)
	at, ok := q.s.Map.Find(k, false)
	if !ok {
		t.Fatalf("the map has no partition of %x", k)
	}
	locked := false
	q.w.send(at.Leader, &kv.Request{Partition: at.Descriptor.Partition, Prepare: &kv.Prepare{
		Ahead:   true,
		Attempt: kv.Attempt{ID: kv.TxID{1}, Term: 1, AsOf: q.s.Observed(), Partition: 9999, Anchor: k},
		Writes:  q.w.puts([]kv.Key{k}),
	}}, nil, func(a answer) { locked = a.err == nil })
	q.wait(func() bool { return locked })

	began := q.w.now
	q.get(k)
	if took := q.w.now - began; took > 5*oneWay { // the request and the confirmation
		t.Errorf("the read has taken %d ms", took/ms)
	}
	q.put(k, kv.Expect{})
	if took := q.w.now - began; took > s {
		t.Errorf("the write has taken %d ms", took/ms)
	}
}
