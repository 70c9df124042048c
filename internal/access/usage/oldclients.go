package usage

import (
	"maps"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// OldClientsKept is how long a Meter remembers a client of release 0.6.0 that has relied on the expiry index
// (rule V12).
const OldClientsKept = 5 * time.Minute

// oldClientsMax is the number of such clients that a Meter names.
const oldClientsMax = 8

type oldClients struct {
	mu   sync.Mutex
	seen map[string]time.Duration // by name, on Meter.now
}

// NoteOld records that the caller is a client of release 0.6.0 that relies on the expiry index.
func (c *Caller) NoteOld() {
	if c == nil {
		return
	}
	name, _, err := net.SplitHostPort(c.address())
	if err != nil {
		name = "local"
	}
	if c.user != "" {
		name = c.user + " at " + name
	}
	old := &c.meter.old
	old.mu.Lock()
	defer old.mu.Unlock()
	if _, known := old.seen[name]; !known && len(old.seen) >= oldClientsMax {
		name = "others"
	}
	old.seen[name] = c.meter.now()
}

// OldClients returns the sorted names of the callers that have called NoteOld within OldClientsKept.
func (m *Meter) OldClients() []string {
	m.old.mu.Lock()
	defer m.old.mu.Unlock()
	maps.DeleteFunc(m.old.seen, func(_ string, at time.Duration) bool { return m.now()-at > OldClientsKept })
	return slices.Sorted(maps.Keys(m.old.seen))
}

// MayHaveIndex reports whether the cluster has an expiry index, or the Meter has no policy that could tell.
func (m *Meter) MayHaveIndex() bool {
	keyspaces := m.policy.Load().keyspaces
	for _, k := range keyspaces {
		if k.Name == kv.KeyspaceExpiry {
			return true
		}
	}
	return keyspaces == nil
}
