package sim

import (
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/kvd-db/kvd/internal/fairqueue"
	"github.com/kvd-db/kvd/internal/node"
	"github.com/kvd-db/kvd/internal/wal"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/replication"
)

// overtaking treats some log writes and applies as large, so that other partitions overtake them
// (rules S15 and S16), while partitions split and move and nodes crash.
func overtaking() *Scenario {
	c := splitting("overtaking", "large log writes and applies that those of other partitions overtake, with splits, moves and crashes", storage())
	c.Nodes = 4
	c.LoopsMax = 2
	c.Partitions = 3
	c.Process.Move = 1500 * time.Millisecond
	c.Disk.LargeEvery = 7
	return c
}

// largeTime is the longest time for which a large item is overtaken.
const largeTime = 20 * ms

// lane schedules the work of a log writer or an applier as the host does.
type lane[T any] struct {
	line  fairqueue.Line[T]
	due   []T // admitted when the last large item finished
	large []T // the large item, once its background part is done
}

// next takes the next batch from the queue, and reports whether it is the large item. start is
// called when a large item begins, and wake when it can be completed.
func (l *lane[T]) next(p *process, queue *[]T, start func(T), wake func()) (batch []T, large bool) {
	if l.large != nil {
		return l.large, true
	}
	batch = *queue
	*queue = nil
	if l.line.Classify == nil {
		return batch, false
	}
	idle := len(l.due) == 0 && l.line.Busy() // all work before the large item is done
	batch = append(l.due, l.line.Admit(batch)...)
	l.due = nil
	if !idle && len(batch) > 0 {
		return batch, false
	}
	if x, ok := l.line.Start(); ok {
		start(x)
		p.later(p.w.upTo(largeTime), func() { l.large = []T{x}; wake() })
	}
	return batch, false
}

func (l *lane[T]) finish() {
	l.due = l.line.Finish()
	l.large = nil
}

// treatAsLarge classifies a fraction of about 1/every of the log appends and applies as large,
// based on their index and size.
func (p *process) treatAsLarge(every int) {
	p.log.large.line = fairqueue.Line[*replication.Append]{
		Size: func(*replication.Append) int64 { return 0 },
		Classify: func(a *replication.Append) (fairqueue.Kind, kv.PartitionID) {
			es := a.Log.Entries
			return a.Order(!a.IsMark() && len(es) > 0 && int(es[0].Index)%every == 0)
		},
	}
	p.applier.lane.line = fairqueue.Line[*node.Apply]{
		Size: (*node.Apply).Bytes,
		Classify: func(a *node.Apply) (fairqueue.Kind, kv.PartitionID) {
			n := a.Bytes()
			return a.Order(n + n%int64(every))
		},
	}
}

// splitOrder checks rule X6 on the log of one process: the parent's commit index covers a split entry
// before the first record of the new replica is written.
type splitOrder struct {
	entries map[kv.PartitionID]splitEntry // by the new partition
	commits map[kv.PartitionID]kv.LogIndex
}

type splitEntry struct {
	parent kv.PartitionID
	index  kv.LogIndex
}

func (o *splitOrder) written(p *process, a *wal.Append) {
	if o.entries == nil {
		*o = splitOrder{map[kv.PartitionID]splitEntry{}, map[kv.PartitionID]kv.LogIndex{}}
	}
	for _, e := range a.Entries {
		if raftpb.EntryType(e.Type) != raftpb.EntryConfChangeV2 {
			continue
		}
		if cc := new(raftpb.ConfChangeV2); proto.Unmarshal(e.Data, cc) == nil && replication.SplitOff(cc) != nil {
			o.entries[replication.SplitOff(cc).Partition] = splitEntry{a.Group, e.Index}
		}
	}
	if a.HardState != nil {
		o.commits[a.Group] = a.HardState.Commit
	}
	fromSplit := a.Mark.Kind == wal.MarkCreate && a.Mark.Term > 1
	if x := o.entries[a.Group]; fromSplit && o.commits[x.parent] < x.index {
		p.w.violate("splits are logged in order", "", "node %d logs the creation of partition %d before it has logged that entry %d of partition %d is committed",
			p.m.id, a.Group, x.index, x.parent)
	}
}
