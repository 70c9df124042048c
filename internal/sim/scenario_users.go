package sim

import (
	"fmt"

	"github.com/kvd-db/kvd/internal/invariant"
	"github.com/kvd-db/kvd/kv"
)

// usersScenario changes users all the time, under the faults of the general scenario.
func usersScenario() *Scenario {
	c := general()
	c.Name = "users"
	c.About = "users' permissions are granted and revoked while nodes fetch them, under all faults"
	c.Revisioned = 1
	c.Load.Clients = 2 // so the cluster rises to a version with users
	c.Script.Act = func(w *World) { (&userChanges{w: w, etcd: newEtcdUserChanges(w)}).step() }
	return c
}

// userChanges gives each new user one grant, and revokes every second grant.
type userChanges struct {
	w      *World
	etcd   *etcdUserChanges
	grants []*grantLife
	known  uint64 // the serial of the newest policy that was fetched
}

// grantLife holds the policy serials at which a grant and its revocation were acknowledged, or 0
// until then.
type grantLife struct {
	user             string
	stays            bool
	granted, revoked uint64
}

func (u *userChanges) step() {
	if u.w.now >= u.w.phase.endOf {
		return
	}
	if u.w.rng.IntN(10) == 0 {
		u.begin()
	}
	if u.w.rng.IntN(10) == 0 {
		u.etcd.step()
	}
	u.fetch()
	u.w.after(u.w.upTo(30*ms), u.step)
}

func (u *userChanges) begin() {
	g := &grantLife{user: fmt.Sprint("user", len(u.grants)), stays: len(u.grants)%2 == 0}
	u.grants = append(u.grants, g)
	u.change(g, kv.UserAdd)
}

// change sends one step of a grant's life cycle, and continues with the next step on success.
func (u *userChanges) change(g *grantLife, action kv.UserAction) {
	p, _ := u.w.leader(kv.SystemPartition)
	if p == nil {
		return
	}
	c := &kv.UserChange{Action: action, Name: g.user, Verb: kv.VerbRead, Keyspace: u.w.spaces.ranges.Name}
	p.admin(&kv.AdminRequest{Policy: &kv.PolicyRequest{User: c}}, func(a answer) {
		if a.err != nil {
			return
		}
		switch serial := a.admin.Policy.Policy.Serial; action {
		case kv.UserAdd:
			u.change(g, kv.UserGrant)
		case kv.UserGrant:
			g.granted = serial
			if !g.stays {
				u.w.after(u.w.upTo(s), func() { u.change(g, kv.UserRevoke) })
			}
		default:
			g.revoked = serial
			u.w.hist.counts["grant revoked"]++
		}
		u.check(a.admin.Policy.Policy)
	})
}

// fetch requests the policy from a random node, which may be a stale leader.
func (u *userChanges) fetch() {
	p, known := u.w.anyMachine(false).alive(), u.known
	if p == nil {
		return
	}
	p.admin(&kv.AdminRequest{Policy: &kv.PolicyRequest{Known: known}}, func(a answer) {
		if a.err != nil || a.admin.Policy.Policy == nil {
			return
		}
		policy := a.admin.Policy.Policy
		if policy.Serial <= known {
			u.w.violate("policy", "", "node %d hands out policy %d in place of %d", p.m.id, policy.Serial, known)
		}
		u.known = max(u.known, policy.Serial)
		u.check(policy)
		u.etcd.check(policy)
	})
}

// check verifies that a policy contains all changes that were acknowledged up to its serial.
func (u *userChanges) check(p *kv.Policy) {
	for _, g := range u.grants {
		user, _ := p.User(g.user)
		switch has := len(user.Grants) > 0; {
		case has && g.revoked != 0 && g.revoked <= p.Serial:
			u.w.violate("policy", g.user, "policy %d has a grant that was revoked with %d", p.Serial, g.revoked)
		case !has && g.stays && g.granted != 0 && g.granted <= p.Serial:
			u.w.violate("policy", g.user, "policy %d lacks a grant that was given with %d", p.Serial, g.granted)
		}
	}
}

func usersMutants() []MutantCase {
	return []MutantCase{
		{Mutant: invariant.RevokeVolatile, Scenarios: []string{"users"}, Seeds: 5},
		{Mutant: invariant.PolicyStale, Scenarios: []string{"users"}, Seeds: 2},
		{Mutant: invariant.EtcdActorUnchecked, Scenarios: []string{"users"}, Seeds: 2},
	}
}
