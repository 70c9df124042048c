package core

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/placement"
)

// busyCluster is a cluster of three nodes, with eight partitions that receive requests. Each node's
// CPU use follows from the partitions that it leads.
type busyCluster struct {
	*fakeCluster
	draw     map[kv.NodeID]time.Duration
	requests map[kv.PartitionID]int // per second
	draws    map[kv.PartitionID]int // timestamp requests per second
	cost     int                    // requests per second that use a thousandth of a node's CPUs
	writers  func() []placement.WriteShare
	silent   bool // no node sends load reports
	leaders  map[kv.PartitionID]kv.NodeID
	movedAt  map[kv.PartitionID]kv.Instant
	moves    int
}

func newBusyCluster(t testing.TB, opts Options) *busyCluster {
	opts.Self = 1
	b := &busyCluster{
		fakeCluster: newFakeCluster(t, opts), cost: 100, movedAt: map[kv.PartitionID]kv.Instant{},
		requests: map[kv.PartitionID]int{}, draws: map[kv.PartitionID]int{}, leaders: map[kv.PartitionID]kv.NodeID{},
		writers: func() []placement.WriteShare { return nil },
	}
	b.oracleOn(1)
	b.found(3, 3, func(i int) string { return fmt.Sprintf("zone=%d", i) })
	b.run(2 * time.Second)
	b.admin(&kv.AdminRequest{CreateKeyspace: &kv.CreateKeyspace{Name: "busy", Scheme: kv.SchemeHash, Partitions: 8}})
	b.run(10 * time.Second)
	return b
}

// oracleOn gives one node a low latency for timestamp requests.
func (b *busyCluster) oracleOn(n kv.NodeID) {
	b.draw = map[kv.NodeID]time.Duration{1: time.Millisecond, 2: time.Millisecond, 3: time.Millisecond}
	b.draw[n] = 20 * time.Microsecond
}

// ask sets the rates of requests and of timestamp requests of every busy partition.
func (b *busyCluster) ask(requests, draws int) {
	for p := range b.parts {
		if p > kv.SystemPartition+1 {
			b.requests[p], b.draws[p] = requests, draws
		}
	}
}

func (b *busyCluster) cpu(n kv.NodeID) int {
	all := 0
	for id, p := range b.parts {
		if p.leader == n {
			all += b.requests[id]
		}
	}
	return min(1000, 20+all/b.cost)
}

// live advances time, and fails if a leader moves twice in a minute.
func (b *busyCluster) live(d time.Duration) {
	b.t.Helper()
	for end := b.now.Add(d); b.now < end; {
		b.step()
		if !b.silent && b.now/kv.Instant(50*time.Millisecond)%10 == 0 {
			b.reportLoads()
		}
		for _, id := range slices.Sorted(maps.Keys(b.parts)) {
			now, was := b.parts[id].leader, b.leaders[id]
			if b.leaders[id] = now; was == 0 || now == was || b.requests[id] == 0 {
				continue
			}
			if at, before := b.movedAt[id]; before && b.now-at < kv.Instant(time.Minute) {
				b.t.Fatalf("the leader of partition %d moved twice in %v", id, time.Duration(b.now-at))
			}
			b.movedAt[id] = b.now
			b.moves++
		}
	}
}

func (b *busyCluster) reportLoads() {
	for _, n := range slices.Sorted(maps.Keys(b.nodes)) {
		r := &LoadReport{CPU: b.cpu(n), OracleLatency: b.draw[n]}
		for _, id := range slices.Sorted(maps.Keys(b.parts)) {
			if b.parts[id].leader == n && b.requests[id] > 0 {
				r.Partitions = append(r.Partitions, PartitionLoad{Partition: id, Requests: b.requests[id], TimestampRequests: b.draws[id], Writers: b.writers()})
			}
		}
		b.m.LoadReport(n, r)
	}
}

// led returns how many of the busy partitions each node leads.
func (b *busyCluster) led() (n [4]int) {
	for id, p := range b.parts {
		if id > kv.SystemPartition+1 {
			n[p.leader]++
		}
	}
	return n
}

func TestLeadersGatherAtTheOracle(t *testing.T) {
	b := newBusyCluster(t, Options{})
	b.ask(200, 200) // a client that writes all the time
	b.live(5 * time.Second)
	if led := b.led(); led[1] != 8 {
		t.Errorf("after 5 s the nodes lead %v partitions", led[1:])
	}
	b.live(5 * time.Minute)
	if led := b.led(); led[1] != 8 || b.moves > 8 {
		t.Errorf("after 5 minutes the nodes lead %v partitions, %d leaders have moved", led[1:], b.moves)
	}
	b.oracleOn(2) // the core has another leader
	b.live(70 * time.Second)
	if led := b.led(); led[2] != 8 {
		t.Errorf("after the oracle has moved to node 2, the nodes lead %v partitions", led[1:])
	}
}

func TestOnlyFrequentWritersGatherOnAFastNetwork(t *testing.T) {
	b := newBusyCluster(t, Options{})
	b.draw = map[kv.NodeID]time.Duration{1: 70 * time.Microsecond, 2: 80 * time.Microsecond, 3: 90 * time.Microsecond}
	oracle := b.parts[kv.SystemPartition].leader
	b.draw[oracle] = 20 * time.Microsecond
	for i, step := range []struct {
		draws    int
		lasts    time.Duration
		gathered bool
	}{
		{frequentTimestampRate - 1, 10 * time.Second, false},
		{frequentTimestampRate, time.Second, false}, // a burst
		{1, 10 * time.Second, false},
		{frequentTimestampRate, 10 * time.Second, true},
		{1, 4 * time.Minute, true},
		{1, 2 * time.Minute, false},
	} {
		b.ask(step.draws, step.draws)
		b.live(step.lasts)
		if led := b.led(); step.gathered && led[oracle] != 8 || !step.gathered && led[oracle] > 4 {
			t.Fatalf("after step %d the nodes lead %v partitions", i, led[1:])
		}
	}
}

// TestOverloadedNodeGivesLeadersAway raises the load while all leaders are on one node.
func TestOverloadedNodeGivesLeadersAway(t *testing.T) {
	b := newBusyCluster(t, Options{})
	b.ask(200, 200)
	b.live(5 * time.Second)
	b.ask(9800, 4000) // 98 thousandths each: 804 on node 1
	reader := kv.PartitionID(5)
	b.draws[reader] = 0
	b.live(8 * time.Second)
	if led := b.led(); led[1] != 8 {
		t.Errorf("before it has been overloaded for long, the nodes lead %v partitions", led[1:])
	}
	b.live(time.Minute)
	if led := b.led(); led[1] != 5 || b.parts[reader].leader == 1 || b.cpu(1) > cpuLow {
		t.Errorf("the nodes lead %v partitions, and node %d the one without draws; node 1 is in use to %d thousandths", led[1:], b.parts[reader].leader, b.cpu(1))
	}
	moves := b.moves
	b.live(10 * time.Minute)
	if b.moves != moves {
		t.Errorf("%d leaders have moved after all had settled", b.moves-moves)
	}
}

// TestNodeIsRelievedWhereNobodyHasRoom raises the load until it is too high for all nodes but one.
func TestNodeIsRelievedWhereNobodyHasRoom(t *testing.T) {
	b := newBusyCluster(t, Options{})
	b.ask(200, 200)
	b.live(5 * time.Second)
	b.ask(25_000, 25_000) // a quarter of a node each
	b.live(3 * time.Minute)
	if led := b.led(); slices.Max(led[1:]) > 3 {
		t.Errorf("the nodes lead %v partitions, each of which takes a quarter of a node", led[1:])
	}
	moves := b.moves
	b.live(10 * time.Minute)
	if b.moves != moves {
		t.Errorf("%d leaders have moved after all had settled", b.moves-moves)
	}
}

// TestLeadersGatherWhileThereIsRoom starts with a load that is too high for one node.
func TestLeadersGatherWhileThereIsRoom(t *testing.T) {
	b := newBusyCluster(t, Options{})
	b.ask(9800, 9800)
	b.live(10 * time.Minute)
	if led := b.led(); led[1] < 4 || b.cpu(1) > cpuLow || b.moves > 8 {
		t.Errorf("the nodes lead %v partitions, node 1 is in use to %d thousandths, %d leaders have moved", led[1:], b.cpu(1), b.moves)
	}
}

// TestLeadersAreSpreadWithoutLoads checks that leaders are balanced by count if no load is
// reported, or if Options.Spread is set.
func TestLeadersAreSpreadWithoutLoads(t *testing.T) {
	for name, opts := range map[string]Options{"nobody reports loads": {}, "leaders are to be spread": {Spread: true}} {
		t.Run(name, func(t *testing.T) {
			b := newBusyCluster(t, opts)
			b.silent = !opts.Spread
			b.ask(200, 200)
			b.live(2 * time.Minute)
			if led := b.led(); slices.Max(led[1:]) > 4 || b.moves > 2 {
				t.Errorf("the nodes lead %v partitions, %d leaders have moved", led[1:], b.moves)
			}
		})
	}
}

// TestAdministratorsMoveStays checks that an administrator's leader move is not undone at once,
// either for load or for leader counts.
func TestAdministratorsMoveStays(t *testing.T) {
	for _, draws := range []int{0, 200} {
		b := newBusyCluster(t, Options{})
		b.ask(draws, draws)
		b.live(time.Minute)
		var moved []kv.PartitionID
		for _, id := range slices.Sorted(maps.Keys(b.parts)) {
			if p := b.parts[id]; id > kv.SystemPartition+1 && p.leader != 3 && len(moved) < 4 {
				b.m.LeaderMoved(LeaderMoved{Partition: id})
				p.leader = 3
				p.term++
				moved = append(moved, id)
			}
		}
		b.movedAt, b.leaders = map[kv.PartitionID]kv.Instant{}, map[kv.PartitionID]kv.NodeID{}
		b.report(3)
		b.live(55 * time.Second)
		for _, id := range moved {
			if b.parts[id].leader != 3 {
				t.Errorf("%d draws a second: partition %d was moved back in less than a minute", draws, id)
			}
		}
		b.live(30 * time.Second)
		if led := b.led(); draws > 0 && led[1] != 8 || draws == 0 && slices.Max(led[1:]) > 4 {
			t.Errorf("%d draws a second: after a while the nodes lead %v partitions", draws, led[1:])
		}
	}
}

// TestLeadersStayBetweenEqualRegions checks that leaders do not move back and forth between two
// distant regions that write at nearly the same rate.
func TestLeadersStayBetweenEqualRegions(t *testing.T) {
	b := newBusyCluster(t, Options{})
	b.draw[2], b.draw[3] = 30*time.Millisecond, 30*time.Millisecond
	rng := rand.New(rand.NewPCG(1, 2))
	b.writers = func() []placement.WriteShare {
		second := 450 + rng.IntN(100)
		return []placement.WriteShare{{Locality: "zone=2", Share: second}, {Locality: "zone=3", Share: 1000 - second}}
	}
	b.ask(200, 20)
	b.live(2 * time.Minute)
	moves, led := b.moves, b.led()
	if led[1] > 0 {
		t.Errorf("the nodes lead %v partitions, but nobody writes near the first", led[1:])
	}
	b.live(10 * time.Minute)
	if b.moves != moves {
		t.Errorf("%d leaders have moved after all had settled", b.moves-moves)
	}
}
