package usage

import (
	"maps"
	"sync"
	"time"

	"github.com/kvd-db/kvd/kv"
)

const (
	// rowsMax limits the pairs of a client and a keyspace. The others share one row.
	rowsMax = 4096
	// A rate covers the current interval and the one before it.
	rateInterval = 5 * time.Second
	// forgetAfter is how long an idle client stays listed, unless its row is needed sooner.
	forgetAfter = 24 * time.Hour
)

// rowKey has a user or an address, but not both.
type rowKey struct{ user, address, keyspace string }

var otherClients = rowKey{user: "(other)"}

// table holds the counts of a Meter.
type table struct {
	mu          sync.Mutex
	rows        map[rowKey]*row
	connections map[subject]int64 // also without a limit, which may be set later
	nextSweep   time.Duration
}

type row struct {
	kv.ClientUsage
	used              time.Duration
	current, previous traffic // in the interval of used, and in the one before it
}

type traffic struct{ requests, bytes int64 }

// recent returns the traffic in the interval of now, and in the one before it.
func (r *row) recent(now time.Duration) (current, previous traffic) {
	switch passed := now/rateInterval - r.used/rateInterval; {
	case passed <= 0:
		return r.current, r.previous
	case passed == 1:
		return traffic{}, r.current
	}
	return traffic{}, traffic{}
}

// add adds the counts of u to a row, and returns the key of the row that took them.
func (t *table) add(k rowKey, u *kv.ClientUsage, now time.Duration) rowKey {
	t.mu.Lock()
	defer t.mu.Unlock()
	r := t.rows[k]
	if r == nil {
		k = t.makeRow(k, now)
		r = t.rows[k]
	}
	r.Add(u)
	r.current, r.previous = r.recent(now)
	r.used = max(r.used, now)
	r.current.requests += u.Requests
	r.current.bytes += u.ReadBytes + u.WrittenBytes
	return k
}

func (t *table) makeRow(k rowKey, now time.Duration) rowKey {
	if len(t.rows) >= rowsMax && now >= t.nextSweep {
		t.forget(now - 2*rateInterval)
		t.nextSweep = now + rateInterval
	}
	if len(t.rows) >= rowsMax {
		k = otherClients
	}
	if t.rows[k] == nil {
		t.rows[k] = &row{ClientUsage: kv.ClientUsage{User: k.user, Address: k.address, Keyspace: k.keyspace}}
	}
	return k
}

func (t *table) forget(idleSince time.Duration) {
	maps.DeleteFunc(t.rows, func(_ rowKey, r *row) bool { return r.Connections == 0 && r.used < idleSince })
}

func (t *table) list(now time.Duration) []kv.ClientUsage {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.forget(now - forgetAfter)
	all, seconds := make([]kv.ClientUsage, 0, len(t.rows)), (rateInterval + now%rateInterval).Seconds()
	for _, r := range t.rows {
		u := r.ClientUsage
		current, previous := r.recent(now)
		u.RequestsPerSecond = float64(current.requests+previous.requests) / seconds
		u.BytesPerSecond = float64(current.bytes+previous.bytes) / seconds
		all = append(all, u)
	}
	return all
}

// connect counts a connection, unless the subject already has limit of them. 0 means no limit.
func (t *table) connect(s subject, limit int64) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if limit > 0 && t.connections[s] >= limit {
		return false
	}
	t.connections[s]++
	return true
}

func (t *table) disconnect(s subject) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.connections[s]--
	if t.connections[s] == 0 {
		delete(t.connections, s)
	}
}
