package replication

import (
	"bytes"
	"slices"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvd-db/kvd/invariant"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/wal"
)

// workPace is what a busy node and its links and disk get done at least, in bytes a second.
const minThroughput = 4 << 20

// ExtraTimeout is how much longer than others something with so many bytes may take.
func ExtraTimeout(bytes int) time.Duration {
	return time.Duration(bytes) * time.Second / minThroughput
}

// raft copies the data of what is proposed, all at once and in the loop. So it gets a large entry without them, and they are
// put into raft's own copy of the entry before anybody else sees that.

var emptyPayload = []byte{0} // stands for the data of a large entry

// proposeData is raft's Propose. A leader has no more than UncommittedBytesMax under way, or one entry that is larger.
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

// attachPayloads gives new entries of raft their data.
func (g *Group) attachPayloads(entries []*raftpb.Entry) {
	if len(g.log.large.payloads) == 0 {
		return
	}
	for _, e := range entries {
		if e.GetType() == raftpb.EntryNormal && bytes.Equal(e.GetData(), emptyPayload) && len(g.log.large.payloads) > 0 {
			e.Data, g.log.large.payloads = g.log.large.payloads[0], g.log.large.payloads[1:]
		}
	}
	invariant.Check(len(g.log.large.payloads) == 0, "what partition %d has proposed is in the log with its data", g.id)
	g.log.large.payloads = nil
}

// largeEntries are what a replica holds of large entries beside raft.
type largeEntries struct {
	payloads [][]byte     // data of those that were proposed since raft was last asked
	kept     []largeEntry // written and not applied, the oldest of them
}

// largeEntry is kept until it is applied. The cache of entries may be too small for it, and to read tens of MiB back from the disk
// keeps the loop for too long. A replica that applies slowly has no end of them: of those above ApplyBytesMax it reads back what it needs.
type largeEntry struct {
	at    wal.Position
	entry wal.Entry
}

// largeWrites is what the log of the node has to write of large entries. All groups wait behind it.
type largeWrites struct {
	bytes int64
	until kv.Instant // the newest of them was written then
}

// noteLargeWrite notes a log write that begins, or has ended.
func (s *Set) noteLargeWrite(a *Append, ended bool) {
	n := bytesOf(a)
	switch {
	case uint64(n) <= s.flow.MessageBytesMax:
	case ended:
		s.clock.largeWrites.bytes -= n
		s.clock.largeWrites.until = s.env.Now()
	default:
		s.clock.largeWrites.bytes += n
	}
}

// stuck reports whether a leader commits nothing for so long that another one should try (L68).
func (g *Group) stuck() bool {
	if g.lead.pendingSince == 0 {
		return false
	}
	b := &g.set.clock.largeWrites
	since := max(g.lead.pendingSince, b.until)
	since = since.Add(ExtraTimeout(int(g.lead.uncommitted.bytes+b.bytes) + applyCost*g.largeUnapplied()))
	now, limit := g.set.env.Now(), g.set.params.ProposalAgeMax
	// Each resting voter may have handed over for the same reason, and that did not help (L85).
	return now > since.Add(limit) && now > since.Add(limit<<g.restingVoters()+g.diskSlack()+g.set.jitter.grace)
}

// applyCost is how many times longer an entry may take to apply than to write. One that deletes a
// million keys is short, and yet every replica works on it for seconds.
const applyCost = 4

// largeUnapplied is the length of the large entries that are committed and not applied. Raft reports
// no further commits behind them, and another leader would have the same work to do.
func (g *Group) largeUnapplied() (bytes int) {
	for i := range g.log.large.kept {
		if e := &g.log.large.kept[i].entry; e.Index <= g.Commit() {
			bytes += len(e.Data)
		}
	}
	return bytes
}

// keepLarge keeps up to ApplyBytesMax, or one entry that is larger.
func (l *logStore) keepLarge(a *wal.Append, pos []wal.Position) {
	if len(a.Entries) == 0 {
		return
	}
	size, f := uint64(0), &l.group.set.flow
	l.large.kept = slices.DeleteFunc(l.large.kept, func(x largeEntry) bool { return x.entry.Index >= a.Entries[0].Index }) // overwritten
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
