package sim

import (
	"time"

	"github.com/kvd-db/kvd/internal/node"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/replication"
)

// Scenario describes a cluster, its workload, the frequency of each fault, and the traps. A fault
// whose field is zero never occurs.
type Scenario struct {
	Name  string
	About string // one line, which `kvd sim --describe` prints

	Shape
	Load    Load
	Network NetworkFaults
	Disk    DiskFaults
	Clients ClientFaults
	Process ProcessFaults
	Links   LinkFaults
	Lasting LastingFaults
	Traps   []Trap
	Script  Script
	Limits  Limits
}

// Script is a fixed sequence of events that random faults would be unlikely to produce.
type Script struct {
	Act  func(w *World)    // called when the faults begin
	Play func() *Violation // if set, drives single components instead of running a World
	// operate, if set, starts the machines itself, and replaces all phases of a run (site.go).
	operate func(*site)
}

// Shape describes the cluster of a scenario.
type Shape struct {
	Nodes, Partitions int
	Founders          int    // initial nodes, or 0 for all; a script adds the rest
	Zones             string // one letter per node; by default, each has its own zone
	HashPartitions    int    // partitions of the hash keyspace; 0 omits it
	Revisioned        int    // number of additional revisioned keyspaces
	Imports           bool   // the second revisioned keyspace imports the first
	Expiring          bool   // keys have lifetimes; Revisioned must be 1, for the leases
	Indexed           bool   // with Expiring: there is an expiry index, and without Upgrade the version stays 12
	Locators          bool   // with Indexed: nodes also maintain and query the expiry locators
	ClockPPM          int64
	Leases            bool // --read-mode=lease
	StoppingClocks    bool // a paused process's clocks stand still
	Routes            bool // links are connections, which can go through a relay (machine_links.go)
	LoopsMin          int  // each start picks LoopsMin to LoopsMax event loops; 0 means 1
	LoopsMax          int
	// Capacity is the number of requests per second that saturates an event loop. If it is 0,
	// utilization is not measured, and no leader moves because of load.
	Capacity int
	Params   func(*replication.Params) // if set, adjusts the defaults
	Node     func(*node.Config)
	Upgrade  bool          // some machines start with an older release
	Duration time.Duration // default length of the fault phase

	// boots starts machines through package lifecycle (machine_host.go), and excludes Routes. Few
	// scenarios set it, because witnesses would hide bugs in the other defenses against lost records.
	boots bool

	charged bool   // event loops are charged CPU time (machine_cpu.go); no full disks
	joined  bool   // all machines join before the keyspaces are created
	direct  bool   // timestamps are routed as in a small cluster, for comparison
	seed    uint64 // set by Run

	largeNode kv.NodeID // reports more CPUs than the others; 0 for none
	refuses   bool      // saturated nodes report that they refuse requests
	geography geography
	installs  []install // with Upgrade: machines begin on the previous release, and each later start picks one of these
}

// LogDiskFaults configures faults of a log's disk. Intervals are the mean times between faults.
type LogDiskFaults struct {
	Stall    time.Duration // the disk hangs for up to StallMax
	StallMax time.Duration
	SyncFail time.Duration // the next sync of the log fails, which ends the process
	Full     time.Duration // the disk is full for up to StallMax
}

// ProcessFaults configures faults of whole processes. Intervals are the mean times between faults.
type ProcessFaults struct {
	Crash     time.Duration // one machine crashes and loses its unsynced data
	CrashAll  time.Duration // all machines crash at once
	DownMax   time.Duration // longest downtime; most restarts are much faster
	Pause     time.Duration // a process pauses; half of the pauses target a leader
	LoopStall time.Duration // one event loop stalls while its process continues
	PauseMax  time.Duration
	LogDiskFaults
	Engine   EngineFaults
	Flush    time.Duration // an engine flushes without a request from the node
	Transfer time.Duration // a leadership moves to a random voter
	Move     time.Duration // a replica moves to another node
	Split    time.Duration // a partition splits at a random key
	Duty     time.Duration // a node is drained, or begins to leave, for a while
	WallJump time.Duration // a wall clock is set wrong by up to an hour
}

// LinkFaults configures faults of the links between two nodes, or of all links of one node.
type LinkFaults struct {
	// Cut is the mean time between cuts. A cut affects a pair of nodes or a whole node, in one or
	// both directions, and may spare heartbeats.
	Cut    time.Duration
	CutMax time.Duration
	Slow   time.Duration
	SlowBy time.Duration
	// Firewall is the mean time between faults that block, for up to CutMax, only the connections that
	// one node opens to another. It needs Shape.Routes.
	Firewall time.Duration
}

// Limits holds the bounds that a scenario checks in addition to the general invariants.
type Limits struct {
	Heal   time.Duration // time until every partition accepts writes after the faults end
	Wait   time.Duration // duration of a transaction in the contention workloads
	Copies int           // snapshots per replica; 0 disables the check, noCopies allows none
	Gap    time.Duration // time between a partition's acknowledged writes; 0 disables the check
	Budget Budget
	time   timeLimit
}

const noCopies = -1
