package partition

import (
	"bytes"
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
	"github.com/kvd-db/kvd/partition/view"
)

// Expiries is what the leaders of one event loop share in order to delete expired keys.
type Expiries struct {
	// Clock is the node's present knowledge of cluster time. It is nil while no key can have a lifetime.
	Clock *view.Clock
	// BytesMax limits the memory of the keys that are about to expire. Leaders search the engine for
	// those that do not fit.
	BytesMax int

	// The leaders append to the following lists, and the node empties them.

	// Leases lists the leases that a leader has met for the first time, or again after their end. The node
	// must call Partition.LeasesEnded once they have ended.
	Leases []kv.LeaseID
	// Delays has one element for each deleted key: the time since its TTL elapsed, or 0 for a lease.
	Delays []time.Duration

	scheduledBytes int
}

const (
	// scheduleAhead is how long before its end a key enters the schedule. A search may have to read the
	// whole index, so it covers that long a period.
	scheduleAhead = 30 * time.Second
	// runningKeysMax is the number of keys in running expiries from which searches pause.
	runningKeysMax = 4 * view.ExpiringKeysMax
	// lateEpisode is how long after the last late deletion a leader remembers it.
	lateEpisode = 10 * time.Second
)

// sweeper finds the keys whose lifetimes have ended, and deletes them (rules T30, T31).
//
// Invariant: the newest version of a key with a TTL ends at or after unscheduled, or the key is in the
// schedule, ahead of the timed search, in a running expiry, or in an entry that is not applied yet.
type sweeper struct {
	*services
	feeds *feeds

	schedule    schedule
	unscheduled kv.Timestamp // initially 0; mvcc.MaxTimestamp if the schedule has all keys
	timed       *search      // nil if there is none

	leases map[kv.LeaseID]bool // those that the node is watching for this leader; never iterated
	ended  map[kv.LeaseID]bool // those whose keys the next search deletes
	listed bool                // a search for all leases has begun in this term
	leased *search             // nil if there is none

	running     map[*expiry]struct{} // results must not depend on the order of iteration
	runningKeys int
	late        lateKeys
}

// search is a pass over the lifetime index, or a look at keys from the schedule.
type search struct {
	cause
	in      *sweeper
	look    view.Look
	reading bool
}

// lateKeys summarizes the recent deletions of overdue keys. Reads below them would still return those keys.
type lateKeys struct {
	span kv.Span
	from kv.Timestamp // the earliest end of a TTL
	at   kv.Timestamp // the timestamp of the last deletion; 0 if there is none
}

func newSweeper(s *services, fs *feeds) sweeper {
	return sweeper{
		services: s, feeds: fs, schedule: schedule{shared: s.opts.Expiries},
		leases: map[kv.LeaseID]bool{}, running: map[*expiry]struct{}{},
	}
}

// Sweep starts to delete the keys that have expired. The node calls it several times per second, for as long
// as it returns true, and again after Partition.Expiring or Partition.LeasesEnded. backlog is the time for
// which a key may have been due.
func (p *Partition) Sweep() (again bool, backlog time.Duration) {
	l := p.lead
	if l == nil {
		return false, 0
	}
	s := &l.sweeper
	s.beginTimed()
	s.beginLeased()
	s.advance()
	l.run()
	unswept := s.unswept()
	if c := s.opts.Expiries.Clock; c != nil && unswept != 0 && unswept < c.Now {
		backlog = c.Now.Sub(unswept)
	}
	return unswept != mvcc.MaxTimestamp || p.Sweeping(), backlog
}

// Sweeping reports whether the leader knows of expired keys that it has not deleted, or is looking for them.
func (p *Partition) Sweeping() bool {
	if p.lead == nil || p.opts.Expiries.Clock == nil || p.lead.seal != unsealed {
		return false
	}
	s := &p.lead.sweeper
	return s.unswept() <= p.opts.Expiries.Clock.Now || s.len() > 0 || len(s.ended) > 0 || !s.listed
}

// Expiring notifies the leader of applied versions that have lifetimes.
func (p *Partition) Expiring(all []mvcc.Expiring) {
	for i := 0; p.lead != nil && i < len(all); i++ {
		p.lead.sweeper.note(all[i])
	}
}

// LeasesEnded notifies the leader of leases that have ended, and reports whether it may have keys of theirs.
func (p *Partition) LeasesEnded(all []kv.LeaseID) bool {
	if p.lead == nil {
		return false
	}
	s := &p.lead.sweeper
	for i := 0; len(s.leases) > 0 && i < len(all); i++ {
		if s.leases[all[i]] {
			// A key that is written under the lease from now on makes the node look it up again.
			delete(s.leases, all[i])
			s.end(all[i])
		}
	}
	return len(s.ended) > 0
}

func (s *sweeper) end(l kv.LeaseID) {
	if s.ended == nil {
		s.ended = map[kv.LeaseID]bool{}
	}
	s.ended[l] = true
}

// len returns the number of searches and expiries in progress.
func (s *sweeper) len() int {
	n := len(s.running)
	for _, x := range [...]*search{s.timed, s.leased} {
		if x != nil {
			n++
		}
	}
	return n
}

// unswept returns a lower bound on the ends of the TTLs whose keys exist.
func (s *sweeper) unswept() kv.Timestamp {
	t := min(s.unscheduled, s.schedule.next())
	if s.timed != nil {
		t = min(t, s.timed.from)
	}
	for e := range s.running {
		t = min(t, e.from)
	}
	return t
}

// note makes sure that the leader looks at a key once its lifetime may have ended.
func (s *sweeper) note(x mvcc.Expiring) {
	shared := s.opts.Expiries
	if l := x.Life.Lease; l != 0 && !s.leases[l] {
		s.leases[l] = true
		shared.Leases = append(shared.Leases, l)
	}
	if x.Life.TTL == 0 {
		return
	}
	c := cmp.Or(shared.Clock, &view.Clock{})
	if end := c.Time.End(x.Life); end > c.Now.Add(scheduleAhead) || !s.schedule.add(x.Key, end) {
		s.unscheduled = min(s.unscheduled, end)
	}
}

// mayWrite reports whether the leader may start a commit that no running transaction needs.
func (s *sweeper) mayWrite() bool {
	return !s.restoring && s.seal == unsealed && s.barrier.phase == barrierOpen
}

// mayBegin returns the clock if a search can begin.
func (s *sweeper) mayBegin(running *search) (*view.Clock, bool) {
	c := s.opts.Expiries.Clock
	return c, running == nil && c != nil && c.Time != nil && s.mayWrite()
}

// beginTimed begins a search for the keys that are due, if there may be any.
func (s *sweeper) beginTimed() {
	c, ok := s.mayBegin(s.timed)
	switch {
	case !ok:
	case s.schedule.next() <= min(c.Now, s.unscheduled):
		s.timed = &search{in: s, cause: cause{from: s.schedule.next()}}
		s.timed.look = &view.Lifetimes{Keys: s.schedule.take(c.Now, view.ExpiringKeysMax)}
	case s.unscheduled <= c.Now:
		a := mvcc.ExpiringArgs{Span: s.desc.Span, From: c.Unstepped(s.unscheduled), To: c.Now.Add(scheduleAhead)}
		s.timed = &search{in: s, cause: cause{from: s.unscheduled}, look: &view.Search{ExpiringArgs: a, Whole: a.Span}}
		s.unscheduled = mvcc.MaxTimestamp
	}
}

// beginLeased begins a search for the keys of the leases that have ended. The first search of a term
// finds out which leases the partition has.
func (s *sweeper) beginLeased() {
	if _, ok := s.mayBegin(s.leased); !ok || s.listed && len(s.ended) == 0 {
		return
	}
	ended, all := s.ended, !s.listed
	a := mvcc.ExpiringArgs{Span: s.desc.Span, Leased: func(l kv.LeaseID) bool { return all || ended[l] }}
	s.leased = &search{in: s, cause: cause{ended: ended, from: mvcc.MaxTimestamp}, look: &view.Search{ExpiringArgs: a}}
	s.ended = nil
	s.listed = true
}

// advance reads the next page of each search, unless enough keys are being deleted.
func (s *sweeper) advance() {
	for _, x := range [...]*search{s.timed, s.leased} {
		if x != nil && !x.reading && s.runningKeys < runningKeysMax {
			x.reading = true
			s.sink.Read(&view.Task{Partition: s.id, Term: s.term, Look: x.look, Owner: x})
		}
	}
}

// postpone leaves the keys of a search or an expiry that has failed to later searches.
func (s *sweeper) postpone(c cause) {
	s.unscheduled = min(s.unscheduled, c.from)
	for _, l := range slices.Sorted(maps.Keys(c.ended)) {
		s.end(l)
	}
}

// evaluated deletes the keys of a page that have expired, and schedules the others.
func (x *search) evaluated(_ *view.Task, r *view.Result) {
	s := x.in
	if r.Err != nil || !s.mayWrite() {
		s.postpone(x.cause)
		s.listed = s.listed && x != s.leased
		x.finish()
		return
	}
	page := r.Found.(*view.ExpiringPage)
	why := cause{clock: s.opts.Expiries.Clock, ended: x.ended, from: mvcc.MaxTimestamp}
	var due []kv.Key
	for _, found := range page.Found {
		switch {
		case !s.desc.Span.Contains(found.Key): // it has been split off
		case !why.ends(found.Life):
			s.note(found)
		default:
			due = append(due, found.Key)
			if found.Life.TTL != 0 {
				why.from = min(why.from, why.clock.Time.End(found.Life))
			}
		}
	}
	if len(due) > 0 {
		s.expire(due, why, nil)
	}
	x.turnPage(page)
	s.advance()
}

// turnPage prepares the next page of a search, or finishes it.
func (x *search) turnPage(page *view.ExpiringPage) {
	s := x.in
	pass, ok := x.look.(*view.Search)
	switch {
	case !ok:
		x.finish()
		if len(page.Found) == view.ExpiringKeysMax {
			s.beginTimed()
		}
	case page.Resume != nil:
		next := *pass
		next.Span.Start = page.Resume
		x.look = &next
		x.reading = false
	default:
		x.finish()
		if page.Later {
			s.unscheduled = min(s.unscheduled, pass.To)
		}
	}
}

func (x *search) finish() {
	if x == x.in.timed {
		x.in.timed = nil
	} else {
		x.in.leased = nil
	}
}

// deleting records the overdue keys of an expiry that has been proposed.
func (s *sweeper) deleting(e *expiry) {
	late, overdue := &s.late, e.clock.Overdue(e.at)
	for _, x := range e.newest {
		end := e.clock.Time.End(x.Life)
		if x.Life.TTL == 0 || end > overdue {
			continue
		}
		if late.at.Add(lateEpisode) < e.at {
			*late = lateKeys{span: kv.Span{Start: bytes.Clone(x.Key)}, from: end}
		}
		if bytes.Compare(x.Key, late.span.Start) < 0 {
			late.span.Start = bytes.Clone(x.Key)
		}
		if bytes.Compare(x.Key, late.span.End) >= 0 {
			late.span.End = x.Key.Next()
		}
		late.from = min(late.from, end)
		late.at = e.at
	}
}

// deleted reports the delays of an expiry that has been applied.
func (s *sweeper) deleted(e *expiry) {
	shared := s.opts.Expiries
	for _, x := range e.newest {
		var delay time.Duration
		if e.clock.Due(x.Life) {
			delay = max(e.at.Sub(e.clock.Time.End(x.Life)), 0)
		}
		shared.Delays = append(shared.Delays, delay)
	}
}

// screenScan keeps a scan of the present from returning keys that are overdue (rule T28).
func (s *sweeper) screenScan(t *view.Task) {
	c := t.Clock
	if c == nil || c.Time == nil || !t.Undated() && !t.Scan.Present {
		return
	}
	overdue := c.Overdue(t.At)
	// While the backlog lasts, a search of the index would have to step over the deleted entries.
	unseen := t.At < s.late.at || s.timed != nil && s.timed.from <= overdue
	if s.late.at != 0 && s.late.from <= overdue && unseen && s.late.span.Overlaps(t.Scan.Span) &&
		t.At < s.late.at.Add(lateEpisode) {
		t.Known = &view.Result{Err: t.Lagging()}
	} else {
		s.noteLag(t, t.At)
	}
}

// noteLag makes a task look for the keys that are overdue at a timestamp, if there may be any.
func (s *sweeper) noteLag(t *view.Task, at kv.Timestamp) {
	if unswept := s.unswept(); t.Clock != nil && t.Clock.Time != nil && unswept <= t.Clock.Overdue(at) {
		t.Unswept = &unswept
	}
}
