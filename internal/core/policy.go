package core

import (
	"slices"

	"github.com/kvd-db/kvd/kv"
)

// policyRecords is the part of the applied state that the nodes enforce.
type policyRecords struct {
	users        map[string]kv.User      // their slices are replaced, never modified in place
	quotas       map[kv.KeyspaceID]int64 // in bytes
	compactions  map[kv.KeyspaceID]kv.AutoCompaction
	etcdAuth     map[kv.KeyspaceID]kv.KeyspaceEtcdAuth // likewise never modified in place
	former       map[uint64]formerKeyspace             // numbered in the order of the drops
	restrictions map[string]kv.Restriction             // by system key
}

func newPolicyRecords() policyRecords {
	return policyRecords{
		users:        map[string]kv.User{},
		quotas:       map[kv.KeyspaceID]int64{},
		compactions:  map[kv.KeyspaceID]kv.AutoCompaction{},
		etcdAuth:     map[kv.KeyspaceID]kv.KeyspaceEtcdAuth{},
		former:       map[uint64]formerKeyspace{},
		restrictions: map[string]kv.Restriction{},
	}
}

// newPolicyCommand returns an empty command that changes policyRecords, or nil for another kind.
func newPolicyCommand(k kind) command {
	switch k {
	case kindChangeUser:
		return &changeUser{}
	case kindSetQuota:
		return &setQuota{}
	case kindSetCompaction:
		return &setCompaction{}
	case kindChangeEtcdAuth:
		return &changeEtcdAuth{}
	case kindRestrict:
		return &restrict{}
	case kindCreateInheriting:
		return &createInheriting{}
	case kindRecreateInheriting:
		return &createInheriting{stamped: true}
	}
	return nil
}

// policies serves users, grants and quota usage to the nodes, which enforce them.
type policies struct {
	env        *leaderEnv
	state      *state
	partitions *partitionTable
	events     *eventLog

	cache policyCache
}

// policyCache caches the parts of a policy response, because every node requests one each second.
type policyCache struct {
	policy      *kv.Policy // nil after a change
	quotas      []kv.Quota
	quotasUntil kv.Instant
}

func (ar *adminRequests) policy(id RequestID, r *kv.PolicyRequest) {
	var c command
	var err *kv.Error
	switch {
	case r.User != nil:
		c, err = ar.state.planUserChange(r.User)
	case r.Quota != nil:
		c, err = ar.state.planQuota(r.Quota)
	case r.Compaction != nil:
		c, err = ar.planCompaction(r.Compaction)
	case r.EtcdAuth != nil:
		c, err = ar.planEtcdAuth(r.EtcdAuth)
	case r.Restrict != nil:
		c, err = ar.planRestriction(r.Restrict)
	case r.Former != "":
		ar.env.sink.Reply(id, ar.state.formerPolicy(r.Former), nil)
		return
	default:
		ar.env.sink.Reply(id, ar.policies.response(r.Known), nil)
		return
	}
	if err != nil {
		ar.env.sink.Reply(id, nil, err)
		return
	}
	w := ar.await(&pendingRequest{id: id, label: "change a user, a quota or a compaction setting", policy: true})
	ar.proposeFor(w, c)
}

// response builds a policy response. It includes the policy only if its serial is higher than
// known, so that a deposed leader cannot restore a revoked grant (rule U2).
func (pol *policies) response(known uint64) *kv.AdminResponse {
	c := &pol.cache
	if c.policy == nil {
		c.policy = pol.state.policy()
	}
	a := &kv.PolicyAnswer{Quotas: pol.quotas(), Compactions: pol.state.compactionList()}
	if c.policy.Serial > known {
		a.Policy = c.policy
	}
	return &kv.AdminResponse{Policy: a}
}

// policy returns the current users and keyspaces. Its serial is the core's revision, which orders
// the policies of all leaders.
func (s *state) policy() *kv.Policy {
	p := &kv.Policy{Serial: uint64(s.revision), Etcd: s.etcdAuthList(), Restrictions: s.restrictionList()}
	names := append(sortedKeys(s.users), kv.UserAdmin)
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		u, _ := s.user(name)
		p.Users = append(p.Users, u)
	}
	s.keyspaces.Ascend(func(k keyspaceRecord) bool {
		if !k.dropped() {
			p.Keyspaces = append(p.Keyspaces, k.Keyspace)
		}
		return true
	})
	return p
}

// commandApplied is called for each command that changed the state. If the command affects the
// policy, it invalidates the cache. It also logs changes to users, quotas and compaction settings
// as events.
func (pol *policies) commandApplied(c command) {
	switch c := c.(type) {
	case *changeUser:
		pol.events.add(kv.Event{Kind: "user", Text: c.describe(pol.state)})
	case *changeEtcdAuth:
		pol.events.add(kv.Event{Kind: "user", Text: c.describe(pol.state)})
	case *setQuota:
		pol.events.add(kv.Event{Kind: "quota", Text: c.describe(pol.state)})
	case *setCompaction:
		pol.events.add(kv.Event{Kind: "compaction", Text: c.describe(pol.state)})
	case *restrict:
		pol.events.add(kv.Event{Kind: "quota", Text: c.describe(pol.state)})
	case *setReplicas:
		pol.events.add(c.event(pol.state))
	case *createInheriting:
		pol.events.add(c.event())
	case *createKeyspace, *recreateKeyspace, *createRaised, *setKeyspace, *dropKeyspace, *sealKeyspace, *endExpiryIndex:
	default:
		return
	}
	pol.cache = policyCache{}
}
