// Package usage counts, limits and audits what the clients of one node do
// (docs/operate/sharing.md). Each API calls it where it authorizes a request:
//
//	access.Rights ─► Meter.Caller ─┬─► Connect          the limit on connections
//	                               ├─► Reserve or Wait  the limits on requests and bytes
//	                               └─► Done             the counts, the bytes and the audit log
//
// Invariants (rules U12 to U14):
//   - A request is metered once, by the node that authenticated its caller.
//   - A refused request was not submitted.
//   - No limit delays a request that keeps or releases a lease or a lock.
//
// A nil Meter returns nil Callers, which meter nothing.
package usage

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/kvd-db/kvd/internal/access/audit"
	"github.com/kvd-db/kvd/kv"
)

// Meter holds the counts and the limits of one node. It is safe for concurrent use.
type Meter struct {
	// Audit is the audit log, or nil. AuditReads makes it record reads too. Both must be set before the
	// first request.
	Audit      *audit.Log
	AuditReads bool

	now    func() time.Duration // a monotonic clock
	policy atomic.Pointer[policy]
	table  table
	old    oldClients
}

// subject is what a limit applies to: a user, or the etcd ports of a keyspace.
type subject struct {
	user     string
	keyspace kv.KeyspaceID
}

// policy is the part of a kv.Policy that a Meter needs. It is immutable.
type policy struct {
	keyspaces map[kv.KeyspaceID]kv.Keyspace
	dropped   []kv.Keyspace // oldest first; the records in the audit log's queue still need their names
	limiters  map[subject]*limiter
}

// droppedMax is the number of dropped keyspaces that a Meter remembers.
const droppedMax = 256

// New returns a Meter without limits.
func New() *Meter {
	start := time.Now()
	m := &Meter{now: func() time.Duration { return time.Since(start) }}
	m.table.rows = map[rowKey]*row{}
	m.table.connections = map[subject]int64{}
	m.old.seen = map[string]time.Duration{}
	m.policy.Store(&policy{})
	return m
}

// SetPolicy installs a newer policy. A limit that has not changed keeps its debt. SetPolicy must not be
// called concurrently with itself.
func (m *Meter) SetPolicy(from *kv.Policy) {
	old := m.policy.Load()
	p := &policy{
		keyspaces: map[kv.KeyspaceID]kv.Keyspace{},
		dropped:   slices.Clone(old.dropped), limiters: map[subject]*limiter{},
	}
	for _, k := range from.Keyspaces {
		p.keyspaces[k.ID] = k
	}
	for id, k := range old.keyspaces {
		if _, ok := p.keyspaces[id]; !ok {
			p.dropped = append(p.dropped, k)
		}
	}
	p.dropped = p.dropped[max(len(p.dropped)-droppedMax, 0):]
	for _, r := range from.Restrictions {
		s := subject{r.User, r.Keyspace}
		if l := old.limiters[s]; l != nil && l.limits == r {
			p.limiters[s] = l
		} else {
			p.limiters[s] = newLimiter(r, from.KeyspaceName(r.Keyspace), m.now())
		}
	}
	m.policy.Store(p)
}

// Keyspace returns the keyspace with an ID, or the zero value if the node does not know it.
func (m *Meter) Keyspace(id kv.KeyspaceID) kv.Keyspace {
	p := m.policy.Load()
	if k, ok := p.keyspaces[id]; ok {
		return k
	}
	for i := range p.dropped {
		if p.dropped[i].ID == id {
			return p.dropped[i]
		}
	}
	return kv.Keyspace{}
}

// Clients returns the counts of all clients, in no particular order.
func (m *Meter) Clients() []kv.ClientUsage { return m.table.list(m.now()) }
