package partition_test

import (
	"fmt"
	"time"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
	"github.com/kvd-db/kvd/partition"
	"github.com/kvd-db/kvd/partition/view"
)

// node is the minimal environment of a Partition.
type node struct {
	observed kv.Timestamp
	p        *partition.Partition
	engine   *mvcc.Engine
}

func (n *node) RequestTimestamp(_ *partition.Partition, token uint64) { fmt.Println("draw", token) }
func (n *node) ApplyNow(*partition.Partition)                         { fmt.Println("what is committed is to be applied now") }

func (n *node) Propose(*partition.Partition)              { fmt.Println("commands are queued") }
func (n *node) Closed(*partition.Partition, kv.Timestamp) {}
func (n *node) Now() kv.Instant                           { return 0 }
func (n *node) Farthest() time.Duration                   { return 0 }
func (n *node) Observed() kv.Timestamp                    { return n.observed }

func (n *node) Call(*partition.Partition, uint64, kv.PartitionID, *kv.Request) {}

func (n *node) Leads(kv.PartitionID) bool { return false }

func (n *node) Read(t *view.Task) {
	if t.Serve {
		fmt.Println("a read that is an answer")
		return
	}
	r, err := n.engine.NewReader()
	if err != nil {
		panic(err)
	}
	defer r.Close()
	n.p.ReadDone(t, t.Execute(r)) // the new leader's scan for locks
}

func (n *node) Reply(id partition.RequestID, resp *kv.Response, err *kv.Error) {
	if err != nil {
		fmt.Println("request", id, "failed:", err.Kind)
		return
	}
	fmt.Println("request", id, "committed at", uint64(resp.Timestamp))
}

// A put needs one timestamp and one log entry, and gets its response when the entry is committed.
func ExamplePartition() {
	engine, err := mvcc.Open(mvcc.Options{Dir: "state", FS: mvcc.NewMemFS()})
	if err != nil {
		panic(err)
	}
	defer engine.Close()
	n := &node{observed: 100, engine: engine}
	p := partition.New(7, partition.Options{}, n)
	n.p = p
	p.Lead(3, &kv.Descriptor{Partition: 7, Span: kv.Span{Start: kv.Key("a"), End: kv.Key("z")}}, 0, 0)

	p.Request(1, &kv.Request{Commit: &kv.Commit{
		ID: kv.TxID{1}, Term: 3, AsOf: 100,
		Writes: []kv.Write{{Kind: kv.WritePut, Key: kv.Key("k"), Value: []byte("v")}},
	}})
	p.DeliverTimestamp(0, 101)
	data := p.TakeProposal(1 << 20)
	fmt.Println("an entry of", len(data), "bytes")
	p.Committed(3, 12)
	p.Applied(12, 0, 0)

	p.Request(2, &kv.Request{Read: &kv.Read{Keys: []kv.Key{kv.Key("k")}}})
	// Output:
	// draw 0
	// commands are queued
	// an entry of 41 bytes
	// request 1 committed at 101
	// a read that is an answer
}
