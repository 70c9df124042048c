package core

import (
	"cmp"
	"slices"

	"github.com/kvd-db/kvd/kv"
)

// policyRecords is the part of the applied state that nodes enforce.
type policyRecords struct {
	users       map[string]kv.User      // their slices are replaced, never changed in place
	quotas      map[kv.KeyspaceID]int64 // bytes
	compactions map[kv.KeyspaceID]kv.AutoCompaction
}

func newPolicyRecords() policyRecords {
	return policyRecords{users: map[string]kv.User{}, quotas: map[kv.KeyspaceID]int64{}, compactions: map[kv.KeyspaceID]kv.AutoCompaction{}}
}

// policies serves users, grants and quota usage to the nodes, which enforce them.
type policies struct {
	env        *leaderEnv
	state      *state
	partitions *partitionTable
	events     *eventLog

	cache policyCache
}

// policyCache has the leader's answer ready: every node asks for it once a second.
type policyCache struct {
	policy      *kv.Policy // nil: it has changed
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
	default:
		ar.env.sink.Reply(id, ar.policies.response(r.Known), nil)
		return
	}
	if err = cmp.Or(err, ar.versions.require("users and quotas", kv.VersionUsers)); err != nil {
		ar.env.sink.Reply(id, nil, err)
		return
	}
	ar.proposeFor(ar.await(&pendingRequest{id: id, label: "the change of a user, a quota or a compaction", policy: true}), c)
}

// response has the policy if it is newer than the known one: a deposed leader brings no old grant back (rule U2).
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

// policy has the revision as its serial, which orders the policies of all leaders.
func (s *state) policy() *kv.Policy {
	p := &kv.Policy{Serial: uint64(s.revision)}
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

// commandApplied follows each command that has changed something.
func (pol *policies) commandApplied(c command) {
	switch c := c.(type) {
	case *changeUser:
		pol.events.add(kv.Event{Kind: "user", Text: c.describe(pol.state)})
	case *setQuota:
		pol.events.add(kv.Event{Kind: "quota", Text: c.describe(pol.state)})
	case *setCompaction:
		pol.events.add(kv.Event{Kind: "compaction", Text: c.describe(pol.state)})
	case *createKeyspace, *setKeyspace, *dropKeyspace, *sealKeyspace:
	default:
		return
	}
	pol.cache = policyCache{}
}
