package conformance

import (
	"cmp"
	"slices"
	"time"

	"github.com/kvd-db/kvd/test/harness/cluster"
)

// position is a point in the changes to a prefix.
type position struct {
	via    string
	space  *space
	prefix data
	after  uint64
	token  string
}

// watcher is an open watch.
type watcher struct {
	position
	handle int
	next   call // opens the watch the first time, and then continues it
}

func (p *program) newWatcher(from position) *watcher {
	w := &watcher{position: from, handle: p.handle()}
	w.via = p.via(everyInterface...)
	w.next = call{Op: "watch", Handle: w.handle, Take: 1, Keyspace: from.space.name, Prefix: from.prefix, Token: from.token}
	return w
}

// watch opens a watch if there is none, and compares its events up to the present with the model.
func (p *program) watch() {
	if p.watcher == nil {
		p.watcher = p.openWatch()
	}
	w := p.watcher
	p.put(w.space, counters[0], 0) // all watches cover this key, so its event marks the present
	want := w.space.events(call{Op: "watch", Prefix: w.prefix}, w.after)
	for len(want) > 0 {
		got, token := p.nextChanges(w, false)
		n := 1
		for n < len(want) && want[n].Version == want[0].Version {
			n++
		}
		p.sameRows(got, want[:n])
		w.after, w.token, want = want[0].Version, token, want[n:]
		p.positions = append(p.positions, w.position)
	}
	if p.oneIn(2) {
		p.do(w.via, call{Op: "abandon", Handle: w.handle})
		p.watcher = nil
	}
}

// watchBatch reads the changes of the past in batches, each of which must end with a transaction.
func (p *program) watchBatch() {
	s := pick(p, p.spaces[:]...)
	w := p.newWatcher(position{space: s, prefix: "a", after: p.someStamp(s)})
	w.via, w.next.At, w.next.Batch = p.via(libraries...), w.after, true
	p.put(s, counters[0], 0)
	for want := s.events(call{Op: "watch", Prefix: w.prefix}, w.after); len(want) > 0; {
		got, token := p.nextChanges(w, false)
		slices.SortStableFunc(got, func(a, b row) int { return cmp.Compare(a.Version, b.Version) })
		w.after, w.token = got[len(got)-1].Version, token
		n := len(want)
		if i := slices.IndexFunc(want, func(e row) bool { return e.Version > w.after }); i >= 0 {
			n = i
		}
		p.sameRows(got, want[:n])
		if want = want[n:]; got[0].Version < w.after {
			p.cover(w.via, "batch of transactions")
		}
		p.positions = append(p.positions, w.position)
	}
	p.do(w.via, call{Op: "abandon", Handle: w.handle})
}

// watchExpiry checks the event of a key that has just expired, through every interface.
func (p *program) watchExpiry(s *space, key data) {
	v := s.cell(key, newest)
	for _, via := range everyInterface {
		if p.drivers[via] == nil {
			continue
		}
		w := p.newWatcher(position{space: s, prefix: key})
		w.via, w.next.At = via, v.version-1
		got, _ := p.nextChanges(w, false)
		p.sameRows(got, s.events(call{Op: "watch", Prefix: key}, v.version-1))
		p.do(via, call{Op: "abandon", Handle: w.handle})
		p.cover(via, "expiry event")
	}
}

// progress takes a token from a watch without changes, and resumes from it through any interface.
func (p *program) progress() {
	quiet := p.newWatcher(position{space: pick(p, p.spaces[:]...), prefix: counters[0], after: p.now})
	events, token := p.nextChanges(quiet, true)
	p.sameRows(events, nil)
	p.do(quiet.via, call{Op: "abandon", Handle: quiet.handle})
	if p.watcher != nil {
		p.do(p.watcher.via, call{Op: "abandon", Handle: p.watcher.handle})
	}
	quiet.token = token
	p.watcher = p.newWatcher(quiet.position)
	p.watch()
	p.cover(quiet.via, "progress token")
}

func (p *program) openWatch() *watcher {
	if len(p.positions) > 0 && p.oneIn(2) {
		from := pick(p, p.positions...)
		w := p.newWatcher(from)
		if w.via != from.via {
			p.cover(w.via, "foreign resume token")
		}
		return w
	}
	s := pick(p, p.spaces[:]...)
	c := permitted(s, false, func() call { return call{Op: "watch", Prefix: pick(p, "", "a", counters[0])} })
	w := p.newWatcher(position{space: s, prefix: c.Prefix, after: p.now})
	switch p.random.IntN(3) {
	case 0:
		w.after = p.someStamp(s)
		w.next.At = w.after
	case 1:
		w.next.Initial = true
		got, _ := p.nextChanges(w, true)
		p.sameRows(got, s.read(c, newest))
	default:
		p.same("the key of the event that marks the start", p.nextEvent(w).Rows[0].Key, data(""))
	}
	return w
}

func (p *program) nextEvent(w *watcher, kinds ...string) result {
	r := p.do(w.via, w.next, kinds...)
	if w.next = (call{Op: "next", Handle: w.handle, Take: 1}); r.Err == ok && len(r.Rows) == 0 {
		p.doubtf("the watch has ended without an error")
	}
	return r
}

// nextChanges returns the events up to the next resume token, in key order. It leaves out deletions
// of missing keys, on which the manual is silent.
func (p *program) nextChanges(w *watcher, mayBeEmpty bool) (events []row, token string) {
	for end := time.Now().Add(cluster.Patience); token == "" || len(events) == 0 && !mayBeEmpty; {
		if time.Now().After(end) {
			p.doubtf("the watch has not delivered a change after %v", cluster.Patience)
		}
		e := p.nextEvent(w).Rows[0]
		if token, e.Token = e.Token, ""; e.Key != "" && (!e.Deleted || e.HasPrev) {
			events = append(events, e)
		}
	}
	slices.SortFunc(events, func(a, b row) int { return cmp.Compare(a.Key, b.Key) })
	return events, token
}

// checkWatchFails checks that a watch of a dropped keyspace ends with an error, and delivers nothing
// of the keyspace that has replaced it.
func (p *program) checkWatchFails(w *watcher, successor *space) {
	p.await("the end of a watch of a dropped keyspace", func() bool {
		r := p.nextEvent(w, append(p.gone(), "invalid", ok)...)
		if r.Err == ok && r.Rows[0].Key != "" && r.Rows[0].Version >= successor.stamps[0] {
			p.failf("the watch continues in the new keyspace")
		}
		return r.Err != ok
	})
	p.cover(viaAdmin, "watch after drop")
}
