package sim

import (
	"fmt"
	"slices"
	"time"

	"github.com/kvd-db/kvd/internal/router/routing"
	"github.com/kvd-db/kvd/internal/sim/check"
	"github.com/kvd-db/kvd/internal/sim/check/revisioned"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
)

// This file holds the work that must progress while faults last. Each kind has a probe: a client with
// broken links of its own, which uses only covered partitions, and keys that no other client writes.

// task is one piece of work.
type task struct {
	name   string
	within ns        // deadline for all attempts together
	needs  []kv.Span // a lock here whose anchor is not covered suspends the deadline (F4)
	try    func(c *client, done func(ok bool))
	// achieved, if set, reports whether the running attempt of a client has succeeded and only lingers.
	achieved func(*client) bool
}

// probe performs its tasks in turn, and repeats each until it succeeds.
type probe struct {
	x     *lasting
	c     *client
	tasks []task
	once  bool // it ends after the last task, instead of starting over
	done  int  // number of tasks that have succeeded
	since ns   // when the current task began
}

const (
	firstProbe = 1100 // client ID
	probePause = 150 * ms
	// The deadlines of background work add its periods to the time for its requests.
	expiryMax     = 3*requestMax + 5*s
	collectionMax = 60 * s
	splitMax      = 30 * s
)

// startProbes starts a probe for each kind of work that the scenario has.
func (x *lasting) startProbes() {
	w := x.w
	var sites []int // the parts of the range keyspace in which all keys of probes are covered
	for i := range w.cfg.Partitions {
		if x.covers(w.key(i, "pin", 0)) && x.covers(w.key(i, "pin", 999)) {
			sites = append(sites, i)
		}
	}
	var requests, transactions, feeds, expiries, upkeep, revisions, leases []task
	for n, i := range sites {
		requests = append(requests, x.putAndGet(w.key(i, "pin", 0)))
		feeds = append(feeds, x.feedTask(w.key(i, "pin", 1)))
		for _, j := range sites[:n] {
			transactions = append(transactions, x.transactionTask(w.key(i, "pin", 2), w.key(j, "pin", 2)))
		}
		if w.cfg.Expiring {
			expiries = append(expiries, x.expiryTask(w.key(i, "pin", 3)))
		}
	}
	if len(sites) > 0 {
		i := pick(w, sites...)
		upkeep = []task{x.splitTask(w.key(i, "pin", 2)), x.collectionTask(w.key(i, "pin", 4))}
	}
	for _, k := range w.spaces.revisioned {
		if x.isCovered(k.partition) {
			revisions, leases = append(revisions, x.watchTask(k)), append(leases, x.leaseTask(k))
		}
	}
	for _, tasks := range [][]task{requests, transactions, feeds, expiries, revisions, leases} {
		x.startProbe(tasks, false)
	}
	x.startProbe(upkeep, true)
}

func (x *lasting) startProbe(tasks []task, once bool) {
	if len(tasks) == 0 {
		return
	}
	w := x.w
	p := &probe{x: x, c: newClient(w, firstProbe+len(x.probes), w.rng.Uint64()), tasks: tasks, once: once, since: w.now}
	x.damage.cutClient(p.c)
	x.probes = append(x.probes, p)
	w.clients = append(w.clients, p.c)
	p.next()
}

func (p *probe) finished() bool { return p.once && p.done == len(p.tasks) }

func (p *probe) task() *task { return &p.tasks[p.done%len(p.tasks)] }

func (p *probe) next() {
	w := p.x.w
	p.c.busy = !p.finished() && !p.x.damage.over
	if !p.c.busy {
		return
	}
	p.task().try(p.c, func(ok bool) {
		if ok {
			w.hist.counts["tasks under lasting faults"]++
			p.done++
			p.since = w.now
		}
		w.after(probePause, p.next)
	})
}

// judge checks the deadline of the current task. It reports whether each task has succeeded, or
// the probe may wait.
func (p *probe) judge() bool {
	w, t := p.x.w, p.task()
	if p.finished() || w.now <= p.since+t.within || t.achieved != nil && t.achieved(p.c) {
		return p.done >= len(p.tasks)
	}
	for _, span := range t.needs {
		if p.x.isBlocked(span) {
			w.hist.counts["tasks behind a lock"] = 1
			return true
		}
	}
	p.x.violate("progress under lasting faults", "client %d has not completed %s in %d s", p.c.id, t.name, t.within/s)
	return false
}

// put writes a new value, and passes on the commit if it has succeeded. Otherwise it fails the attempt.
func (c *client) put(k kv.Key, done func(bool), then func(*check.Op)) {
	c.commit(change{writes: []kv.Write{{Kind: kv.WritePut, Key: k, Value: c.w.value()}}, timeout: requestMax},
		func(o *check.Op) {
			if o.Result != check.Done {
				done(false)
				return
			}
			then(o)
		})
}

func (x *lasting) named(what string, k kv.Key) string {
	return fmt.Sprintf("%s of %s in partition %d", what, printableKey(string(k)), x.partitionOf(k).Partition)
}

func (x *lasting) putAndGet(k kv.Key) task {
	return task{name: x.named("a put and a get", k), within: requestMax, try: func(c *client, done func(bool)) {
		c.put(k, done, func(*check.Op) {
			c.read([]kv.Key{k}, readOpts{timeout: requestMax}, func(o *check.Op) { done(o.Result == check.Done) })
		})
	}}
}

// transactionTask reads and writes two keys. Either may be the anchor.
func (x *lasting) transactionTask(a, b kv.Key) task {
	name := x.named("a transaction", a) + x.named(" and", b)
	return task{name: name, within: requestMax, try: func(c *client, done func(bool)) {
		c.transact(plan{keys: []kv.Key{a, b}, decide: func(t *attempt) {
			t.put(a, c.w.value())
			t.put(b, c.w.value())
		}}, func(t *attempt) { done(t.commit != nil && t.commit.Result == check.Done) })
	}}
}

// feedTask writes a key, and follows its changes for a second. They must include that write.
func (x *lasting) feedTask(k kv.Key) task {
	w, span := x.w, kv.Span{Start: k, End: k.Next()}
	following := map[*client]*check.Feed{}
	told := func(c *client) bool { return following[c] != nil && len(following[c].Told) > 0 }
	return task{name: x.named("a watch", k), within: requestMax, achieved: told, try: func(c *client, done func(bool)) {
		c.put(k, done, func(o *check.Op) {
			seen := &check.Feed{Client: c.id, After: o.Timestamp - 1, Upto: o.Timestamp - 1, Spans: []kv.Span{span}}
			f := &feeder{c: c, seen: seen, waits: map[*routing.FeedSpan]bool{}, until: w.now + s}
			f.merged = routing.NewFeed(c.s.Map.Cut(span), seen.After, false)
			f.then = func() {
				delete(following, c)
				done(len(seen.Told) > 0)
			}
			following[c] = seen
			w.hist.feeds = append(w.hist.feeds, seen)
			w.after(s, f.goOn)
			f.goOn()
		})
	}}
}

// poll calls look until it reports success or the deadline of a task has passed.
func (x *lasting) poll(within ns, look func(done func(bool)), done func(bool)) {
	end := x.w.now + within
	var again func(bool)
	again = func(ok bool) {
		if ok || x.w.now > end || x.damage.over {
			done(ok)
			return
		}
		x.w.after(2*probePause, func() { look(again) })
	}
	again(false)
}

// expiryTask writes a key with a short TTL, and waits until it is gone.
func (x *lasting) expiryTask(k kv.Key) task {
	return task{name: x.named("the expiry", k), within: expiryMax, try: func(c *client, done func(bool)) {
		life := kv.LifeChange{Mode: kv.LifeSet, Lifetime: kv.Lifetime{TTL: time.Duration(ttlShort)}}
		writes := []kv.Write{{Kind: kv.WritePut, Key: k, Value: x.w.value(), Life: life}}
		c.commit(change{writes: writes, timeout: requestMax}, func(o *check.Op) {
			if o.Result != check.Done {
				done(false)
				return
			}
			x.poll(expiryMax, func(gone func(bool)) { // unlike a read, a scan leaves the deletion to the sweeper
				c.scan(kv.Span{Start: k, End: k.Next()}, readOpts{alone: true}, func(o *check.Op) {
					gone(o.Result == check.Done && len(o.Scanned[0].Rows) == 0)
				})
			}, done)
		})
	}}
}

// splitTask splits a partition at a key.
func (x *lasting) splitTask(k kv.Key) task {
	w := x.w
	return task{name: x.named("a split at the key",
		k), within: splitMax, needs: []kv.Span{x.partitionOf(k).Span}, try: func(
		_ *client, done func(bool),
	) {
		w.askCore(&kv.AdminRequest{Split: &kv.Split{Keyspace: rangeName, Key: w.spaces.ranges.UserKey(k)}})
		x.poll(2*s, func(split func(bool)) { split(slices.Equal(x.partitionOf(k).Span.Start, k)) }, done)
	}}
}

// collectionTask overwrites a key, lets the retention pass, and waits until no healthy node has the
// old version.
func (x *lasting) collectionTask(k kv.Key) task {
	var old kv.Timestamp
	// Each attempt lets time pass again, because a new leader of the core first waits for holds.
	await := func(done func(bool)) {
		for _, m := range x.w.machines {
			m.clock.wall += ns(kv.OutcomeHorizon + time.Minute)
		}
		x.poll(collectionMax/3, func(gone func(bool)) { gone(!x.isStored(k, old)) }, done)
	}
	return task{name: x.named("the garbage collection",
		k), within: collectionMax, needs: []kv.Span{x.partitionOf(k).Span}, try: func(c *client, done func(bool)) {
		if old != 0 {
			await(done)
			return
		}
		c.put(k, done, func(first *check.Op) {
			c.put(k, done, func(*check.Op) {
				old = first.Timestamp
				await(done)
			})
		})
	}}
}

// isStored reports whether a healthy node has the version of a key at a timestamp.
func (x *lasting) isStored(k kv.Key, at kv.Timestamp) bool {
	return slices.ContainsFunc(x.damage.healthy, func(id kv.NodeID) bool {
		var r *mvcc.Reader
		if p := x.w.machine(id).alive(); p != nil {
			r, _ = p.applier.engine.NewReader() // other checks detect corruption
		}
		if r == nil {
			return false
		}
		defer r.Close()
		_, found, _ := r.Get(k, at)
		return found
	})
}

// reviseThen passes on the response to a request if it has succeeded. Otherwise it fails the attempt.
func (c *client) reviseThen(k *revisionedSpace, q *kv.RevisionedRequest, done func(bool),
	then func(*kv.RevisedAnswer),
) {
	c.revise(k, q, asking{timeout: requestMax}, func(o *revisioned.Op) {
		if o.Answer == nil {
			done(false)
			return
		}
		then(o.Answer)
	})
}

func putOf(k kv.Key, value []byte, lease kv.LeaseID) *kv.RevisionedRequest {
	return &kv.RevisionedRequest{
		Transaction: &kv.Transaction{Then: one(kv.Operation{Put: &kv.RevisionPut{Key: k, Value: value, Lease: lease}})},
	}
}

// watchTask writes a key of a revisioned keyspace, and fetches that change.
func (x *lasting) watchTask(k *revisionedSpace) task {
	keys := kv.Keys{Key: k.FullKey([]byte("watched"))}
	return task{name: "a put and a watch in the keyspace " +
		k.Name, within: requestMax, try: func(c *client, done func(bool)) {
		c.reviseThen(k, putOf(keys.Key, x.w.value(), 0), done, func(a *kv.RevisedAnswer) {
			q := &kv.Changes{Keys: keys, After: a.Revision - 1, Wait: time.Second}
			c.reviseThen(k, &kv.RevisionedRequest{Changes: q}, done,
				func(a *kv.RevisedAnswer) { done(len(a.Changes) > 0) })
		})
	}}
}

// leaseTask attaches a key to a new lease, renews that once, and waits until the key has expired.
func (x *lasting) leaseTask(k *revisionedSpace) task {
	keys := kv.Keys{Key: k.FullKey([]byte("leased"))}
	return task{name: "the renewal and expiry of a lease in the keyspace " +
		k.Name, within: expiryMax, try: func(c *client, done func(bool)) {
		c.reviseThen(k,
			&kv.RevisionedRequest{Lease: &kv.LeaseRequest{Grant: &kv.LeaseGrant{TTL: time.Duration(leaseMin)}}},
			done, func(a *kv.RevisedAnswer) {
				id := a.Leases[0].ID
				c.reviseThen(k, putOf(keys.Key, x.w.value(), id), done, func(*kv.RevisedAnswer) {
					c.reviseThen(k, &kv.RevisionedRequest{Lease: &kv.LeaseRequest{Renew: []kv.LeaseID{id}}},
						done, func(a *kv.RevisedAnswer) {
							if a.Leases[0].TTL == 0 {
								done(false)
								return
							}
							x.poll(expiryMax, func(gone func(bool)) {
								c.reviseThen(k, &kv.RevisionedRequest{Range: &kv.Range{Keys: keys}}, gone,
									func(a *kv.RevisedAnswer) { gone(len(a.Result.Rows) == 0) })
							}, done)
						})
				})
			})
	}}
}
