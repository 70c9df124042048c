package sim

import (
	"fmt"

	"github.com/kvd-db/kvd/kv"
)

// etcdUserChanges enables and disables etcd authentication as root, while a caller without a user
// adds roles. That caller stands for a node that does not know yet that authentication is enabled.
type etcdUserChanges struct {
	w      *World
	states map[uint64]string // the encoded state of each policy, by serial
	added  map[string]uint64 // the serial with which each role was acknowledged
	tried  int
}

func newEtcdUserChanges(w *World) *etcdUserChanges {
	return &etcdUserChanges{w: w, states: map[uint64]string{}, added: map[string]uint64{}}
}

// step proposes one change.
func (u *etcdUserChanges) step() {
	p, _ := u.w.leader(kv.SystemPartition)
	if p == nil || len(u.w.spaces.revisioned) == 0 {
		return
	}
	c := &kv.EtcdAuthChange{
		Keyspace: u.w.spaces.revisioned[0].ID, TokenKey: kv.EtcdTokenKey{1},
		Actor: kv.EtcdRoot, User: kv.EtcdRoot, Role: kv.EtcdRoot,
	}
	actions := []kv.EtcdAuthAction{
		kv.EtcdUserAdd, kv.EtcdUserGrantRole, kv.EtcdAuthEnable, kv.EtcdAuthDisable, kv.EtcdRoleAdd, kv.EtcdRoleAdd,
	}
	c.Action = actions[u.w.rng.IntN(len(actions))]
	if c.Action == kv.EtcdRoleAdd {
		u.tried++
		c.Actor = ""
		c.Role = fmt.Sprint("role", u.tried)
	}
	p.admin(&kv.AdminRequest{Policy: &kv.PolicyRequest{EtcdAuth: c}}, func(a answer) {
		if a.err != nil {
			return
		}
		policy := a.admin.Policy.Policy // the state right after the change
		if c.Action == kv.EtcdRoleAdd {
			u.added[c.Role] = policy.Serial
			if policy.EtcdAuth(c.Keyspace).Auth.Enabled {
				u.w.violate("policy", c.Role, "a caller without a user added an etcd role in policy %d, where authentication is enabled", policy.Serial)
			}
			u.w.hist.counts["etcd role added"]++
		}
		u.check(policy)
	})
}

// check verifies that all leaders agree on the etcd users of a policy, and that it has the roles
// that were acknowledged up to its serial.
func (u *etcdUserChanges) check(p *kv.Policy) {
	if len(u.w.spaces.revisioned) == 0 {
		return
	}
	k := p.EtcdAuth(u.w.spaces.revisioned[0].ID)
	state := string(kv.AppendKeyspaceEtcdAuth(nil, k))
	if before, seen := u.states[p.Serial]; seen && before != state {
		u.w.violate("policy", "", "two policies with the serial %d have different etcd users", p.Serial)
	}
	u.states[p.Serial] = state
	for i := range u.tried {
		role := fmt.Sprint("role", i+1)
		if _, has := k.Auth.FindRole(role); !has && u.added[role] != 0 && u.added[role] <= p.Serial {
			u.w.violate("policy", role, "policy %d lacks an etcd role that was added with %d", p.Serial, u.added[role])
		}
	}
}
