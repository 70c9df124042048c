//lint:file-ignore SA1019 The deprecated names are the subject of this file.

package api

import (
	"io"
	"net"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"google.golang.org/grpc"

	"github.com/kvd-db/kvd/host"
	"github.com/kvd-db/kvd/host/door"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
	"github.com/kvd-db/kvd/node"
	"github.com/kvd-db/kvd/partition"
	"github.com/kvd-db/kvd/placement"
	"github.com/kvd-db/kvd/sim"
)

// Types that moved to another package still fit the signatures that mention them.
var (
	_ func(*partition.Partition, partition.RequestID, *kv.Request)           = (*partition.Partition).Request
	_ func(*partition.Partition, *partition.ReadTask, *partition.ReadResult) = (*partition.Partition).ReadDone
	_ func(*partition.Partition) partition.Load                              = (*partition.Partition).Load
	_ func(*mvcc.ReplicaState) *partition.Machine                            = partition.NewMachine
	_ func(*node.Node, kv.Instant, partition.RequestID, *kv.Request)         = (*node.Node).Request

	_ = node.Read{Task: &partition.ReadTask{Lookup: &partition.Lookup{}}, Result: &partition.ReadResult{}}
)

func TestDoorsServeAProtocol(t *testing.T) {
	greet := func(c net.Conn) { _, _ = io.WriteString(c, "hello") }
	h, err := host.Open(host.Options{
		Data: t.TempDir(), Listen: "127.0.0.1:0", Log: hclog.NewNullLogger(),
		Storage: host.Storage{CacheBytes: 8 << 20, MemTableBytes: 4 << 20, LogSegmentBytes: 4 << 20, ReserveBytes: 1 << 20},
		Doors: func(grpc.ServiceRegistrar, *host.Host) door.Plain {
			return door.Plain{"TEST": door.Protocol{Serve: greet, ConnsMax: 1}}
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	defer h.Close()
	if err := h.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	c, err := net.Dial("tcp", h.Address())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	_, _ = io.WriteString(c, "TEST") // a failure shows in the read
	if got, err := io.ReadAll(c); string(got) != "hello" {
		t.Errorf("got %q, %v", got, err)
	}
}

func TestReluctantNodesAreChosenLast(t *testing.T) {
	got := placement.Choose([]placement.Candidate{{Node: 1, Reluctant: true}, {Node: 2, Replicas: 9}}, nil, 2)
	if !slices.Equal(got, []kv.NodeID{2, 1}) {
		t.Errorf("chose %v", got)
	}
}

func TestScenarioFieldsKeepTheirEffect(t *testing.T) {
	digest := func(edit func(*sim.Load, *sim.ProcessFaults)) uint64 {
		s := sim.Find(sim.Names()[0])
		edit(&s.Load, &s.Process)
		r, err := sim.Run(sim.Config{Seed: 1, Scenario: s, Duration: time.Second})
		if err != nil {
			t.Fatal(err)
		}
		return r.Digest
	}
	const ms = 1e6
	stalls := sim.DiskTroubles{Stall: 300 * time.Millisecond, StallMax: 200 * time.Millisecond}
	old := digest(func(l *sim.Load, p *sim.ProcessFaults) {
		l.CopyPatience, l.PatienceMin, l.PatienceMax, p.DiskTroubles = 150*ms, 100*ms, 300*ms, stalls
	})
	renamed := digest(func(l *sim.Load, p *sim.ProcessFaults) {
		l.CopyTimeout, l.TimeoutMin, l.TimeoutMax, p.LogDiskFaults = 150*ms, 100*ms, 300*ms, stalls
	})
	if unset := digest(func(*sim.Load, *sim.ProcessFaults) {}); old != renamed || old == unset {
		t.Errorf("digests: %x with the old names, %x with the new ones, %x with neither", old, renamed, unset)
	}
}
