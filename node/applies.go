package node

import (
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvd-db/kvd/core"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/partition/lead"
	"github.com/kvd-db/kvd/replication"
)

// applies hands the applier its work. What nobody waits for is deferred: the applies of followers, which are two thirds
// of all, and at leaders what belongs to transactions over several partitions. They wait for each other, for
// deferredApplyMax and a tick at most: one large batch costs less than many small ones, and what is put and removed
// within one never reaches the engine, which is the lot of most locks and records (docs/adr/0025). Somebody may come to
// wait meanwhile: then they go at once (release).
//
// Reads that any replica may answer go by what is applied: they may be sent elsewhere.
type applies struct {
	loop        *loop
	reads       *leaderReads
	reports     *coreReports
	sizes       *sizes
	leaderships *leaderships
	tombstones  *tombstones
	damage      *damage
	splits      *splits
	deferred    lead.Deferred[*Apply]
}

const (
	deferredApplyMax = kv.Instant(40 * time.Millisecond)
	// deferredBytesMax is how much of a replica may be deferred; a follower that catches up is beyond it.
	deferredBytesMax = 256 << 10
)

// deferredBytesMax leaves room for raft to hand out what comes next.
func (s *applies) deferredBytesMax() int64 {
	return min(deferredBytesMax, int64(s.loop.cfg.Flow.WithDefaults().ApplyBytesMax)/2)
}

// add hands work to the applier now, or defers it. All work for a replica is done in the order in which it came.
func (s *applies) add(a *Apply) {
	switch {
	case a.deferred:
		s.deferred.Add(s.loop.now, a)
		a.rep.applying.deferred++
		return
	case a.rep == nil: // what is made or destroyed may have been another replica
		s.releaseAll()
	default:
		s.release(a.rep)
	}
	s.loop.out.Applies = append(s.loop.out.Applies, a)
}

// release applies what is deferred of a replica, since somebody waits for it.
func (s *applies) release(r *replica) {
	r.applying.awaited = true
	if r.applying.deferred == 0 {
		return
	}
	r.applying.deferred = 0
	s.loop.out.Applies = s.deferred.Release(s.loop.out.Applies, func(a *Apply) bool {
		if a.rep != r {
			return false
		}
		a.deferred = false
		return true
	})
}

// idle reports whether nothing is deferred.
func (s *applies) idle() bool { return len(s.deferred.Items) == 0 }

func (s *applies) tick() {
	if len(s.deferred.Items) > 0 && s.loop.now >= s.deferred.Since+deferredApplyMax {
		s.releaseAll()
	}
}

// releaseAll applies everything. The loop need not wake up when followers have; leaders go on with something.
func (s *applies) releaseAll() {
	for _, a := range s.deferred.Items {
		a.rep.applying.deferred = 0
		a.deferred = !a.rep.leading
	}
	s.loop.out.Applies = s.deferred.ReleaseAll(s.loop.out.Applies)
}

// committed answers what committed entries decide, and hands the entries to the applier.
func (s *applies) committed(g *replication.Group, entries []*raftpb.Entry, confs []*raftpb.ConfState, done replication.Responses) {
	r := s.loop.replicas[g.Partition()]
	a := &Apply{kind: applyEntries, rep: r, entries: entries, confs: confs, done: done, summary: applied{Counters: r.applied.Counters}}
	r.applying.add(a, 1)
	r.applying.awaited = false
	waits := confs != nil || r.resident != nil || r.applying.bytes > s.deferredBytesMax() || g.Leads() && !r.leading || s.reads.awaits(r)
	for i, e := range entries {
		if e.GetType() != raftpb.EntryNormal {
			r.removed = r.removed || confs[i] != nil && !memberOf(confs[i], g.Replica())
			continue
		}
		if len(e.GetData()) == 0 {
			continue
		}
		if r.resident != nil {
			s.applyResident(a, i)
		} else if r.leading && kv.Term(e.GetTerm()) == r.term {
			waits = r.server.Committed(r.term, kv.LogIndex(e.GetIndex())) || waits
		}
	}
	a.deferred = !waits && !r.applying.awaited
	s.add(a)
}

// applyResident applies an entry in the loop, where the state lives; the engine only gets the keys to write.
func (s *applies) applyResident(a *Apply, i int) {
	writes, err := a.rep.resident.apply(a.entries[i])
	if err != nil {
		s.damage.stop(a.rep.group, err)
		return
	}
	if a.writes == nil {
		a.writes = make([][]core.Write, len(a.entries))
	}
	a.writes[i] = writes
}

func (s *applies) applied(a *Apply) {
	r := a.rep
	s.splits.announce(r, a.fromSplit) // whatever has become of the replica
	if a.damage != nil && s.loop.replicas[r.group.Partition()] == r {
		s.damage.stop(r.group, a.damage)
	}
	if s.loop.replicas[r.group.Partition()] != r {
		for _, d := range a.digests {
			d.reader.Close()
		}
		return
	}
	r.applying.add(a, -1)
	was := r.applied
	r.applied = a.summary
	r.applied.flushed, r.applied.Counters = was.flushed, was.Counters // newer than the apply
	s.sizes.grew(r, a.Bytes())
	s.loop.groups.Applied(r.group, a.reached.index, a.reached.term, a.done)
	s.loop.out.Digests = append(s.loop.out.Digests, a.digests...)
	if s.loop.replicas[r.group.Partition()] != r {
		return // damage was found
	}
	s.leaderships.begin(r)
	if a.confs != nil && r.server != nil {
		r.server.SetDescriptor(r.group.Descriptor())
		r.republish = true
		s.reports.changed(r)
	}
	if r.leading && r.server != nil {
		r.server.Applied(a.reached.index, a.summary.gc, a.summary.horizon)
	}
	s.splits.applied(r, a.fromSplit)
	s.reads.applied(r)
	if r.removed {
		s.tombstones.destroy(r)
	}
}
