package router

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/kvd-db/kvd/client/session"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/wire"
)

// A node that stands still keeps its connections, and its partitions get new leaders meanwhile. So while a node owes answers and says nothing,
// another replica of each partition is asked who leads it. If that is another node now, what waits for the silent one is lost: it goes on, or
// its caller hears that nobody knows what became of it.

const (
	// quietAfter is how long a node may say nothing until the node in this process is asked first who leads: that costs no message.
	quietAfter = 100 * time.Millisecond
	// doubtAfter is how long a node may owe an answer and say nothing until others are asked. A slow disk is no reason for many questions.
	probeAfter = 500 * time.Millisecond
	// doubtsMax is how many partitions are asked about at a time, of those that wait for one node.
	probesMax = 16
	// whoLeadsMax is how long that may take: a replica without a leader answers when it has one, or after half of this.
	probeTimeout = time.Second
)

// quiet reports whether a node has said nothing lately, asked or not. It runs under mu.
func (r *Router) quiet(n kv.NodeID) bool {
	info, _ := r.session.Map.Node(n)
	for lane := range lanes {
		if l := r.links[linkKey{address: info.Address, lane: lane}]; l != nil && time.Since(time.Unix(0, l.heard.Load())) < quietAfter {
			return false
		}
	}
	return true
}

// doubt finds out whether partitions have left a node that is silent. It runs under the link's mu.
func (l *link) probeLeaders() {
	for _, c := range l.pending {
		p := c.at.partition
		if p == 0 || l.probing[p] || len(l.probing) == probesMax {
			continue
		}
		l.probing[p] = true
		revised := c.Op.Request.Revised != nil
		l.router.running.Go(func() {
			moved := l.router.movedFrom(l.address, p, revised)
			l.mu.Lock()
			defer l.mu.Unlock()
			delete(l.probing, p)
			if moved {
				l.failAttempts(p)
			}
		})
	}
}

// giveUp ends the copies that wait for the leader of a partition, who is elsewhere now. It runs under mu.
func (l *link) failAttempts(p kv.PartitionID) {
	for _, c := range l.pending {
		if c.at.partition == p {
			l.lose(c, kv.Errorf(kv.Unavailable, "%s is silent, and leads partition %d no more", l.address, p))
		}
	}
}

// movedFrom reports whether a partition is led by another node than the one at an address, which is silent.
func (r *Router) movedFrom(silent string, p kv.PartitionID, revised bool) bool {
	if at := r.leaderAddress(p); at == "" || at == silent {
		r.queryLeader(silent, p, revised)
	}
	at := r.leaderAddress(p)
	return at != "" && at != silent
}

// askWhoLeads asks one replica of a partition, and learns what it says.
func (r *Router) queryLeader(silent string, p kv.PartitionID, revised bool) {
	r.mu.Lock()
	location, ok := r.session.Map.Partition(p)
	if !ok {
		r.mu.Unlock()
		return
	}
	d, term, node := location.Descriptor, location.Term, r.otherVoter(location.Descriptor, silent)
	r.mu.Unlock()
	q := &kv.Request{Partition: p, Generation: d.Generation, Read: &kv.Read{Keys: []kv.Key{d.Span.Start.Next()}}}
	if revised {
		q.Read, q.Revised = nil, &kv.Revised{State: &kv.StateQuery{}}
	} else if r.IsUser() {
		q.Read, q.Scan = nil, emptyScan(d.Span.Start)
	}
	ctx, cancel := context.WithTimeout(r.stop, probeTimeout)
	defer cancel()
	a, err := r.sendOnce(ctx, node, q)
	switch {
	case err == nil:
		r.learnLeader(q, node, max(a.Term, term))
	case err.Kind == kv.NotLeader && err.Leader != 0:
		r.learnLeader(q, err.Leader, err.Term)
	}
}

// learnLeader takes over who leads the partition of a question.
func (r *Router) learnLeader(q *kv.Request, leader kv.NodeID, term kv.Term) {
	r.mu.Lock()
	before := r.leaderOf(q)
	r.session.Map.LearnLeader(q.Partition, leader, term)
	after := r.leaderOf(q)
	r.mu.Unlock()
	if after != before && r.config.OnTopology != nil {
		r.config.OnTopology(Change{Kind: "leader", Partition: q.Partition, From: r.address(before), To: r.address(after)})
	}
}

// otherVoter is who to ask about a partition: this process's own node, or a voter that is not at an address. 0: there is none. It runs under mu.
func (r *Router) otherVoter(d *kv.Descriptor, silent string) kv.NodeID {
	if r.config.Local != nil {
		if own, ok := d.ReplicaOn(r.config.Local.Info().ID); ok {
			return own.Node
		}
	}
	var others []kv.NodeID
	for _, x := range d.Replicas {
		if info, _ := r.session.Map.Node(x.Node); x.Role == kv.RoleVoter && info.Address != silent {
			others = append(others, x.Node)
		}
	}
	if len(others) == 0 {
		return 0
	}
	return others[rand.IntN(len(others))]
}

// askNode sends one copy of a question to one node.
func (r *Router) sendOnce(ctx context.Context, node kv.NodeID, q *kv.Request) (*kv.Response, *kv.Error) {
	x, ask := newClientCall(), session.Action{Node: node, Request: q}
	x.end.at, _ = ctx.Deadline()
	if local := r.config.Local; local != nil && local.Info().ID == node {
		s := x.submitLocal(ctx, local, ask)
		select {
		case d := <-x.delivered:
			return d.response, d.err
		case <-ctx.Done():
			local.Cancel(s)
			return nil, errNoResponse
		}
	}
	l, err := r.linkTo(ctx, ask)
	if err == nil {
		err = l.submit(x, q, time.Now(), 0)
	}
	if err != nil {
		return nil, err
	}
	switch d, _ := x.await(ctx, l); d.how {
	case responded:
		err = wire.DecodeResponse(d.body, &x.reply)
		return &x.reply.Response, err
	case errored:
		return nil, wire.DecodeError(d.body)
	}
	return nil, errNoResponse
}

// linger waits a little for the reply to a write that a node has canceled with a cause of kind
// Unavailable, that is, for lack of a leader. The write is then most likely waiting at a replica that
// is about to refuse it, and without that refusal its outcome would be unknown.
func (c *ClientCall) awaitLateRefusal(ctx context.Context) (delivery, bool) {
	if c.router == nil || c.router.config.Local == nil || !c.retrier.Once() || kv.KindOf(context.Cause(ctx)) != kv.Unavailable {
		return delivery{}, false
	}
	select {
	case d := <-c.delivered:
		return d, true
	case <-time.After(probeTimeout):
	case <-c.router.stop.Done():
	}
	return delivery{}, false
}

var errNoResponse = kv.Errorf(kv.Unavailable, "the node gave no answer")
