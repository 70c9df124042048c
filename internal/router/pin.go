package router

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kvd-db/kvd/internal/router/routing"
	"github.com/kvd-db/kvd/internal/transport/certs"
	"github.com/kvd-db/kvd/internal/transport/dial"
	"github.com/kvd-db/kvd/internal/transport/identity"
	"github.com/kvd-db/kvd/kv"
)

// EndWhenReplaced makes the router fail all calls for good once the seeds lead to another cluster, and
// no node of its own responds. Other routers wait for their cluster to return.
func (r *Router) EndWhenReplaced() { r.pin.ends.Store(true) }

// Replaced returns the error with which all calls fail once another cluster has taken the place of the
// router's (see EndWhenReplaced) or its embedded node has stopped, and nil until then.
func (r *Router) Replaced() *kv.Error { return r.pin.replaced.Load() }

// pin ties a router to one cluster for its whole life. Keyspace IDs, timestamps, leases and the
// outcomes of commits mean something else in any other.
type pin struct {
	router   *Router
	cluster  atomic.Uint64 // set at most once
	replaced atomic.Pointer[kv.Error]
	members  sync.Map    // the addresses that have reported the router's cluster
	ends     atomic.Bool // see EndWhenReplaced
	checking bool        // a checkReplaced runs or has just ended; guarded by router.mu
}

// id returns the router's cluster ID, or 0 if it has none yet.
func (p *pin) id() uint64 {
	if local := p.router.config.Local; local != nil {
		return cmp.Or(local.ClusterID(), p.cluster.Load())
	}
	return p.cluster.Load()
}

// verify checks the cluster ID that an address has reported. Only a seed can set the router's ID, or
// show that its cluster has been replaced.
func (p *pin) verify(address string, cluster uint64) *kv.Error {
	r := p.router
	seed := slices.Contains(r.config.Seeds, address)
	if seed && p.id() == 0 && dial.Missing(address) { // its last IP address may belong to any cluster now
		return kv.Errorf(kv.Unavailable, "no connection to %s: no such host", address)
	}
	if seed {
		p.cluster.CompareAndSwap(0, cluster)
	}
	err := identity.Compare(address, cluster, p.id())
	if err == nil {
		p.members.Store(address, true)
	} else if seed {
		p.startCheck()
	}
	return err
}

func (p *pin) dialer(address string, note func(*certs.Mismatch)) identity.Dialer {
	c := &p.router.config
	return identity.Dialer{
		Transport: c.Certs.Credentials(address, note), Token: c.Token, Proof: p.router.proof, Verify: p.verify,
	}
}

// census lists addresses by the cluster that they have reported.
type census map[uint64][]string

// survey asks addresses for their cluster, in parallel. After each response, enough may end it early.
func (p *pin) survey(ctx context.Context, addresses []string, enough func(census) bool) census {
	ctx, cancel := context.WithTimeout(ctx, SilenceMax)
	defer cancel()
	var asking sync.WaitGroup
	var mu sync.Mutex
	found := census{}
	for _, address := range addresses {
		asking.Go(func() {
			if id, err := p.dialer(address, nil).Ask(ctx, address); err == nil {
				p.router.distances.source.CompareAndSwap(nil, &address)
				mu.Lock()
				defer mu.Unlock()
				found[id] = append(found[id], address)
				if enough(found) {
					cancel()
				}
			}
		})
	}
	asking.Wait()
	return found
}

// majority returns the cluster that more than half of n addresses have reported, or 0.
func (c census) majority(n int) uint64 {
	for id, addresses := range c {
		if 2*len(addresses) > n {
			return id
		}
	}
	return 0
}

// choose sets the ID of a new router with several seeds, so that one stray address among them cannot
// decide it. If no seed responds, the first one to do so later decides.
func (p *pin) choose(ctx context.Context) *kv.Error {
	seeds := slices.Compact(slices.Sorted(slices.Values(p.router.config.Seeds)))
	if len(seeds) < 2 || p.id() != 0 {
		return nil
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	seeds = slices.DeleteFunc(seeds, dial.Missing)
	began, responses := time.Now(), 0
	found := p.survey(ctx, seeds, func(c census) bool {
		responses++
		if responses == 1 { // a seed that is much slower than the first must not delay the start
			time.AfterFunc(refreshNextAfter/2+2*time.Since(began), cancel)
		}
		return c.majority(len(seeds)) != 0
	})
	if id := found.majority(responses); id != 0 || responses == 0 {
		p.cluster.CompareAndSwap(0, id)
		for _, address := range found[p.id()] {
			p.members.Store(address, true)
		}
		return nil
	}
	var parts []string
	for _, id := range slices.Sorted(maps.Keys(found)) {
		parts = append(parts, fmt.Sprintf("%s to cluster %d", strings.Join(found[id], ","), id))
	}
	return kv.Errorf(kv.Invalid,
		"the addresses belong to different clusters (%s): remove the wrong ones, or state the cluster ID",
		strings.Join(parts, "; "))
}

// startCheck starts a checkReplaced, if the router ends with its cluster.
func (p *pin) startCheck() {
	r := p.router
	r.mu.Lock()
	defer r.mu.Unlock()
	if !p.checking && !r.closed && p.ends.Load() {
		p.checking = true
		r.running.Go(func() {
			p.checkReplaced()
			r.Wait(r.stop, routing.BackoffMax) // each check costs every node a handshake
			r.mu.Lock()
			defer r.mu.Unlock()
			p.checking = false
		})
	}
}

// checkReplaced ends the router if no node of its cluster responds, and the seeds that do respond agree
// on another cluster.
func (p *pin) checkReplaced() {
	r, own, began := p.router, p.id(), time.Now()
	found := p.survey(r.stop, r.addresses(), func(c census) bool { return c[own] != nil })
	alive := found[own] != nil
	r.mu.Lock()
	for _, l := range r.links { // a busy node may be slow to accept the survey's connection
		alive = alive || l.heard.Load() > began.Add(SilenceMax/2).UnixNano()
	}
	r.mu.Unlock()
	// An outdated IP address of a seed may have passed to a cluster that replaces nothing.
	ignored := func(a string) bool { return !slices.Contains(r.config.Seeds, a) || !dial.Current(a) }
	for id, addresses := range found {
		found[id] = slices.DeleteFunc(addresses, ignored)
		if len(found[id]) == 0 {
			delete(found, id)
		}
	}
	if alive || len(found) != 1 || r.stop.Err() != nil {
		return
	}
	for id, seeds := range found {
		// A seed that has always been wrong must not end the router while the cluster restarts.
		if found.majority(len(r.config.Seeds)) == 0 && !slices.ContainsFunc(seeds, p.wasMember) {
			return
		}
		p.replaced.Store(kv.Errorf(kv.Closed,
			"cluster %d has replaced cluster %d at %s: check that this is intended, and start again", id, own, seeds[0]))
	}
	r.shutDown()
}

// wasMember reports whether an address is known to have belonged to the router's cluster.
func (p *pin) wasMember(address string) bool {
	_, reported := p.members.Load(address)
	return reported || slices.ContainsFunc(p.router.Nodes(), func(n kv.NodeInfo) bool { return n.Address == address })
}
