package core

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/placement"
)

// fakeCluster simulates the environment of a machine: its log, the nodes, and the leaders of the
// partitions. The nodes carry out their orders, so that the tests check only the core's decisions.
type fakeCluster struct {
	t     testing.TB
	m     *Machine
	opts  Options
	now   kv.Instant
	wall  int64
	nodes map[kv.NodeID]*fakeNode
	parts map[kv.PartitionID]*fakePart
	fakeLog
	fakeNet
	fakeClient
}

// fakeLog holds the log of the system partition and the keys that it has written.
type fakeLog struct {
	term    kv.Term
	queue   [][]byte // proposed, not committed
	entries []fakeEntry
	keys    map[string]string // the engine's system keys
}

// fakeNet carries orders to nodes.
type fakeNet struct {
	orders []fakeOrder // in flight
	sent   int

	retained map[kv.NodeID]Retain  // newest, by node
	advanced map[kv.NodeID]Advance // newest, by node

	lossy int                             // one in this many orders is lost; 0 means none
	fails func(*fakePart, kv.NodeID) bool // whether a leader move fails; nil means never
}

// fakeClient records the machine's responses.
type fakeClient struct {
	trace   []string
	replies map[RequestID]fakeReply
	nextID  RequestID
}

type fakeEntry struct {
	index kv.LogIndex
	term  kv.Term
	data  []byte
}

type fakeNode struct {
	alive, draining bool
	slow, unflushed bool // its disk is slow; it confirms no freeze
	resting         bool
	held            map[ReplicaRef]bool
	damaged         map[ReplicaRef]bool
	dropped         map[ReplicaRef]bool
}

type fakePart struct {
	unsealable bool // with unresolved: its seal does not commit either
	desc       *kv.Descriptor
	leader     kv.NodeID
	term       kv.Term
	bytes      int64
	skew       kv.Skew // why it finds no key for a split

	unresolved bool // it does not drain
	copying    bool // its learners do not catch up
}

type fakeOrder struct {
	to    kv.NodeID
	order Order
}

type fakeReply struct {
	resp *kv.AdminResponse
	err  *kv.Error
}

func newFakeCluster(t testing.TB, opts Options) *fakeCluster {
	opts.ownClockOnly = true
	f := &fakeCluster{
		t: t, opts: opts, nodes: map[kv.NodeID]*fakeNode{}, parts: map[kv.PartitionID]*fakePart{},
		now: kv.Instant(time.Hour), wall: 1_700_000_000_000,
	}
	f.retained, f.advanced = map[kv.NodeID]Retain{}, map[kv.NodeID]Advance{}
	f.keys, f.replies = map[string]string{}, map[RequestID]fakeReply{}
	f.m = New(opts, f)
	return f
}

func (f *fakeCluster) say(format string, args ...any) {
	f.trace = append(f.trace, fmt.Sprintf(format, args...))
}

func (f *fakeCluster) Propose(cmd []byte) {
	p, err := decodeCommand(cmd)
	if err != nil {
		f.t.Fatalf("proposed an undecodable command: %v", err)
	}
	f.say("propose %s", commandString(p.command))
	f.queue = append(f.queue, cmd)
}

func (f *fakeCluster) Order(to kv.NodeID, o Order) {
	f.say("order to %d: %s", to, orderString(o))
	f.orders = append(f.orders, fakeOrder{to, o})
}

func (f *fakeCluster) Grant(to kv.NodeID, g TimestampGrant) {
	f.say("grant to %d: seq=%d first=%d+%d count=%d", to, g.Seq, g.First.UnixMillis()-1_700_000_000_000, g.First.Counter(), g.Count)
}

func (f *fakeCluster) Retain(to kv.NodeID, r Retain) { f.retained[to] = r }

func (f *fakeCluster) Advance(to kv.NodeID, a Advance) { f.advanced[to] = a }

func (f *fakeCluster) Reply(id RequestID, resp *kv.AdminResponse, err *kv.Error) {
	if _, twice := f.replies[id]; twice {
		f.t.Fatalf("request %d was answered twice", id)
	}
	f.replies[id] = fakeReply{resp, err}
	if err != nil {
		f.say("reply %d: %v", id, err)
		return
	}
	f.say("reply %d: %s", id, responseString(resp))
}

// commit applies everything proposed as one entry.
func (f *fakeCluster) commit() {
	if len(f.queue) == 0 {
		return
	}
	data := PackCommands(f.queue)
	f.queue = nil
	f.apply(data)
}

func (f *fakeCluster) apply(data []byte) []Write {
	e := fakeEntry{index: kv.LogIndex(len(f.entries) + 2), term: f.term, data: data}
	f.entries = append(f.entries, e)
	writes, err := f.m.Apply(e.index, e.term, e.data)
	if err != nil {
		f.t.Fatal(err)
	}
	putAll(f.keys, writes)
	return writes
}

func putAll(keys map[string]string, writes []Write) {
	for _, w := range writes {
		if w.Value == nil {
			delete(keys, w.Key)
		} else {
			keys[w.Key] = string(w.Value)
		}
	}
}

func loaded(t testing.TB, opts Options, sink Sink, keys map[string]string) *Machine {
	m := New(opts, sink)
	err := m.Load(func(yield func(string, []byte) bool) {
		for k, v := range keys {
			if !yield(k, []byte(v)) {
				return
			}
		}
	})
	if err != nil {
		t.Fatal(err)
	}
	return m
}

// elect makes the machine lead a new term. Uncommitted proposals are lost.
func (f *fakeCluster) elect() {
	f.m.EndLeadership()
	f.queue, f.orders = nil, nil
	f.term++
	f.m.Lead(f.term)
}

// found creates a cluster of n nodes.
func (f *fakeCluster) found(n, replicas int, locality func(i int) string) {
	var nodes []kv.NodeInfo
	for i := 1; i <= n; i++ {
		nodes = append(nodes, kv.NodeInfo{ID: kv.NodeID(i), Address: fmt.Sprintf("n%d:1", i), Locality: locality(i), Nonce: uint64(100 + i)})
	}
	nodes = ChooseCore(nodes)
	system := SystemDescriptor(nodes)
	for _, i := range nodes {
		f.addNode(i.ID)
		if r, ok := system.ReplicaOn(i.ID); ok {
			f.nodes[i.ID].held[ReplicaRef{kv.SystemPartition, r.ID}] = true
		}
	}
	f.parts[kv.SystemPartition] = &fakePart{desc: system}
	f.elect()
	if err := f.m.InitCluster(77, nodes, replicas, kv.VersionFloor); err != nil {
		f.t.Fatal(err)
	}
}

func (f *fakeCluster) addNode(n kv.NodeID) {
	f.nodes[n] = &fakeNode{alive: true, held: map[ReplicaRef]bool{}, damaged: map[ReplicaRef]bool{}, dropped: map[ReplicaRef]bool{}}
}

// step advances the cluster by 50 ms. Nodes report every 500 ms.
func (f *fakeCluster) step() {
	f.now += kv.Instant(50 * time.Millisecond)
	f.wall += 50
	f.commit()
	f.m.Tick(f.now, f.wall)
	f.plan()
	orders := f.orders
	f.orders = nil
	for _, o := range orders {
		if f.sent++; f.lossy != 0 && f.sent%f.lossy == 0 {
			continue
		}
		if n := f.nodes[o.to]; n != nil && n.alive {
			f.obey(o.to, n, o.order)
		}
	}
	f.electParts()
	if f.now/kv.Instant(50*time.Millisecond)%10 == 0 {
		for _, id := range slices.Sorted(maps.Keys(f.nodes)) {
			if f.nodes[id].alive {
				f.report(id)
			}
		}
	}
}

func (f *fakeCluster) plan() {
	if t := f.m.TakePlan(); t != nil {
		t.Run()
		f.m.Planned(t)
	}
}

// view returns the planner's current view of the cluster.
func (m *Machine) view() *placement.View {
	m.lead.plans.due = true
	t := m.TakePlan()
	defer m.Planned(t)
	return t.wholeView()
}

func (f *fakeCluster) run(d time.Duration) {
	for end := f.now.Add(d); f.now < end; {
		f.step()
	}
}

// obey carries out an order as a node does.
func (f *fakeCluster) obey(id kv.NodeID, n *fakeNode, o Order) {
	switch {
	case o.Create != nil:
		r, _ := o.Create.ReplicaOn(id)
		if f.parts[o.Create.Partition] == nil {
			f.parts[o.Create.Partition] = &fakePart{desc: o.Create}
		}
		f.make(id, n, ReplicaRef{o.Create.Partition, r.ID})
	case o.Join != nil:
		f.make(id, n, ReplicaRef{o.Join.Descriptor.Partition, o.Join.Replica})
	case o.Drop != nil:
		ref := ReplicaRef(*o.Drop)
		f.checkDrop(id, ref)
		delete(n.held, ref)
		delete(n.damaged, ref)
		n.dropped[ref] = true
		f.m.OrderDone(id, OrderDone{Partition: ref.Partition, Replica: ref.Replica, Dropped: true})
	case o.Seal != nil:
		if p := f.parts[o.Seal.Partition]; p != nil && p.leader == id && p.desc.Generation == o.Seal.Generation && !p.unresolved {
			f.m.TransactionReport(id, &TransactionReport{Drained: o.Seal.Partition})
		} else if p != nil && p.leader == id && p.unresolved && !p.unsealable {
			f.m.OrderDone(id, OrderDone{Partition: o.Seal.Partition, Dropped: true})
		}
	case o.ChangeReplicas != nil:
		f.change(id, o.ChangeReplicas)
	case o.Freeze != nil:
		f.freeze(o.Freeze)
	case o.Convert != nil:
		f.convert(id, o.Convert)
	case o.Split != nil:
		f.cut(id, o.Split)
	case o.MoveLeader != nil:
		p := f.parts[o.MoveLeader.Partition]
		if p == nil || p.leader != id || !f.nodes[o.MoveLeader.To].alive {
			f.m.OrderDone(id, OrderDone{Partition: o.MoveLeader.Partition, Err: "does not lead it, or the target does not answer"})
			return
		}
		if f.fails != nil && f.fails(p, o.MoveLeader.To) {
			return
		}
		p.leader = o.MoveLeader.To
		p.term++
		f.report(p.leader)
	}
}

func (f *fakeCluster) make(id kv.NodeID, n *fakeNode, ref ReplicaRef) {
	if n.dropped[ref] {
		f.m.OrderDone(id, OrderDone{Partition: ref.Partition, Replica: ref.Replica, Err: "this replica was dropped"})
		return
	}
	n.held[ref] = true
	f.m.OrderDone(id, OrderDone{Partition: ref.Partition, Replica: ref.Replica})
}

// checkDrop checks the most important rule: the core never drops a member of an existing partition,
// nor a replica that the partition does not know of yet.
func (f *fakeCluster) checkDrop(id kv.NodeID, ref ReplicaRef) {
	d, known := f.m.Descriptor(ref.Partition)
	if p := f.parts[ref.Partition]; !known && p != nil {
		// A replica that moved away for a merge may be dropped before the members are converted.
		moved := f.m.Retired(ref.Partition) && p.desc.NodeOf(ref.Replica) == 0 && ref.Replica < p.desc.NextReplica
		if _, ok := f.m.state.keyspace(p.desc.Keyspace); ok && !moved {
			f.t.Fatalf("node %d was told to drop partition %d, which a split has made", id, ref.Partition)
		}
	}
	if !known || f.m.state.phase(d) == phaseDropping {
		return
	}
	p := f.parts[ref.Partition]
	if p.desc.NodeOf(ref.Replica) != 0 || ref.Replica >= p.desc.NextReplica {
		f.t.Fatalf("node %d was told to drop replica %d of partition %d, which is a member", id, ref.Replica, ref.Partition)
	}
}

func (f *fakeCluster) change(id kv.NodeID, c *ReplicaChange) {
	p := f.parts[c.Partition]
	if p == nil || p.leader != id || c.Generation < p.desc.Generation {
		return
	}
	d := p.desc.Clone()
	r, has := d.ReplicaOn(c.Add)
	switch {
	case c.Add != 0 && !has:
		d.Replicas = append(d.Replicas, kv.Replica{ID: d.NextReplica, Node: c.Add, Role: kv.RoleLearner})
		d.NextReplica++
	case c.Learner, c.Remove == id && f.handOver(p):
		return
	case c.Add != 0 && r.Role == kv.RoleLearner:
		n := f.nodes[c.Add]
		if ref := (ReplicaRef{c.Partition, r.ID}); n == nil || !n.alive || !n.held[ref] || n.damaged[ref] {
			return // it has not caught up
		}
		for i := range d.Replicas {
			if d.Replicas[i].ID == r.ID {
				d.Replicas[i].Role = kv.RoleVoter
			}
		}
		d.Replicas = slices.DeleteFunc(d.Replicas, func(x kv.Replica) bool { return x.Node == c.Remove }) // one joint change
	default:
		old, there := d.ReplicaOn(c.Remove)
		if !there {
			return
		}
		d.Replicas = slices.DeleteFunc(d.Replicas, func(x kv.Replica) bool { return x.ID == old.ID })
	}
	d.Generation++
	p.desc = d
	f.electParts()
	if f.nodes[p.leader] != nil {
		f.report(p.leader)
	}
}

// handOver imitates a leader whose own replica is to be removed. It transfers its leadership, and
// ends the change with an error.
func (f *fakeCluster) handOver(p *fakePart) bool {
	for _, r := range p.desc.Replicas {
		if r.Node != p.leader && r.Role == kv.RoleVoter && f.sound(p.desc.Partition, r) {
			f.m.OrderDone(p.leader, OrderDone{Partition: p.desc.Partition, Err: "does not lead it any more"})
			p.leader, p.term = r.Node, p.term+1
			return true
		}
	}
	return false
}

// sound reports whether a replica can vote.
func (f *fakeCluster) sound(p kv.PartitionID, r kv.Replica) bool {
	n := f.nodes[r.Node]
	ref := ReplicaRef{p, r.ID}
	return n != nil && n.alive && n.held[ref] && !n.damaged[ref]
}

// electParts gives each partition with a quorum a leader: its first healthy voter, starting at a
// position derived from the partition's ID.
func (f *fakeCluster) electParts() {
	for _, id := range slices.Sorted(maps.Keys(f.parts)) {
		p := f.parts[id]
		var voters, sound []kv.Replica
		for _, r := range p.desc.Replicas {
			if r.Role == kv.RoleVoter {
				voters = append(voters, r)
				if f.sound(id, r) {
					sound = append(sound, r)
				}
			}
		}
		if len(sound) < len(voters)/2+1 {
			p.leader = 0
			continue
		}
		if !slices.ContainsFunc(sound, func(r kv.Replica) bool { return r.Node == p.leader }) {
			p.leader = sound[int(id)%len(sound)].Node
			p.term++
		}
	}
}

func (f *fakeCluster) report(id kv.NodeID) {
	n := f.nodes[id]
	r := &Report{Complete: true, Replicas: len(n.held), Bytes: int64(len(n.held)) << 20, Draining: n.draining, DiskSlow: n.slow, Resting: n.resting}
	for ref := range n.held {
		r.Held = append(r.Held, ref)
	}
	for ref := range n.damaged {
		r.Damaged = append(r.Damaged, ref)
	}
	byID := func(a, b ReplicaRef) int {
		return cmp.Or(cmp.Compare(a.Partition, b.Partition), cmp.Compare(a.Replica, b.Replica))
	}
	slices.SortFunc(r.Held, byID)
	slices.SortFunc(r.Damaged, byID)
	for _, pid := range slices.Sorted(maps.Keys(f.parts)) {
		if p := f.parts[pid]; p.leader == id {
			r.Leaders = append(r.Leaders, LeaderReport{Partition: pid, Term: p.term, Descriptor: p.desc, Applied: 10, Keys: 3, Bytes: cmp.Or(p.bytes, 300), Copied: f.copied(p)})
		}
	}
	f.m.Report(id, r)
}

// copied returns the value of LeaderReport.Copied.
func (f *fakeCluster) copied(p *fakePart) bool {
	behind := func(r kv.Replica) bool { return !f.sound(p.desc.Partition, r) }
	return voters(p.desc) == 1 && len(p.desc.Replicas) > 1 && !p.copying && !slices.ContainsFunc(p.desc.Replicas, behind)
}

func (f *fakeCluster) admin(req *kv.AdminRequest) RequestID {
	f.nextID++
	f.m.Admin(f.nextID, req)
	return f.nextID
}

func (f *fakeCluster) QueryClock(kv.NodeID, ClockQuery) {}
func (f *fakeCluster) ReplyClock(kv.NodeID, ClockReply) {}
