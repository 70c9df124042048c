package replication

import (
	"bytes"
	"slices"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"github.com/kvd-db/kvd/internal/invariant"
	"github.com/kvd-db/kvd/internal/wal"
	"github.com/kvd-db/kvd/kv"
)

// minThroughput is the throughput, in bytes per second, that even a busy node with its network and
// disk is assumed to reach.
const minThroughput = 4 << 20

// ExtraTimeout returns the time to add to a timeout for an operation on the given number of bytes.
func ExtraTimeout(bytes int) time.Duration {
	return time.Duration(bytes) * time.Second / minThroughput
}

// Raft copies the data of each proposal, which would block the event loop for a large entry. A
// large entry is therefore proposed with a placeholder, and the data is attached to Raft's copy of
// the entry before any other code sees it.

var emptyPayload = []byte{0} // placeholder for the data of a large entry

// proposeData proposes data to Raft. A leader's uncommitted entries are limited to
// UncommittedBytesMax, except that a single entry may be larger.
func (g *Group) proposeData(data []byte) error {
	size, f := uint64(len(data)), &g.set.flow
	if now := uint64(g.lead.uncommitted.bytes); now > 0 && now+size > f.UncommittedBytesMax {
		return raft.ErrProposalDropped
	}
	if size <= f.MessageBytesMax {
		return g.rn.Propose(data)
	}
	err := g.rn.Propose(emptyPayload)
	if err == nil {
		g.log.large.payloads = append(g.log.large.payloads, data)
	}
	return err
}

// attachPayloads replaces the placeholders in Raft's new entries with the real data.
func (l *logStore) attachPayloads(entries []*raftpb.Entry) {
	if len(l.large.payloads) == 0 {
		return
	}
	for _, e := range entries {
		if e.GetType() == raftpb.EntryNormal && bytes.Equal(e.GetData(), emptyPayload) && len(l.large.payloads) > 0 {
			e.Data = l.large.payloads[0]
			l.large.payloads = l.large.payloads[1:]
		}
	}
	invariant.Check(len(l.large.payloads) == 0,
		"every large proposal of partition %d has its data attached to a log entry", l.group.id)
	l.large.payloads = nil
}

// largeEntries holds the large entries that a replica keeps outside of Raft.
type largeEntries struct {
	payloads [][]byte     // data of the large entries proposed since the last Ready
	kept     []largeEntry // the oldest large entries that are written but not yet applied
}

// largeEntry is a large entry that is kept in memory until it is applied. It may not fit in the
// entry cache, and reading tens of MiB back from disk would block the event loop for too long. A
// slow replica could accumulate any number of such entries, so entries beyond ApplyBytesMax are not
// kept and are read back when needed.
type largeEntry struct {
	at    wal.Position
	entry wal.Entry
}

// largeWrites tracks the large writes in flight in the node's log. The writes of all groups queue
// behind them.
type largeWrites struct {
	bytes int64
	until kv.Instant // when the latest large write completed
}

// noteLargeWrite updates largeWrites when a log write starts or ends.
func (s *Set) noteLargeWrite(a *Append, ended bool) {
	n := bytesOf(a)
	switch {
	case uint64(n) <= s.flow.MessageBytesMax:
	case ended:
		s.largeWrites.bytes -= n
		s.largeWrites.until = s.env.Now()
	default:
		s.largeWrites.bytes += n
	}
}

// stuck reports whether the leader has committed nothing for so long that it should transfer
// leadership (L68).
func (g *Group) stuck() bool {
	if g.lead.pendingSince == 0 {
		return false
	}
	b := &g.set.largeWrites
	since := max(g.lead.pendingSince, b.until)
	since = since.Add(ExtraTimeout(int(g.lead.uncommitted.bytes+b.bytes) + applyCost*g.log.largeUnapplied()))
	now, limit := g.set.env.Now(), g.set.params.ProposalAgeMax
	// Each resting voter (one that declines leaderships) may have given up leadership for the same
	// reason without effect, so each doubles the time limit (L85).
	//
	// The first comparison is implied by the second, and only saves computing the allowances.
	return now > since.Add(limit) &&
		now > since.Add(limit<<g.restingVoters()+g.diskSlack()+g.set.jitter.grace+2*g.distance())
}

// awaitsBareQuorum reports whether the leader has written its proposals, and waits for followers that
// no quorum can do without. A successor would have to wait for them too (L114).
func (g *Group) awaitsBareQuorum() bool {
	written, responding := false, 1
	g.rn.WithProgress(func(id uint64, t raft.ProgressType, pr tracker.Progress) {
		switch {
		case id == uint64(g.replica):
			written = kv.LogIndex(pr.Match) > g.Commit()
		case t != raft.ProgressTypeLearner && g.set.Supported(g.nodeOf(kv.ReplicaID(id)), g.id):
			responding++
		}
	})
	return written && !g.joint() && responding == len(g.conf.Voters)/2+1
}

// applyCost is the factor by which applying an entry may take longer than writing it. For example,
// an entry that deletes a million keys is comparatively small, but takes every replica seconds to
// apply.
const applyCost = 4

// largeUnapplied returns the total size of the large entries that are committed but not applied.
// Raft reports no further commits until they are applied, and a new leader would have to do the
// same work.
func (l *logStore) largeUnapplied() (bytes int) {
	for i := range l.large.kept {
		if e := &l.large.kept[i].entry; e.Index <= l.group.Commit() {
			bytes += len(e.Data)
		}
	}
	return bytes
}

// keepLarge keeps the large entries of a completed write in memory, up to a total of ApplyBytesMax.
// A single entry may be larger.
func (l *logStore) keepLarge(a *wal.Append, pos []wal.Position) {
	if len(a.Entries) == 0 {
		return
	}
	size, f := uint64(0), &l.group.set.flow
	// Drop the entries that this write overwrites.
	l.large.kept = slices.DeleteFunc(l.large.kept, func(x largeEntry) bool {
		return x.entry.Index >= a.Entries[0].Index
	})
	for i := range l.large.kept {
		size += uint64(len(l.large.kept[i].entry.Data))
	}
	for i := range a.Entries {
		n := uint64(len(a.Entries[i].Data))
		if n <= f.MessageBytesMax {
			continue
		}
		if size > 0 && size+n > f.ApplyBytesMax {
			return
		}
		size += n
		l.large.kept = append(l.large.kept, largeEntry{pos[i], a.Entries[i]})
	}
}

func (l *logStore) dropLarge(applied kv.LogIndex) {
	if len(l.large.kept) > 0 {
		l.large.kept = slices.DeleteFunc(l.large.kept, func(x largeEntry) bool { return x.entry.Index <= applied })
	}
}

func (l *logStore) readEntry(p wal.Position, out *wal.Entry) error {
	for i := range l.large.kept {
		if l.large.kept[i].at == p {
			*out = l.large.kept[i].entry
			return nil
		}
	}
	return l.group.set.env.ReadEntry(p, out)
}
