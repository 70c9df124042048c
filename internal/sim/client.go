package sim

import (
	"math/rand/v2"

	"github.com/kvd-db/kvd/internal/router/routing"
	"github.com/kvd-db/kvd/kv"
)

// client is a simulated client. It runs operations sequentially through package routing, and
// records the responses in the history.
type client struct {
	w    *World
	id   int
	s    *routing.Session
	load workload
	busy bool

	watches    *watcher   // its watch on a revisioned keyspace
	lease      kv.LeaseID // the lease that it renews
	marked     kv.LeaseID // its newest lease that keys in other keyspaces may use
	observedAt ns         // when it observed its newest timestamp

	expiry  kv.ExpiryOptions // of all its reads and scans
	cursors map[int]kv.Key   // by partition, where it continues to read the log

	region  region
	inside  *process    // the process that runs it, or nil
	cutFrom []kv.NodeID // the nodes to which it cannot connect directly
}

// Timeouts of clients.
const (
	copyTimeoutMin = 100 * ms // for one attempt, before it counts as lost
	opTimeoutMax   = 20 * s   // for finding out the outcome of a commit
)

func newClient(w *World, id int, seed uint64) *client {
	return &client{w: w, id: id, region: w.cfg.geography.clients, s: routing.New(rand.NewPCG(seed, uint64(id)))}
}

// clientCall drives one session call, including its retries, to completion. copyTimeout limits each
// attempt. begun is called whenever a commit is sent, and done with the final result.
type clientCall struct {
	c           *client
	machine     routing.Retrier
	copyTimeout ns
	node        kv.NodeID // if set, receives the first attempt instead of the leader
	copy        *sentRequest
	id          uint64 // increases with each step, to ignore stale callbacks
	ended       bool
	revisioned  bool // NotFound may refer to a key
	begun       func(*kv.Commit)
	done        func(*kv.Response, *kv.Error)
}

// do starts a call. The timeout covers all of its attempts.
func (c *client) do(op routing.Op, k *clientCall, timeout ns) {
	k.c = c
	k.revisioned = op.Request.Revisioned != nil
	if q := op.Request.Read; q != nil && !q.Validates() {
		q.ExpiryOptions = c.expiry
	} else if q := op.Request.Scan; q != nil {
		q.ExpiryOptions = c.expiry
	}
	if k.copyTimeout == 0 {
		k.copyTimeout = c.w.between(max(copyTimeoutMin, c.w.cfg.Load.copyTimeoutMin), c.w.cfg.Load.CopyTimeout)
	}
	c.w.after(timeout, func() {
		if !k.ended {
			k.act(k.machine.Ended(kv.Errorf(kv.Timeout, "the client has waited for %d ms", timeout/ms)))
		}
	})
	k.act(k.machine.Begin(c.s, op))
}

// act performs the session's next action.
func (k *clientCall) act(a routing.Action) {
	w := k.c.w
	k.id++
	id := k.id
	if k.copy != nil {
		k.copy.forget()
		k.copy = nil
	}
	switch a.Kind {
	case routing.Send:
		k.send(a, id)
	case routing.Wait:
		w.after(ns(a.Delay), func() {
			if k.id == id {
				k.act(k.machine.Woke())
			}
		})
	case routing.Refresh:
		k.c.refresh(a.Keyspace, 0, func(err *kv.Error) {
			if k.id == id {
				k.act(k.machine.Refreshed(err))
			}
		})
	case routing.Done:
		k.ended = true
		if a.Err != nil && a.Err.Kind == kv.NotFound && !k.revisioned && w.spaces.dropping == nil && !w.phase.retired {
			w.violate("keyspace", "", "client %d was told: %v", k.c.id, a.Err)
		}
		w.spendRequest(k.c, a.Err)
		w.judgeVerdict(k.c, a.Err)
		if a.Response != nil && k.c.expiry.Lifetimes {
			w.noteLifetimes(a.Response.Rows)
		}
		k.done(a.Response, a.Err)
	}
}

func (k *clientCall) send(a routing.Action, id uint64) {
	w := k.c.w
	if a.Request.Commit != nil && k.begun != nil {
		k.begun(a.Request.Commit)
	}
	to := a.Node
	if k.node != 0 {
		to = k.node
		k.node = 0
	}
	k.copy = k.c.send(to, a.Request, nil, func(x answer) {
		k.c.observe(x.observed)
		switch {
		case k.id != id:
		case x.lost:
			k.act(k.machine.Lost(x.err))
		case x.err != nil:
			e := *x.err // copied because the session modifies it
			k.act(k.machine.Refused(&e))
		default:
			k.act(k.machine.Answered(x.response))
		}
	})
	w.after(k.copyTimeout, func() {
		if k.id == id {
			k.act(k.machine.Lost(kv.Errorf(kv.Timeout, "node %d has not answered for %d ms", to, k.copyTimeout/ms)))
		}
	})
}

// refresh fetches the topology, trying random nodes until one responds.
func (c *client) refresh(keyspace string, tried int, done func(*kv.Error)) {
	w := c.w
	if tried > 2*len(w.machines) {
		done(kv.Errorf(kv.Unavailable, "no node returned the topology"))
		return
	}
	to := kv.NodeID(w.rng.IntN(len(w.machines)) + 1)
	over := false
	next := func() {
		if !over {
			over = true
			c.refresh(keyspace, tried+1, done)
		}
	}
	q := c.s.Map.Ask(keyspace)
	q.Local = tried%2 == 1
	c.send(to, nil, &kv.AdminRequest{Topology: &q.TopologyQuery}, func(x answer) {
		c.observe(x.observed)
		switch {
		case over:
		case x.err != nil && x.err.Kind == kv.NotFound:
			over = true
			done(x.err)
		case x.err != nil, x.admin.Topology == nil:
			// A stale replica of the core may not know the keyspace yet.
			next()
		default:
			over = true
			c.s.LearnAnswer(q, x.admin.Topology)
			done(nil)
		}
	})
	w.after(300*ms+w.cfg.geography.diameter(), next)
}
