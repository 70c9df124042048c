package partition

import (
	"bytes"
	"maps"
	"slices"
	"time"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
	"github.com/kvd-db/kvd/partition/view"
	"github.com/kvd-db/kvd/txn"
)

// unresolvedAfter is the age at which an unresolved transaction is reported to the core. Nearly all
// transactions end within milliseconds, so a healthy partition reports nothing.
const unresolvedAfter = time.Second

// lostWrites collects writes whose outcome was lost when their anchor's keyspace was deleted. The
// core must save them before their locks are removed (rule Q6).
type lostWrites struct {
	reading bool           // whether a read of lock values is in flight
	unsent  []kv.LostWrite // writes to include in the next report to the core
}

func (x *lostWrites) evaluated(_ *view.Task, r *view.Result) {
	x.reading = false
	// After an error, the next call of Settle reads the values again.
	if page, ok := r.Found.(view.LockValues); ok {
		x.unsent = page
	}
}

// Unresolved summarizes the transactions that have been unresolved here for at least
// unresolvedAfter. Count is 0 if there are none or if this node is not the leader. Each batch of
// lost writes is returned only once.
func (p *Partition) Unresolved() kv.Unresolved {
	u := kv.Unresolved{Partition: p.id}
	if p.lead == nil {
		return u
	}
	ds := p.lead.distributed.(*distributed)
	awaited := map[kv.KeyspaceID]bool{}
	now := p.sink.Now()
	for x := ds.participant.first; x != nil && x.arrivedAt <= now.Add(-unresolvedAfter); x = x.next {
		if x.phase == preparing {
			continue
		}
		u.Count++
		u.Age = max(u.Age, time.Duration(now-x.arrivedAt))
		// The arrival time resets on a leader change, so also estimate the age from AsOf.
		if x.AsOf != 0 {
			u.Age = max(u.Age, ds.observedSince(x.AsOf)-ds.opts.SeenWindow)
		}
		awaited[x.Anchor.Keyspace()] = true
	}
	for _, a := range ds.anchoredFor(unresolvedAfter) {
		u.Count++
		u.Age = max(u.Age, ds.observedSince(a.timestamp))
		for i := range a.participants {
			if !a.acks.Has(i) {
				awaited[a.participants[i].Span.Start.Keyspace()] = true
			}
		}
	}
	u.Keyspaces = slices.Sorted(maps.Keys(awaited))
	u.Lost = ds.lost.unsent
	ds.lost.unsent = nil
	return u
}

// anchored is a transaction whose record is in this partition and that is waiting for responses
// from its participants.
type anchored struct {
	attempt      *kv.Attempt
	timestamp    kv.Timestamp
	participants []mvcc.Participant
	acks         *txn.AckSet
	caller       remoteCaller // a *record, a *recovery or a stagePart
}

// anchoredFor returns the anchored transactions whose commit timestamp is at least age old, ordered
// by ID.
func (ds *distributed) anchoredFor(age time.Duration) (all []anchored) {
	for _, r := range ds.resolver.records {
		if ds.observedSince(r.timestamp) >= age {
			all = append(all, anchored{&r.attempt, r.timestamp, r.participants, r.acks, r})
		}
	}
	for id, at := range ds.coordinator.undecided {
		if ds.observedSince(at) < age || ds.resolver.records[id] != nil {
			continue
		}
		if r := ds.recoverer.recoveries[id]; r != nil {
			all = append(all, anchored{&r.attempt, at, r.participants, r.acks, r})
		} else if c, ok := ds.seen.Look(id).Owner.(*commit); ok {
			o := distributedOf(c)
			all = append(all, anchored{&o.attempt, at, o.participants, o.staging.acks, stagePart{c}})
		}
	}
	slices.SortFunc(all, func(a, b anchored) int { return bytes.Compare(a.attempt.ID[:], b.attempt.ID[:]) })
	return all
}

// Settle finishes the transactions that are waiting for keyspaces that no longer exist (rules Q5 to
// Q7).
func (p *Partition) Settle(s *kv.Settlement) {
	l := p.lead
	if l == nil || l.restoring {
		return
	}
	ds := l.distributed.(*distributed)
	for i := range s.Saved {
		if x := ds.participant.byID[s.Saved[i].ID]; x != nil && bytes.Equal(x.unsaved(), s.Saved[i].Key) {
			x.savedLatches++
		}
	}
	locks := ds.participant.settle(s)
	if recoveries := ds.settleRecords(s); len(recoveries) > 0 {
		ds.lost.unsent = recoveries
	} else if len(locks) > 0 && len(ds.lost.unsent) == 0 && !ds.lost.reading {
		ds.lost.reading = true
		ds.sink.Read(&view.Task{Partition: ds.id, Term: ds.term, Look: locks, Owner: &ds.lost})
	}
	l.run()
}

// unsaved returns the key of the next exclusive lock that the core has not saved, or nil if there
// is none.
func (p *prepared) unsaved() kv.Key {
	for p.savedLatches < len(p.guard.Latches) {
		if x := &p.guard.Latches[p.savedLatches]; x.Mode != txn.Shared {
			return x.Span.Start
		}
		p.savedLatches++ // a shared lock has no write to save
	}
	return nil
}

// settle removes the locks whose anchor's keyspace was deleted. Some locks must be saved in the
// core first; settle returns about one page of them, without their values.
func (pa *participant) settle(s *kv.Settlement) (unsaved view.LockValues) {
	room := kv.LostWritesPageBytes
	var next *prepared // p may be removed from the list
	for p := pa.first; p != nil; p = next {
		next = p.next
		anchor := p.Anchor.Keyspace()
		drained := slices.Contains(s.Drained, anchor)
		switch {
		case !drained && !slices.Contains(s.Undrained, anchor):
		case p.phase != locked && p.phase != inMemory:
		case p.staged.durable: // the anchor reported the commit to a read
			pa.recordOutcome(p, finalOutcome{known: true, commit: p.staged.at})
		case drained, p.phase == inMemory, p.unsaved() == nil:
			pa.recordOutcome(p, finalOutcome{known: true})
		case !p.unapplied:
			for i := p.savedLatches; i < len(p.guard.Latches) && room > 0; i++ {
				if x := &p.guard.Latches[i]; x.Mode != txn.Shared {
					w := kv.LostWrite{ID: p.ID, AsOf: p.AsOf, Dropped: anchor, Key: x.Span.Start}
					unsaved = append(unsaved, w)
					room -= w.Bytes()
				}
			}
		}
	}
	return unsaved
}

// settleRecords gives this anchor's transactions the responses that participants in deleted
// keyspaces can no longer send. A recovering parallel commit whose part may have been lost must be
// reported to the core first; settleRecords returns up to one page of such reports.
func (ds *distributed) settleRecords(s *kv.Settlement) (unsaved []kv.LostWrite) {
	room := kv.LostWritesPageBytes
	for _, a := range ds.anchoredFor(unresolvedAfter) {
		_, committed := a.caller.(*record)
		_, recovering := a.caller.(*recovery)
		for i := range a.participants {
			k := a.participants[i].Span.Start.Keyspace()
			drained := slices.Contains(s.Drained, k)
			switch {
			case a.acks.Has(i), !drained && !slices.Contains(s.Undrained, k):
			case committed:
				a.caller.handleResponse(i, nil, nil)
			case drained, !recovering:
				a.caller.handleResponse(i, nil, ds.aborted(a.attempt.ID))
			case slices.ContainsFunc(s.Saved, func(w kv.LostWrite) bool { return w.ID == a.attempt.ID }):
				a.caller.handleResponse(i, nil, nil)
			case room > 0:
				w := kv.LostWrite{ID: a.attempt.ID, AsOf: a.attempt.AsOf, Dropped: k, Key: a.attempt.Anchor}
				unsaved = append(unsaved, w)
				room -= w.Bytes()
			}
		}
	}
	return unsaved
}
