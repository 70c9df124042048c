package sim

import (
	"cmp"
	"slices"
	"time"

	"github.com/kvd-db/kvd/internal/expiry/index/locator"
	"github.com/kvd-db/kvd/internal/router/routing"
	"github.com/kvd-db/kvd/internal/sim/check"
	"github.com/kvd-db/kvd/kv"
)

// locatingScenario has nodes maintain the locators of the expiry index, and look up keys with them.
func locatingScenario() *Scenario {
	c := withIndex(expiringAlone())
	c.Name = "expiring-found"
	c.About = "nodes look up the expiry times of keys, while several of them update the index for those lookups"
	c.Locators = true
	c.Load.Clients = 8
	c.Duration = 8 * time.Second
	return c
}

// updateLocators keeps updating the locators of the shards that the node may lead.
func (x *sweeper) updateLocators(t *script) {
	for w := x.p.w; t.sleep(w.upTo(s)) && !w.phase.swept; {
		for _, shard := range x.led() {
			if locator.Update(sweeps{x, t}, w.spaces.expiry, shard.No) != nil {
				w.hist.counts["updates of locators that failed"]++
			}
		}
	}
}

// findLifetimes keeps comparing the lifetimes that the index reports with those that were written.
func (x *sweeper) findLifetimes(t *script) {
	w, index := x.p.w, sweeps{x, t}
	for t.sleep(w.upTo(40*ms)) && !w.phase.calm {
		key := x.c.expiringKey()
		r, err := index.ask(key, kv.Request{Read: &kv.Read{Keys: []kv.Key{key}, Stamped: true}})
		if err != nil || len(r.Rows) == 0 {
			continue
		}
		row := r.Rows[0]
		found, err := locator.Find(index, w.spaces.expiry,
			&kv.LifetimeQuery{Key: key, Version: row.Version, At: r.Timestamp})
		if err != nil {
			continue
		}
		w.hist.counts["lifetimes found"]++
		got := cmp.Or(found.Timed, &kv.Expiry{Version: row.Version})
		want := cmp.Or(w.hist.expiring.Indexed[string(row.Value)], &check.Lifetime{})
		if got.TTL != want.TTL || got.Version != row.Version || found.Lease != want.Lease {
			w.violate("lifetimes are found", string(key), "%q of %d was written with %+v, but the index has %v from %d and lease %d",
				row.Value, uint64(row.Version), *want, got.TTL, uint64(got.Version), found.Lease)
		}
	}
}

// ask sends one request and waits for the response.
func (x sweeps) ask(key kv.Key, q kv.Request) (r *kv.Response, err *kv.Error) {
	err = errEnded()
	x.wait(func(answered func()) {
		x.c.do(routing.Op{Key: key, Request: q}, &clientCall{done: func(a *kv.Response, bad *kv.Error) {
			r, err = a, bad
			answered()
		}}, x.c.timeout(0))
	})
	return r, err
}

// Get implements locator.Reader.
func (x sweeps) Get(keys []kv.Key, at kv.Timestamp) (values [][]byte, _ kv.Timestamp, _ *kv.Error) {
	for len(keys) > 0 {
		n := 1
		for n < len(keys) && x.Partition(keys[n]) == x.Partition(keys[0]) {
			n++
		}
		r, err := x.ask(keys[0], kv.Request{Read: &kv.Read{Keys: keys[:n], Timestamp: at, Stamped: true}})
		if err != nil {
			return nil, 0, err
		}
		rows := r.Rows
		for _, found := range r.Found {
			values = append(values, nil)
			if found {
				values[len(values)-1] = rows[0].Value
				rows = rows[1:]
			}
		}
		keys, at = keys[n:], r.Timestamp
	}
	return values, at, nil
}

// Rows implements locator.Reader. A shard of the simulated index never spans partitions.
func (x sweeps) Rows(keys kv.Span, at kv.Timestamp, limit int) (rows []kv.Row, _ *kv.Error) {
	for {
		r, err := x.ask(keys.Start, kv.Request{Scan: &kv.Scan{Span: keys, Timestamp: at, Keys: limit - len(rows)}})
		if err != nil {
			return nil, err
		}
		rows = append(rows, r.Rows...)
		// A page also ends early among deleted keys, but the caller takes a short result for the end.
		if len(rows) == limit || len(r.Resume) == 0 || len(keys.End) > 0 && slices.Compare(r.Resume, keys.End) >= 0 {
			return rows, nil
		}
		keys.Start = r.Resume
	}
}

// Changes implements locator.Reader. Pages are often short, and now and then the changes count as
// no longer retained.
func (x sweeps) Changes(
	spans []kv.Span, f kv.Feed, upTo kv.Timestamp,
) (all []kv.Changed, complete kv.Timestamp, _ *kv.Error) {
	w := x.sweeper.p.w
	if !w.phase.calm && w.rng.IntN(10) == 0 {
		return nil, 0, kv.Errorf(kv.TooOld, "the changes are no longer retained")
	}
	complete = upTo
	for _, span := range spans {
		r, err := x.ask(span.Start, kv.Request{
			Scan: &kv.Scan{Span: span, Timestamp: upTo, Feed: &f, Bytes: 1 + w.rng.IntN(4000)},
		})
		if err != nil {
			return nil, 0, err
		}
		all, complete = append(all, r.Changes...), min(complete, r.Timestamp)
	}
	return slices.DeleteFunc(all, func(c kv.Changed) bool { return c.Version > complete }), complete, nil
}

// Write implements locator.Store.
func (x sweeps) Write(writes []kv.Write) *kv.Error {
	return x.Commit([][]kv.Write{writes}, 5*time.Second)[0]
}
