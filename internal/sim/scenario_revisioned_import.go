package sim

import (
	"time"

	"github.com/kvd-db/kvd/internal/invariant"
	"github.com/kvd-db/kvd/internal/sim/check"
	"github.com/kvd-db/kvd/internal/sim/check/revisioned"
	"github.com/kvd-db/kvd/kv"
)

// importer copies the history of one revisioned keyspace into another, page by page. Clients then
// use the new keyspace. They are checked against a history that equals the source's up to the last
// imported revision.
type importer struct {
	c      *client
	to     *revisionedSpace
	log    []kv.Change // the changes to import
	newest kv.Revision
	jump   kv.Revision // how far the last page goes beyond newest
	leases []kv.LeaseState
	pages  []*kv.Import
}

// The IDs of the real import and of a competing import.
const importID, rivalID = 1, 2

// importHistory starts importing the current history of the first keyspace into the second.
func (w *World) importHistory(jump kv.Revision) {
	from, to := w.spaces.revisioned[0], w.spaces.revisioned[1]
	m := &importer{c: newClient(w, 2100, w.rng.Uint64()), to: to, newest: from.hist.End, jump: jump}
	holders := map[string]kv.LeaseID{}
	for _, x := range from.hist.Log {
		x.Key = to.FullKey(from.UserKey(x.Key))
		x.Previous = nil
		m.log = append(m.log, x)
		holders[string(x.Key)] = x.Lease
	}
	for _, o := range from.hist.Ops {
		if q := o.Asked.Lease; q != nil && q.Grant != nil && o.Answer != nil {
			m.lease(o.Answer.Leases[0], holders)
		}
	}
	m.cut()
	m.send(0)
}

// lease adds a lease to the import if it has keys. A lease without keys may have ended.
func (m *importer) lease(x kv.LeaseState, holders map[string]kv.LeaseID) {
	own := kv.LeaseState{ID: x.ID, TTL: x.TTL}
	for _, c := range m.log { // unlike the map, the log has a deterministic order
		if k := string(c.Key); holders[k] == x.ID {
			own.Keys = append(own.Keys, c.Key)
			delete(holders, k)
		}
	}
	if len(own.Keys) > 0 {
		m.leases = append(m.leases, own)
	}
}

// cut divides the changes into pages at revision boundaries. The leases come last.
func (m *importer) cut() {
	page := &kv.Import{ID: importID, First: true}
	next := func() {
		m.pages = append(m.pages, page)
		page = &kv.Import{ID: importID}
	}
	for i, c := range m.log {
		if i > 0 && c.ModRevision != m.log[i-1].ModRevision && m.c.w.rng.IntN(20) == 0 {
			next()
		}
		page.Changes = append(page.Changes, c)
	}
	next()
	page.Leases = m.leases
	next()
	page.Newest = m.newest + m.jump
	page.Compacted = m.newest / 2
	if m.jump != 0 {
		page.Gaps = kv.RevisionGaps{{After: m.newest, To: page.Newest}}
	}
	next()
}

// send retries page i until it is known to be written, and continues with the next page. It also
// sends late duplicates, and occasionally restarts the import.
func (m *importer) send(i int) {
	w, page := m.c.w, m.pages[i]
	last := i == len(m.pages)-1
	call := w.now
	m.ask(page, func(o *revisioned.Op) {
		switch {
		case o.Answer != nil && last:
			m.finish(call)
		case o.Answer == nil && last:
			w.after(w.upTo(20*ms), func() { m.look(i, call) })
		case o.Answer == nil:
			w.after(w.upTo(20*ms), func() { m.send(i) })
		default:
			if i == 0 {
				m.move()
			}
			if w.rng.IntN(2) == 0 {
				w.after(w.upTo(500*ms), func() { m.ask(page, func(*revisioned.Op) {}) })
			}
			next := i + 1
			if w.rng.IntN(3*len(m.pages)) == 0 {
				next = 0
			}
			w.after(w.upTo(20*ms), func() { m.send(next) })
		}
	})
}

func (m *importer) ask(page *kv.Import, then func(*revisioned.Op)) {
	m.c.revise(m.to, &kv.RevisionedRequest{Import: page}, asking{node: m.c.somewhere()}, then)
}

// look queries whether the last page was written, because that page must not be applied twice.
func (m *importer) look(last int, call ns) {
	w := m.c.w
	m.c.revise(m.to, &kv.RevisionedRequest{State: &kv.StateQuery{}}, asking{}, func(o *revisioned.Op) {
		switch {
		case o.Answer == nil:
			w.after(w.upTo(20*ms), func() { m.look(last, call) })
		case o.Answer.State.Importing:
			m.send(last)
		default:
			m.finish(call)
		}
	})
}

// move switches half of the clients to the new keyspace, which rejects them until the import
// finishes. It also starts a competing import.
func (m *importer) move() {
	if !m.to.unborn {
		return
	}
	w := m.c.w
	m.to.unborn = false
	w.every(100*time.Millisecond, w.phase.endOf, func() {
		ghost := kv.KeyValue{
			Key: m.to.FullKey([]byte("ghost")), CreateRevision: m.newest, ModRevision: m.newest, Version: 1,
		}
		m.ask(&kv.Import{ID: rivalID, First: w.rng.IntN(2) == 0, Changes: []kv.Change{{KeyValue: ghost}}},
			func(*revisioned.Op) {})
	})
}

// finish initializes the new keyspace's history as if the last page had made all changes, a
// compaction and the lease grants.
func (m *importer) finish(call ns) {
	w, h := m.c.w, &m.to.hist
	h.Log = m.log
	h.End = m.newest + m.jump
	h.Imported = m.newest
	m.to.heard = max(m.to.heard, h.End)
	m.to.compacted = m.newest / 2
	said := func(q *kv.RevisionedRequest, a *kv.RevisedAnswer) {
		a.Revision = h.End
		h.Ops = append(h.Ops,
			&revisioned.Op{Client: m.c.id, Call: check.Time(call), Return: w.now, Asked: q, Answer: a})
	}
	said(&kv.RevisionedRequest{Compact: &kv.Compact{Revision: m.newest / 2}},
		&kv.RevisedAnswer{Compacted: m.newest / 2})
	if m.jump != 0 {
		said(&kv.RevisionedRequest{Jump: &kv.Jump{To: h.End}}, &kv.RevisedAnswer{})
	}
	for _, l := range m.leases {
		said(&kv.RevisionedRequest{Lease: &kv.LeaseRequest{Grant: &kv.LeaseGrant{ID: l.ID, TTL: l.TTL}}},
			&kv.RevisedAnswer{Leases: []kv.LeaseState{{ID: l.ID, TTL: l.TTL}}})
		m.to.leases = append(m.to.leases, l.ID)
	}
	w.hist.counts["changes imported"] += len(m.log)
	w.record(m.to, newClient(w, 2101, w.rng.Uint64()))
}

// revisionedImport imports a keyspace's history while leaders change and machines crash.
func revisionedImport() *Scenario {
	c := revisionedAlone("revised-import", "an import into a revisioned keyspace, with lost leaders, late duplicate pages and a competing import")
	c.Revisioned = 2
	c.Imports = true
	c.Process.Transfer = 700 * time.Millisecond
	c.Process.Crash = time.Second
	c.Script.Act = func(w *World) { w.after(1500*ms, func() { w.importHistory(0) }) }
	c.Duration = 6 * time.Second
	return c
}

func importMutants() []MutantCase {
	here := []string{"revised-import"}
	return []MutantCase{
		{Mutant: invariant.ImportsMix, Scenarios: here, Seeds: 5},
		{Mutant: invariant.ImportForgotten, Scenarios: here, Seeds: 10},
		{Mutant: invariant.LatePageShown, Scenarios: here, Seeds: 20},
	}
}
