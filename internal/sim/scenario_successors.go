package sim

import (
	"github.com/kvd-db/kvd/internal/invariant"
	"github.com/kvd-db/kvd/kv"
)

// successorsScenario checks rules Q11 and Q12 under the faults of the general scenario.
func successorsScenario() *Scenario {
	c := general()
	c.Name = "successors"
	c.About = "an internal keyspace and one with etcd users are dropped and created again, under all faults"
	c.Revisioned = 1
	c.Load.Clients = 2 // so the cluster version rises
	c.Script.Act = func(w *World) {
		(&successors{w: w, owners: map[kv.EtcdTokenKey]kv.KeyspaceID{}, liftAt: (w.now + w.phase.endOf) / 2}).step()
	}
	return c
}

const successorName = "gate"

// successors sends its requests in random order, and does not wait for their responses.
type successors struct {
	w      *World
	newest kv.KeyspaceID // the newest keyspace named successorName that was seen
	closed kv.KeyspaceID // the first of them that was seen with authentication, which nobody disables
	owners map[kv.EtcdTokenKey]kv.KeyspaceID
	liftAt ns // nobody lifts the protection of the internal keyspace before this time
}

func (x *successors) step() {
	w := x.w
	if w.now >= w.phase.endOf {
		return
	}
	if p, _ := w.leader(kv.SystemPartition); p != nil && w.rng.IntN(5) == 0 {
		q := x.request()
		p.admin(q, func(a answer) { x.answered(q, a) })
	}
	if p := w.anyMachine(false).alive(); p != nil {
		q := &kv.AdminRequest{Policy: &kv.PolicyRequest{Local: true}}
		p.admin(q, func(a answer) { x.answered(q, a) })
	}
	w.after(w.upTo(40*ms), x.step)
}

func (x *successors) request() *kv.AdminRequest {
	switch n := x.w.rng.IntN(8); {
	case n == 0 && x.w.now >= x.liftAt:
		lift := &kv.RestrictionChange{Keyspace: kv.KeyspaceRequests, Protected: new(false)}
		return &kv.AdminRequest{Policy: &kv.PolicyRequest{Restrict: lift}}
	case n <= 1:
		return &kv.AdminRequest{DropKeyspace: &kv.DropKeyspace{Name: kv.KeyspaceRequests}}
	case n == 2:
		return &kv.AdminRequest{
			CreateKeyspace: &kv.CreateKeyspace{Name: kv.KeyspaceRequests, Scheme: kv.SchemeHash, Partitions: 1},
		}
	case n <= 5:
		return &kv.AdminRequest{CreateKeyspace: &kv.CreateKeyspace{Name: successorName, Scheme: kv.SchemeRevisioned}}
	case x.closed != 0:
		return &kv.AdminRequest{DropKeyspace: &kv.DropKeyspace{Name: successorName}}
	}
	root := kv.EtcdUser{Name: kv.EtcdRoot, Roles: []string{kv.EtcdRoot}}
	return &kv.AdminRequest{Policy: &kv.PolicyRequest{EtcdAuth: &kv.EtcdAuthChange{
		Keyspace: x.newest, Action: kv.EtcdReplace, ByAdmin: true, TokenKey: kv.EtcdTokenKey{1},
		Auth: kv.EtcdAuth{Enabled: true, Users: []kv.EtcdUser{root}},
	}}}
}

func (x *successors) answered(q *kv.AdminRequest, a answer) {
	w := x.w
	switch {
	case a.err != nil && a.err.What == kv.InternalKeyspaceRule:
		w.hist.counts["drop of an internal keyspace refused"]++
	case a.err != nil:
	case q.Policy != nil:
		x.check(a.admin.Policy.Policy)
	case q.DropKeyspace != nil && q.DropKeyspace.Name == kv.KeyspaceRequests:
		w.hist.counts["internal keyspace dropped"]++
		if w.now < x.liftAt {
			w.violate("policy", kv.KeyspaceRequests, "an internal keyspace was dropped, although nobody had lifted its protection")
		}
	}
}

// check verifies a state of any replica of the core, from which its node could serve an etcd port.
func (x *successors) check(p *kv.Policy) {
	for _, k := range p.Keyspaces {
		if k.Name != successorName {
			continue
		}
		x.newest = max(x.newest, k.ID)
		etcd := p.EtcdAuth(k.ID)
		switch owner, known := x.owners[etcd.TokenKey]; {
		case !etcd.Auth.Enabled && x.closed != 0 && k.ID > x.closed:
			x.w.violate("policy", k.Name, "keyspace %d is open in policy %d, but its predecessor had authentication", k.ID, p.Serial)
		case !etcd.Auth.Enabled:
		case known && owner != k.ID:
			x.w.violate("policy", k.Name, "keyspaces %d and %d accept the same tokens", owner, k.ID)
		case x.closed == 0:
			x.closed = k.ID
			x.owners[etcd.TokenKey] = k.ID
		case !known:
			x.owners[etcd.TokenKey] = k.ID
			x.w.hist.counts["etcd users inherited"]++
		}
	}
}

func successorsMutants() []MutantCase {
	in := []string{"successors"}
	return []MutantCase{
		{Mutant: invariant.SuccessorOpen, Scenarios: in, Seeds: 3},
		{Mutant: invariant.TokenKeyReused, Scenarios: in, Seeds: 3},
		{Mutant: invariant.InternalUnprotected, Scenarios: in, Seeds: 3},
		{Mutant: invariant.UnfinishedKept, Scenarios: in, Seeds: 120, SkipSeeds: 40},
	}
}
