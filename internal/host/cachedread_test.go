package host

import (
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/kvd-db/kvd/internal/host/link"
	"github.com/kvd-db/kvd/internal/node"
	"github.com/kvd-db/kvd/internal/wal"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
	"github.com/kvd-db/kvd/partition/view"
	"github.com/kvd-db/kvd/replication"
)

// testLoop is a loop whose turns a test takes one by one, with a node that has a replica of partition 2. Nobody works
// off what it hands out but the test; its clock stands still between steps.
type testLoop struct {
	*loop
	t      *testing.T
	engine *mvcc.Engine
	now    atomic.Int64
	log    map[kv.LogIndex]wal.Entry
}

const (
	turnedPartition kv.PartitionID = 2
	turnedTerm      kv.Term        = 1 // of what the log has at the start
)

// newTestLoop has a replica with so many voters and a log of some entries, of which the engine has the first.
func newTestLoop(t *testing.T, voters int, entries kv.LogIndex) *testLoop {
	t.Helper()
	e, err := mvcc.Open(mvcc.Options{Dir: "state", FS: mvcc.NewMemFS(), CacheBytes: 8 << 20, MemTableBytes: 4 << 20})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := e.Close(); err != nil {
			t.Error(err)
		}
	})
	x := &testLoop{t: t, engine: e, log: map[kv.LogIndex]wal.Entry{}}
	x.now.Store(1)
	state := x.replica(voters)
	n, err := node.New(1, node.Config{
		Replication: replication.DefaultParams(), LogKeepBytes: 1 << 30, EntryCacheBytes: 1 << 20,
		ReadEntry: func(p wal.Position, e *wal.Entry) error { *e = x.log[kv.LogIndex(p.Offset)]; return nil },
	}, node.Identity{Node: 1, Incarnation: 1, Fresh: true, Info: kv.NodeInfo{ID: 1}}, node.Boot{
		Log:      &wal.Recovered{Groups: []*wal.GroupState{{Group: turnedPartition, View: x.view(entries)}}},
		Replicas: []mvcc.ReplicaState{state},
	})
	if err != nil {
		t.Fatal(err)
	}
	x.surround(n)
	return x
}

// surround makes the loop of a node, and where its effects go.
func (x *testLoop) surround(n *node.Node) {
	m := newMetrics()
	clock := &Clock{source: func() kv.Instant { return kv.Instant(x.now.Load()) }}
	x.loop = &loop{
		node: n, self: 1, inbox: newInbox(0, &budget{max: 100}, &newMetrics().requests), clock: clock, wall: time.Now,
		logger: hclog.NewNullLogger(), requests: requestTable{metrics: &m.requests},
	}
	x.tickTimer = tickTimer{ticker: time.NewTicker(time.Hour), tickEvery: tickInterval}
	x.t.Cleanup(x.ticker.Stop)
	x.all = loops{x.loop}
	x.executors = executors{
		disk:     &disk{work: newQueue[diskWork]()},
		applier:  &applier{engine: x.engine, lanes: []*applyLane{newApplyLane(nil)}, collects: []*queue[*node.CollectTask]{newQueue[*node.CollectTask]()}, wanted: make(chan struct{}, 1)},
		readers:  &readers{engine: x.engine, now: clock.Now},
		peers:    link.NewPeers(link.Options{Self: func() link.Handshake { return link.Handshake{} }, Lost: func(kv.NodeID) {}, Log: hclog.NewNullLogger()}),
		registry: func(kv.NodeInfo, []kv.NodeInfo) {},
	}
	x.t.Cleanup(x.executors.peers.Close)
}

// replica writes the state of a replica that has applied its first log entry.
func (x *testLoop) replica(voters int) mvcc.ReplicaState {
	x.t.Helper()
	conf := raftpb.EnsureConfState(&raftpb.ConfState{})
	desc := kv.Descriptor{Partition: turnedPartition, Keyspace: 1, Span: kv.Span{Start: kv.Key("a"), End: kv.Key("z")}, Generation: 1}
	for i := 1; i <= voters; i++ {
		conf.Voters = append(conf.Voters, uint64(i))
		desc.Replicas = append(desc.Replicas, kv.Replica{ID: kv.ReplicaID(i), Node: kv.NodeID(i), Role: kv.RoleVoter})
	}
	desc.NextReplica = kv.ReplicaID(voters + 1)
	s := mvcc.ReplicaState{Replica: 1, Applied: 1, AppliedTerm: turnedTerm, Descriptor: desc}
	var err error
	if s.ConfState, err = proto.Marshal(conf); err != nil {
		x.t.Fatal(err)
	}
	b := x.engine.NewBatch()
	if err := b.SetReplicaState(turnedPartition, &s); err != nil {
		x.t.Fatal(err)
	}
	x.commit(b)
	return s
}

func (x *testLoop) commit(b *mvcc.Batch) {
	x.t.Helper()
	if err := b.Commit(); err != nil {
		x.t.Fatal(err)
	}
}

// view is the log of the replica: all of its entries are committed.
func (x *testLoop) view(entries kv.LogIndex) *wal.View {
	v := wal.NewView(turnedPartition, nil)
	hard := &wal.HardState{Term: turnedTerm, Commit: entries}
	x.append(v, wal.Append{Group: turnedPartition, Mark: wal.Mark{Kind: wal.MarkCreate, Replica: 1, Index: 1, Term: turnedTerm}, HardState: hard})
	a := wal.Append{Group: turnedPartition, HardState: hard}
	for i := kv.LogIndex(2); i <= entries; i++ {
		a.Entries = append(a.Entries, wal.Entry{Index: i, Term: turnedTerm})
	}
	x.append(v, a)
	return v
}

func (x *testLoop) append(v *wal.View, a wal.Append) { v.Stored(&a, x.positions(&a)) }

// positions are where the log has what is appended.
func (x *testLoop) positions(a *wal.Append) []wal.Position {
	all := make([]wal.Position, len(a.Entries)+1)
	for i, e := range a.Entries {
		x.log[e.Index] = e
		all[i] = wal.Position{Segment: 1, Offset: uint32(e.Index), Len: 1}
	}
	all[len(a.Entries)] = wal.Position{Segment: 1, Offset: 1, Len: 1}
	return all
}

// next takes a turn. The clock stands still: no tick.
func (x *testLoop) next() {
	x.t.Helper()
	select {
	case <-x.inbox.wake:
	default:
		x.inbox.awake = true
	}
	x.inbox.take(&x.in, x.requests.ended)
	x.requests.ended = x.requests.ended[:0]
	x.iterate(x.clock.Now())
}

// tick takes a turn in which the node ticks.
func (x *testLoop) tick() {
	x.t.Helper()
	x.now.Add(int64(tickInterval))
	x.next()
}

// work does what a disk, an applier and readers would; the node answers what these have read.
func (x *testLoop) work() {
	x.t.Helper()
	for _, w := range x.pooled() {
		w.read.Run(x.engine)
		x.inbox.readsDone([]readDone{{read: w.read, request: w.request, back: true}})
	}
	for _, w := range x.executors.disk.work.takeMore(nil) {
		if a := w.append; a != nil {
			x.inbox.storedNow(stored{appends: []*replication.Append{a}, positions: [][]wal.Position{x.positions(&a.Log)}})
		}
	}
	applies := x.executors.applier.lanes[0].work.takeMore(nil)
	if err := node.RunApplies(x.engine, applies, nil, nil); err != nil {
		x.t.Fatal(err)
	}
	if len(applies) > 0 {
		x.inbox.appliedNow(applies)
	}
}

// leads makes the only replica lead. "k" is at hand, "cold" is not.
func leads(t *testing.T) *testLoop {
	t.Helper()
	x := newTestLoop(t, 1, 1)
	b := x.engine.NewBatch()
	for _, k := range []string{"cold", "k"} {
		if err := b.Put(kv.Key(k), 10, kv.TxID{1}, []byte("v")); err != nil {
			t.Fatal(err)
		}
	}
	x.commit(b)
	r, err := x.engine.NewReader()
	if err != nil {
		t.Fatal(err)
	}
	if _, _, err := r.Get(kv.Key("k"), mvcc.MaxTimestamp); err != nil {
		t.Fatal(err)
	}
	r.Close()
	var a keepingCaller
	x.ask(&a, get(turnedPartition, kv.Key("k")))
	for range 1000 {
		x.tick()
		x.work()
		if a.resp != nil {
			x.settle()
			return x
		}
	}
	t.Fatal("the only replica does not lead: ", &a)
	return nil
}

// settle takes turns, and does what they hand out, until nothing is left.
func (x *testLoop) settle() {
	x.t.Helper()
	for !x.trySleep() {
		x.next()
		x.work()
	}
}

// sleeps takes turns until the loop would sleep.
func (x *testLoop) sleeps() {
	x.t.Helper()
	for !x.trySleep() {
		x.next()
	}
}

// keepingCaller keeps its answer.
type keepingCaller struct {
	answers int
	resp    *kv.Response
	err     *kv.Error
}

func (k *keepingCaller) Answer(resp *kv.Response, err *kv.Error) {
	k.answers++
	k.resp, k.err = resp, err
}

func (k *keepingCaller) String() string {
	return fmt.Sprintf("%d answers, %+v, %v", k.answers, k.resp, k.err)
}

// ask adds a request to the inbox.
func (x *testLoop) ask(a kv.Caller, req *kv.Request) (id uint64) {
	s := &kv.Submission{Request: req, Caller: a}
	x.inbox.submit([]*kv.Submission{s})
	return s.Handle
}

// pooled takes what the pool of readers has.
func (x *testLoop) pooled() (all []readWork) {
	r := x.executors.readers
	for i := range r.queues {
		all = append(all, r.queues[i]...)
		r.queues[i] = nil
	}
	return all
}

// called opens a request, and so many serving reads of it whose guards do not hold.
func (x *testLoop) called(a kv.Caller, reads int) (*openRequest, []*node.Read) {
	x.t.Helper()
	const id = 1<<slotBits | 77
	req := get(turnedPartition, kv.Key("k"))
	term, c := x.term(), x.requests.add(id, &kv.Submission{Request: req, Caller: a}, nil)
	all := make([]*node.Read, reads)
	for i := range all {
		all[i] = &node.Read{Task: &view.Task{
			Request: id, Partition: turnedPartition, Term: term, Serve: true, Read: req.Read, At: mvcc.MaxTimestamp,
		}}
	}
	return c, all
}

// term is the one in which the replica leads.
func (x *testLoop) term() kv.Term {
	x.t.Helper()
	var a keepingCaller
	x.ask(&a, get(turnedPartition, kv.Key("k")))
	x.next()
	if a.resp == nil {
		x.t.Fatal(&a)
	}
	return a.resp.Term
}

func isV(r *kv.Response) bool {
	return r != nil && len(r.Rows) == 1 && string(r.Rows[0].Value) == "v"
}

// TestReadAtHandIsAnsweredInItsTurn if the lease holds, and no reader hears of it.
func TestReadAtHandIsAnsweredInItsTurn(t *testing.T) {
	x := leads(t)
	var a keepingCaller
	id := x.ask(&a, get(turnedPartition, kv.Key("k")))
	x.next()
	if a.answers != 1 || !isV(a.resp) {
		t.Errorf("after the turn: %v", &a)
	}
	if p := x.pooled(); len(p) > 0 || !x.carried.empty() {
		t.Errorf("the readers have %+v, the next turn %+v", p, x.carried)
	}
	if x.requests.get(id) != nil || x.requests.open != 0 {
		t.Error("the request is still open")
	}
}

// TestReadOfWhatIsNotAtHandGoesToThePool, with its request.
func TestReadOfWhatIsNotAtHandGoesToThePool(t *testing.T) {
	x := leads(t)
	var a keepingCaller
	id := x.ask(&a, get(turnedPartition, kv.Key("cold")))
	x.next()
	c, p := x.requests.get(id), x.pooled()
	if a.answers != 0 || c == nil || c.reading != 1 || len(p) != 1 || p[0].request != c || !x.carried.empty() {
		t.Fatalf("%v; the request is %+v, the readers have %+v, the next turn %+v", &a, c, p, x.carried)
	}
	p[0].read.Run(x.engine)
	reply, ok := p[0].read.Finish(x.clock.Now())
	if !ok {
		t.Fatal("the lease does not hold")
	}
	c.answer(reply.Response, reply.Err)
	x.sleeps()
	x.inbox.readsDone([]readDone{{read: p[0].read, request: c}})
	if x.inbox.awake {
		t.Error("the loop is woken for what is answered")
	}
	x.next()
	if !isV(a.resp) || x.requests.open != 0 {
		t.Errorf("%v, %d requests are open", &a, x.requests.open)
	}
}

// TestReadAtHandComesBackWithoutALease in the next turn, which follows at once; the node answers it when it has a proof.
func TestReadAtHandComesBackWithoutALease(t *testing.T) {
	x := leads(t)
	var a keepingCaller
	c, reads := x.called(&a, 1)
	x.startReads(&node.Effects{Reads: reads})
	if p := x.pooled(); a.answers != 0 || c.reading != 0 || len(p) > 0 || len(x.carried.reads) != 1 || x.carried.reads[0] != reads[0] {
		t.Fatalf("%v; the request has %d readers, the readers have %+v, the next turn %+v", &a, c.reading, p, x.carried)
	}
	if x.trySleep() {
		t.Error("the loop sleeps over it")
	}
	x.settle()
	if a.answers != 1 || !isV(a.resp) || !x.carried.empty() || x.requests.open != 0 {
		t.Errorf("%v; %d requests are open, the next turn has %+v", &a, x.requests.open, x.carried)
	}
}

// TestEvaluationAtHandComesBack in the next turn, which follows at once; the partition answers by what it says.
func TestEvaluationAtHandComesBack(t *testing.T) {
	x := leads(t)
	var a keepingCaller
	x.ask(&a, &kv.Request{Partition: turnedPartition, Commit: &kv.Commit{
		ID: kv.TxID{9}, Term: x.term(), AsOf: 5, Start: 5, Reads: []kv.ReadMark{{Key: kv.Key("k")}},
	}})
	x.next()
	if p := x.pooled(); a.answers != 0 || len(p) > 0 || len(x.carried.reads) != 1 || x.carried.reads[0].Task.Evaluation == nil {
		t.Fatalf("%v; the readers have %+v, the next turn %+v", &a, p, x.carried)
	}
	if x.trySleep() {
		t.Error("the loop sleeps over it")
	}
	x.next()
	if a.answers != 1 || kv.KindOf(a.err) != kv.Conflict || !x.carried.empty() {
		t.Errorf("%v; the next turn has %+v", &a, x.carried)
	}
}

// TestCallEndsOnce though two reads at hand may answer it in one turn.
func TestCallEndsOnce(t *testing.T) {
	x := leads(t)
	var a keepingCaller
	_, reads := x.called(&a, 2)
	for _, r := range reads {
		r.Leaseless = true // answered by a proof, not under a lease
	}
	x.requests.ended = nil
	x.startReads(&node.Effects{Reads: reads})
	if a.answers != 1 || x.requests.open != 0 || len(x.requests.ended) != 1 || !x.carried.empty() {
		t.Errorf("%v, %d requests are open, ended are %+v, the next turn has %+v", &a, x.requests.open, x.requests.ended, x.carried)
	}
}

// TestLazyAppliesWakeNobody: the applier gets what a follower has to apply after a while, and the loop does not wake when
// that is done.
func TestLazyAppliesWakeNobody(t *testing.T) {
	x := newTestLoop(t, 3, 5)
	q := x.executors.applier.lanes[0].work
	ticks := 0
	for ; q.len() == 0 && ticks < 100; ticks++ {
		x.tick()
	}
	if ticks < 2 || q.len() != 1 || !q.items[0].Deferred() {
		t.Fatalf("after %d ticks a follower applies %+v", ticks, q.items)
	}
	x.sleeps()
	x.work()
	if x.inbox.awake || len(x.inbox.wake) > 0 || len(x.inbox.in.applied) != 1 {
		t.Errorf("the loop is woken for what nobody waits for; applied are %+v", x.inbox.in.applied)
	}
}

// TestAppliesOfALeaderWake the applier and the loop at once.
func TestAppliesOfALeaderWake(t *testing.T) {
	x := newTestLoop(t, 1, 1)
	q := x.executors.applier.lanes[0].work
	for range 1000 {
		q.idle = true
		x.tick()
		x.sleeps()
		if q.len() > 0 {
			break
		}
		x.work()
	}
	if q.len() != 1 || q.items[0].Deferred() {
		t.Fatalf("the only replica applies %+v", q.items)
	}
	if q.idle {
		t.Error("the applier sleeps over what somebody waits for")
	}
	x.work()
	if !x.inbox.awake || len(x.inbox.wake) != 1 {
		t.Error("the loop sleeps over what somebody waits for")
	}
}
