package node

import (
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvd-db/kvd/internal/core"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/partition/lead"
	"github.com/kvd-db/kvd/replication"
)

// applies schedules work for the applier.
//
// Work that no request waits for is deferred. That includes the applies of followers, which are two
// thirds of all applies, and a leader's applies for cross-partition transactions. Deferred work
// accumulates for at most deferredApplyMax plus one tick. One large batch costs less than many
// small ones, and a key that is written and deleted within a batch never reaches the engine, which
// is the case for most locks and transaction records (rule S12). If a request starts waiting
// for deferred work, release submits the work immediately.
//
// Follower reads see only applied state, so deferral can cause them to be redirected to another
// replica.
type applies struct {
	loop        *loop
	expiries    *expiries
	reports     *coreReports
	sizes       *sizes
	leaderships *leaderships
	tombstones  *tombstones
	damage      *damage
	splits      *splits
	merges      *merges
	deferred    lead.Deferred[*Apply] // has nil in the place of each one that release has submitted
	released    int                   // number of those places
}

const (
	deferredApplyMax = kv.Instant(40 * time.Millisecond)
	// deferredBytesMax limits the deferred bytes per replica. A follower that is catching up
	// exceeds it and applies without delay.
	deferredBytesMax = 256 << 10
)

// deferredBytesMax returns how many bytes of a replica's committed entries may be deferred. It is
// at most half of ApplyBytesMax, at which Raft would stop delivering entries.
func (s *applies) deferredBytesMax() int64 {
	return min(deferredBytesMax, int64(s.loop.cfg.Flow.WithDefaults().ApplyBytesMax)/2)
}

// add submits work to the applier or defers it. The work for one replica always runs in the order
// in which it was added.
func (s *applies) add(a *Apply) {
	switch {
	case a.deferred:
		a.rep.applying.deferred = append(a.rep.applying.deferred, len(s.deferred.Items))
		s.deferred.Add(s.loop.now, a)
		return
	case a.rep == nil:
		// A creation or deletion may affect another replica's deferred work.
		s.releaseAll()
	default:
		s.release(a.rep)
	}
	s.loop.out.Applies = append(s.loop.out.Applies, a)
}

// release submits a replica's deferred work because a request is waiting for it.
func (s *applies) release(r *replica) {
	r.applying.awaited = true
	// A commit in many partitions releases each of them, so a search of the list would be quadratic.
	for _, i := range r.applying.deferred {
		a := s.deferred.Items[i]
		a.deferred = false
		s.loop.out.Applies = append(s.loop.out.Applies, a)
		s.deferred.Items[i] = nil
		s.released++
	}
	r.applying.deferred = r.applying.deferred[:0]
	if s.released == len(s.deferred.Items) {
		s.releaseAll()
	}
}

// idle reports whether no applies are deferred.
func (s *applies) idle() bool { return len(s.deferred.Items) == 0 }

func (s *applies) tick() {
	if len(s.deferred.Items) > 0 && s.loop.now >= s.deferred.Since+deferredApplyMax {
		s.releaseAll()
	}
}

// releaseAll submits all deferred applies. Those of followers stay marked as deferred, so their
// completion need not wake the event loop. Those of leaders do wake it, because a leader has
// follow-up work to do.
func (s *applies) releaseAll() {
	for _, a := range s.deferred.Items {
		if a != nil {
			a.rep.applying.deferred = a.rep.applying.deferred[:0]
			a.deferred = !a.rep.leading
			s.loop.out.Applies = append(s.loop.out.Applies, a)
		}
	}
	clear(s.deferred.Items)
	s.deferred.Items = s.deferred.Items[:0]
	s.released = 0
}

// committed notifies the leader of committed entries, so that it can respond to their requests, and
// schedules the entries for the applier.
func (s *applies) committed(
	g *replication.Group, entries []*raftpb.Entry, confs []*raftpb.ConfState, done replication.Responses,
) {
	r := s.loop.replicas[g.Partition()]
	a := &Apply{
		kind:    applyEntries,
		rep:     r,
		entries: entries,
		confs:   confs,
		done:    done,
		leading: r.leading,
		summary: applied{Counters: r.applied.Counters},
	}
	r.applying.add(a, 1)
	// The leader may call release while it is told of the commits below. This Apply is not among
	// the deferred ones yet, so release cannot submit it, and sets awaited instead.
	r.applying.awaited = false
	// The last condition is for a new leader. It serves nothing until it has applied the entries of
	// its predecessors (A6), so deferring them would prolong the failover.
	waits := confs != nil || r.resident != nil || r.applying.bytes > s.deferredBytesMax() ||
		g.Leads() && !r.leading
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

// applyResident applies entry i to a state machine that lives in the event loop. The applier only
// persists the resulting writes.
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

// applied handles a completed Apply of entries. The replica may have been stopped, removed or
// replaced while the applier ran, so it is compared with the loop's current one.
func (s *applies) applied(a *Apply) {
	r := a.rep
	// Announce new replicas even if the parent replica has been stopped or removed.
	s.splits.announce(r, a.fromSplit)
	if a.damage != nil && s.loop.replicas[r.group.Partition()] == r {
		s.damage.stop(r.group, a.damage)
	}
	if s.loop.replicas[r.group.Partition()] != r {
		for _, d := range a.digests {
			d.Close()
		}
		s.loop.out.Digests = append(s.loop.out.Digests, a.digests...) // the host tracks them until they have run
		return
	}
	r.applying.add(a, -1)
	was := r.applied
	r.applied = a.summary
	// Keep the flushed index and the counters: the loop's values are newer than the Apply's.
	r.applied.flushed = was.flushed
	r.applied.Counters = was.Counters
	s.sizes.grew(r, a)
	s.loop.groups.Applied(r.group, a.reached.index, a.reached.term, a.done)
	s.loop.out.Digests = append(s.loop.out.Digests, a.digests...)
	if s.loop.replicas[r.group.Partition()] != r {
		return // the replica was found damaged
	}
	s.leaderships.begin(r)
	if a.confs != nil && r.server != nil {
		r.server.SetDescriptor(r.group.Descriptor())
		r.republish = true
		s.reports.changed(r)
	}
	s.expiries.applied(r, a.expiring)
	if r.leading && r.server != nil {
		r.server.Applied(a.reached.index, a.summary.gc, a.summary.horizon)
	}
	// This must follow announce, which takes the upper half's portion from the undivided account.
	s.splits.applied(r, a.fromSplit)
	s.merges.freezeApplied(r, was.mergingInto)
	if r.removed {
		s.tombstones.destroy(r)
	}
}
