package node

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/kvd-db/kvd/internal/recovery"
	"github.com/kvd-db/kvd/internal/testkit/testenv"
	"github.com/kvd-db/kvd/internal/wal"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
	"github.com/kvd-db/kvd/partition/command"
	"github.com/kvd-db/kvd/replication"
)

// survivorDisk is the disk of a node that had one of three replicas of partition 2. Its engine has
// applied nothing.
type survivorDisk struct {
	t      *testing.T
	node   kv.NodeID
	log    *wal.MemFS
	engine *mvcc.MemFS
}

func wholeKeyspace() *kv.Descriptor {
	return &kv.Descriptor{
		Partition: 2, Keyspace: 1, Span: kv.Keyspace{ID: 1}.Span(), Generation: 1, NextReplica: 4,
		Replicas: []kv.Replica{{ID: 1, Node: 1, Role: kv.RoleVoter}, {ID: 2, Node: 2, Role: kv.RoleVoter}, {ID: 3, Node: 3, Role: kv.RoleVoter}},
	}
}

func newSurvivorDisk(t *testing.T, n kv.NodeID, logs ...wal.Append) *survivorDisk {
	d := &survivorDisk{t, n, wal.NewMemFS(), mvcc.NewMemFS()}
	s := d.open(wal.Create)
	for i := range logs {
		logs[i].Mark.Replica = kv.ReplicaID(n)
	}
	_, err := s.Log.Write(logs, true)
	d.must(err)
	d.must(RunApplies(s.Engine, []*Apply{{kind: applyCreate, state: (&creation{desc: wholeKeyspace(), replica: kv.ReplicaID(n)}).state()}}, nil, nil))
	return d.crashed(wal.CrashLose)
}

// groupLog returns a log of term 2 that is known to be committed up to an index.
func groupLog(p kv.PartitionID, commit kv.LogIndex, entries ...wal.Entry) wal.Append {
	a := wal.Append{Group: p, Mark: wal.Mark{Kind: wal.MarkCreate, Index: firstIndex, Term: 2}, HardState: &wal.HardState{Term: 2, Commit: commit}}
	if p == 2 {
		a.Mark.Term = firstTerm
	}
	for i, e := range entries {
		e.Index, e.Term = kv.LogIndex(i+2), 2
		a.Entries = append(a.Entries, e)
	}
	return a
}

func userKey(k byte) kv.Key { return kv.MakeKey(1, []byte{k}) }

func commandEntry(c *command.Command) wal.Entry {
	return wal.Entry{Data: command.AppendBytes([]byte{command.Format}, command.Append(nil, c))}
}

// putEntry returns an entry that writes a one-letter key, with that letter as its timestamp.
func putEntry(k byte) wal.Entry {
	return commandEntry(&command.Command{Kind: command.KindWrite, Attempt: kv.Attempt{ID: kv.TxID{k}}, Timestamp: kv.Timestamp(k), Versions: []command.Version{{Key: userKey(k)}}})
}

func lockEntry(k byte, anchor kv.PartitionID) wal.Entry {
	a := kv.Attempt{ID: kv.TxID{k}, Partition: anchor, Term: 2, Anchor: userKey('a')}
	return commandEntry(&command.Command{Kind: command.KindPrepare, Attempt: a, Locks: []mvcc.Lock{{Key: userKey(k), Strength: mvcc.Exclusive, Write: kv.WritePut}}})
}

func recordEntry(k byte, participants ...kv.PartitionID) wal.Entry {
	c := &command.Command{Kind: command.KindRecord, Attempt: kv.Attempt{ID: kv.TxID{k}, Partition: 2, Term: 2, Anchor: userKey(k)}, Timestamp: kv.Timestamp(k), Versions: []command.Version{{Key: userKey(k)}}}
	for _, p := range participants {
		c.Participants = append(c.Participants, mvcc.Participant{Partition: p, Span: wholeKeyspace().Span})
	}
	return commandEntry(c)
}

func changeEntry(cc *raftpb.ConfChangeV2) wal.Entry {
	data, _ := proto.Marshal(cc)
	return wal.Entry{Type: uint8(raftpb.EntryConfChangeV2), Data: data}
}

func (d *survivorDisk) must(err error) {
	d.t.Helper()
	if err != nil {
		d.t.Fatal(err)
	}
}

func (d *survivorDisk) open(open func(wal.Options) (*wal.Log, *wal.Recovered, error)) *Stopped {
	log, groups, err := open(wal.Options{FS: d.log, Dir: "log", StoreID: 1, SegmentBytes: wal.SegmentBytesMin})
	d.must(err)
	e, err := mvcc.Open(mvcc.Options{FS: d.engine, Dir: "state", MemTableBytes: 1 << 20, CacheBytes: 1 << 20})
	d.must(err)
	d.t.Cleanup(func() { d.must(e.Abandon()) })
	return &Stopped{Node: d.node, Log: log, Groups: groups, Engine: e}
}

// crashed returns the disk that a crash would leave now.
func (d *survivorDisk) crashed(mode wal.CrashMode) *survivorDisk {
	c := &survivorDisk{d.t, d.node, d.log.Clone(), mvcc.CrashClone(d.engine)}
	c.log.Crash(rand.New(rand.NewPCG(1, 2)), mode)
	return c
}

// recover applies a plan, and returns the disks that a crash at each step would leave, the finished
// one too.
func (d *survivorDisk) recover(plan *recovery.Plan) (crashes []*survivorDisk) {
	replayed := d.crashed(wal.CrashLose)
	s := replayed.open(wal.Open)
	_, err := s.replayAll(func(*mvcc.ReplicaState) bool { return true })
	d.must(err)
	d.must(s.Engine.Flush())
	crashes = append(crashes, d.crashed(wal.CrashLose), replayed.crashed(wal.CrashLose))
	s = d.open(wal.Open)
	d.log.OnOp = func(wal.Op) {
		for _, mode := range wal.CrashModes {
			crashes = append(crashes, d.crashed(mode))
		}
	}
	d.must(s.Recover(plan, 0))
	return append(crashes, d.crashed(wal.CrashLose))
}

// content lists the data partitions, which must be able to start, with their replica counts. It
// then lists all keys, locks and records.
func (d *survivorDisk) content() string {
	s := d.crashed(wal.CrashLose).open(wal.Open)
	states, err := s.Engine.Replicas()
	d.must(err)
	var out []string
	for i := range states {
		x := &states[i].Descriptor
		if states[i].MergingInto != 0 {
			out = append(out, "frozen")
		}
		_, _, err := reconcile(s.Groups.Find(x.Partition), &states[i])
		if d.must(err); x.Partition != kv.SystemPartition {
			out = append(out, fmt.Sprintf("%dx%d", x.Partition, len(x.Replicas)))
		}
	}
	r, err := s.Engine.NewReader()
	d.must(err)
	defer r.Close()
	for _, g := range s.Groups.Groups {
		if _, ok := r.Replica(g.Group); !ok && g.View.ReplicaID() != 0 {
			d.t.Errorf("the log of partition %d lives on", g.Group)
		}
	}
	for k := byte('a'); k <= 'z'; k++ {
		if _, ok, _ := r.Get(userKey(k), mvcc.MaxTimestamp); ok {
			out = append(out, string(k))
		}
		if _, ok, _ := r.LockOn(userKey(k)); ok {
			out = append(out, "lock-"+string(k))
		}
		if x, ok, _ := r.RecordOf(userKey(k), kv.TxID{k}); ok {
			out = append(out, fmt.Sprint("record-of-", len(x.Participants)))
		}
	}
	return strings.Join(out, " ")
}

func TestRecoverStores(t *testing.T) {
	testenv.Long(t)
	a, b, x, y := putEntry('a'), putEntry('b'), putEntry('x'), putEntry('y')
	grown := wholeKeyspace()
	grown.Replicas, grown.NextReplica, grown.Generation = append(grown.Replicas, kv.Replica{ID: 4, Node: 4, Role: kv.RoleLearner}), 5, 2
	add, swap, leave := changeEntry(replication.AddLearner(4, grown)), changeEntry(replication.Swap(4, 1, grown)), changeEntry(&raftpb.ConfChangeV2{})
	cut := changeEntry(replication.SplitEntry(wholeKeyspace().Split(userKey('m'), 3)))
	freeze := changeEntry(replication.Freeze(wholeKeyspace(), 9))
	seal := commandEntry(&command.Command{Kind: command.KindSeal})
	type logs = [][]wal.Append // by node
	for _, c := range []struct {
		name   string
		logs   logs
		newest kv.Timestamp // of partition 2
		want   string
	}{
		{"all of the log counts", logs{{groupLog(2, 2, a, x, b)}}, 'x', "2x1 a b x"},
		{"also behind the replica's own removal", logs{{groupLog(2, 1, add, swap, a, leave, changeEntry(replication.Remove(1, grown)), b)}}, 'b', "2x1 a b"},
		{"a majority decides itself what is committed", logs{{groupLog(2, 2, a, b)}, {groupLog(2, 2, a)}}, 'b', "2x3 a|2x3 a"},
		{"the shorter log goes", logs{{groupLog(2, 2, a)}, {groupLog(2, 2, a, add, y)}}, 'y', "|2x1 a y"},
		{"the log is lost", logs{{groupLog(9, 1)}}, 0, "2x1"},
		{"an entry is damaged", logs{{groupLog(2, 2, a, wal.Entry{Data: []byte{0}}, b)}}, 'a', "2x1 a"},
		{
			"transactions that name a lost partition end",
			logs{{groupLog(2, 1, lockEntry('k', 2), lockEntry('l', 77), recordEntry('r', 77), recordEntry('s', 2, 77))}},
			's', "2x1 lock-k r s record-of-1",
		},
		{"a split at the end of the log", logs{{groupLog(2, 1, a, x, cut)}}, 'a', "2x1 3x1 a x"},
		{"a frozen majority gets a new group", logs{{groupLog(2, 3, a, freeze)}, {groupLog(2, 3, a, freeze)}}, 'a', "2x1 a|"},
		{"so does a sealed one, whose drop the core has missed", logs{{groupLog(2, 3, a, seal)}, {groupLog(2, 3, a, seal)}}, 'a', "2x1 a|"},
		{"a lock ends if its anchor key has returned to a lower ID", logs{{groupLog(2, 1, cut, lockEntry('k', 3))}}, 0, "2x1 3x1"},
		{
			"also in a partition that has a majority",
			logs{{groupLog(2, 3, cut, lockEntry('k', 3)), groupLog(3, 1)}, {groupLog(2, 3, cut, lockEntry('k', 3)), groupLog(3, 1)}},
			0, "2x1 3x3|3x3",
		},
		{"the new half has a log and no state yet", logs{{groupLog(2, 1, x, cut, b), groupLog(3, 1, y)}}, 'b', "2x1 3x1 b x y"},
		{"a survivor has missed the split", logs{{groupLog(2, 2, x)}, {groupLog(2, 3, x, cut), groupLog(3, 1, y)}}, 0, "|2x1 3x1 x y"},
		{"each has the better log of one half", logs{{groupLog(2, 1, x, cut, b)}, {groupLog(2, 3, x, cut), groupLog(3, 1, y)}}, 'b', "2x1 b|3x1 x y"},
		{"both halves have a majority", logs{{groupLog(2, 3, x, cut), groupLog(3, 1)}, {groupLog(2, 3, x, cut), groupLog(3, 2, y)}}, 0, "2x3 3x3 x|2x3 3x3 x y"},
	} {
		t.Run(c.name, func(t *testing.T) {
			var disks []*survivorDisk
			var stores []*recovery.Description
			for i, l := range c.logs {
				d := newSurvivorDisk(t, kv.NodeID(i+1), l...)
				disks, stores = append(disks, d), append(stores, &recovery.Description{Cluster: 1, Node: kv.NodeInfo{ID: d.node}})
				d.must(d.crashed(wal.CrashLose).open(wal.Open).Describe(stores[i]))
			}
			plan, err := recovery.Make(stores, 0)
			if err != nil || plan.Partitions[1].Newest != c.newest {
				t.Fatalf("got plan %+v and error %v, want a newest timestamp of %v", plan, err, c.newest)
			}
			for i, want := range strings.Split(c.want, "|") {
				for step, d := range disks[i].recover(plan) {
					d.must(d.open(wal.Open).Recover(plan, 0))
					if got := d.content(); got != want {
						t.Errorf("node %d after crash %d has %q, not %q", d.node, step, got, want)
					}
				}
			}
		})
	}
}
