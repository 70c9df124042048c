package undo

import (
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
)

var seeds = flag.Uint64("seeds", 10, "number of histories that TestModel compares for each scheme")

// model makes random writes and remembers them.
type model struct {
	*world
	random *rand.Rand
	prefix string
	leases []kv.LeaseID
	state  map[string]row
	writes int
	last   Point
}

// play makes n writes, and returns those of each key.
func (m *model) play(n int) map[string][]row {
	history := map[string][]row{}
	for range n {
		key := fmt.Sprint(m.prefix, m.random.IntN(30))
		r, ttl := row{}, time.Duration(0)
		if m.writes++; m.state[key].value == "" || m.random.IntN(3) == 0 {
			r = row{value: fmt.Sprint(m.writes), lease: m.leases[m.random.IntN(len(m.leases))]}
			ttl = time.Duration(m.random.IntN(2)) * time.Hour
		}
		if m.last = m.write(r, ttl, key); ttl != 0 && !m.etcd() {
			r.end = kv.Timestamp(m.last) + kv.MakeTimestamp(ttl.Milliseconds(), 0)
		}
		m.state[key], history[key] = r, append(history[key], r)
	}
	return history
}

// TestModel compares plans and results with a model. The undo has tiny limits, loses requests and
// responses, and is interrupted and repeated.
func TestModel(t *testing.T) {
	eachScheme(t, func(w *world) {
		var seen Counts
		for seed := range *seeds {
			w.Logf("seed %d", seed)
			m := &model{world: w, random: rand.New(rand.NewPCG(seed, 0)), prefix: fmt.Sprint(seed, "/"), state: map[string]row{}}
			for _, o := range m.compare(seed%2 == 0) {
				seen[o]++
			}
		}
		for o, n := range seen {
			if n == 0 && Outcome(o) != Expired { // TestExpiry covers it
				w.Errorf("no key had the outcome %d", o)
			}
		}
	})
}

func (m *model) compare(allChanges bool) map[string]Outcome {
	ended := m.grant()
	m.leases = []kv.LeaseID{0, 0, 0, m.grant(), ended}
	m.play(40)
	after, before := m.last, maps.Clone(m.state)
	during := m.play(70)
	o := m.options(m.prefix, after, m.last)
	o.AllChanges = allChanges
	atUntil := maps.Clone(m.state)
	later := m.play(12)
	for key, r := range m.state { // the sweeper would delete these at an unknown time
		if r.lease == ended {
			m.del(key)
			m.state[key], later[key] = row{}, append(later[key], row{})
		}
	}
	m.revoke(ended)

	want, result := map[string]Outcome{}, maps.Clone(m.state)
	for key, writes := range during {
		old, last, deletions := before[key], writes[len(writes)-1], 0
		for i, r := range writes {
			if !allChanges && r.value == "" {
				old = append([]row{before[key]}, writes...)[i]
				deletions++
			}
		}
		switch {
		case old == last, !allChanges && deletions == 0:
		case old.lease == ended && (!allChanges || last.value == ""):
			want[key] = Unleased
		case !allChanges && last.value != "":
			want[key] = Recreated
		case old.lease == ended && m.state[key].value == "":
			want[key] = Unleased
		case len(later[key]) == 1 && later[key][0] == old:
			want[key] = Done
		case len(later[key]) > 0:
			want[key] = Skipped
		case old.lease == ended:
			want[key], result[key] = RemovedUnleased, row{}
		case old.value == "":
			want[key], result[key] = Removed, row{}
		default:
			want[key], result[key] = Restored, old
		}
		if deletions > 1 && !want[key].NeedsCheck() {
			want[key] = Repeated
		}
	}
	for key, r := range atUntil {
		swept := !m.etcd() && r.lease == ended && later[key][0].value == ""
		if swept && (!allChanges || len(during[key]) == 0) && !want[key].NeedsCheck() {
			want[key] = Unleased
		}
	}

	got := map[string]Outcome{}
	n, err := m.faulty(o).Plan(m.Context(), func(key []byte, o Outcome) { got[string(key)] = o })
	if err != nil || !maps.Equal(got, want) {
		m.Fatalf("the plan is %v, want %v: %v", got, want, err)
	}
	m.expect(m.prefix, m.state)
	for again := true; again; again = err != nil && err.Kind == kv.Canceled {
		_, err = m.faulty(o).Apply(m.Context(), ignore)
	}
	m.ok(err)
	n[Done], n[Restored], n[Removed] = n[Done]+n[Restored]+n[Removed], 0, 0
	n[Unleased], n[RemovedUnleased] = n[Unleased]+n[RemovedUnleased], 0
	m.apply(m.open(o), n)
	m.expect(m.prefix, result)
	return want
}

func (m *model) faulty(o Options) *Undo {
	u := m.open(o)
	u.windowKeys, u.batchKeys = 1+m.random.IntN(12), 1+m.random.IntN(6)
	u.keys = intercepted{u.keys, func(write func() *kv.Error) *kv.Error {
		faults := []kv.Kind{kv.Ambiguous, kv.Canceled, kv.Conflict}
		i := m.random.IntN(10)
		if i >= len(faults) {
			return write()
		}
		if faults[i] != kv.Conflict && m.random.IntN(2) == 0 {
			m.ok(write())
		}
		return kv.Errorf(faults[i], "injected")
	}}
	return u
}
