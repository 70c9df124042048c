package client

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// claimKeysMax is the maximum number of keys that a retried transaction claims. A transaction that
// writes more keys claims none.
const claimKeysMax = 16

// claimTTL is the longest time that a leader keeps a claim on a key that is not released.
const claimTTL = 200 * time.Millisecond

// claims holds the keys that a transaction claims at its first read. A claim queues the writers of
// a key at its leader, so that they do not keep conflicting. After a conflict, a transaction claims
// the keys that its previous attempt wrote. Otherwise it claims the hot keys among those it reads.
type claims struct {
	age  kv.Age    // the transaction's priority in conflicts; zero for a read-only snapshot
	keys []claimed // written by the previous attempt, or nil
	hot  *hot
	// found holds the values read while claiming, by full key. They are valid only if the view's
	// timestamp equals at.
	found map[string]seen
	at    Timestamp
	// taken lists the claimed keys until the commit is sent, and takenAt is the time of the last
	// claim. The view's mu guards both.
	taken   []kv.Key
	takenAt time.Time
}

// claimed identifies a key to claim.
type claimed struct {
	keyspace string
	key      []byte
}

// written returns the keys that the attempt wrote, for the next attempt to claim. It returns nil if
// there are more than claimKeysMax.
func (a *attempt) written() (keys []claimed) {
	for _, s := range a.sorted() {
		if s.name == kv.KeyspaceExpiry { // skip expiry index entries, whose keys differ in each attempt
			continue
		}
		for _, b := range s.writes.in(Range{}, false) {
			if keys = append(keys, claimed{s.name, b.key}); len(keys) > claimKeysMax {
				return nil
			}
		}
	}
	return keys
}

// claim claims keys if the view has no timestamp yet (at is 0), and returns the timestamp to read
// at, which may still be 0. asked lists the keys about to be read. If claiming fails, the reads
// proceed without claims.
func (v *view) claim(ctx context.Context, at Timestamp, asked []kv.Key) Timestamp {
	c := &v.claims
	if at != 0 || c.age.IsZero() {
		return at
	}
	c.found = nil // discard the results of an earlier read that failed
	var full []kv.Key
	for _, k := range c.keys {
		ks, err := v.keyspace(ctx, k.keyspace)
		if err != nil {
			return 0
		}
		full = append(full, ks.FullKey(k.key))
	}
	if len(full) == 0 {
		full = c.hot.among(asked)
	}
	if len(full) == 0 {
		return 0
	}
	found, at, err := v.router.ReadClaimed(ctx, full, c.age, v.meter)
	if err != nil {
		return 0
	}
	v.noteClaimed(full)
	c.found = make(map[string]seen, len(full))
	for i, k := range full {
		c.found[string(k)] = seenOf(found[i])
	}
	c.at = at
	return at
}

// noteClaimed records keys that the transaction has claimed.
func (v *view) noteClaimed(keys []kv.Key) {
	v.mu.Lock()
	defer v.mu.Unlock()
	c := &v.claims
	c.taken, c.takenAt = append(c.taken, keys[:min(len(keys), claimKeysMax-len(c.taken))]...), time.Now()
}

// takeClaimed returns and clears the claimed keys, along with the time by which their claims
// expire.
func (v *view) takeClaimed() (keys []kv.Key, expire time.Time) {
	v.mu.Lock()
	defer v.mu.Unlock()
	keys, v.claims.taken = v.claims.taken, nil
	return keys, v.claims.takenAt.Add(claimTTL)
}

// releaseClaims releases the claims of a transaction that sends no commit. Otherwise every other
// writer of the keys would wait for the claims to expire, and each writer that then gives up would
// delay the next.
func (a *attempt) releaseClaims(ctx context.Context) {
	if keys, expire := a.view.takeClaimed(); len(keys) > 0 && time.Now().Before(expire) && ctx.Err() == nil {
		ctx, cancel := context.WithDeadline(ctx, expire)
		defer cancel()
		a.client.router.ReleaseClaims(ctx, keys, a.run.age, a.run.meter)
	}
}

// lookup returns the value that was read when a full key was claimed.
func (c *claims) lookup(full kv.Key) (seen, bool) {
	s, ok := c.found[string(full)]
	return s, ok
}

// hot tracks the written keys on which this client's transactions recently had conflicts. Later
// transactions claim these keys on their first attempt.
type hot struct {
	mu    sync.Mutex
	until map[string]time.Time // when each full key stops being hot
}

const (
	hotFor     = time.Second // how long a key stays hot after its last conflict
	hotKeysMax = 1024        // the table is cleared at this size
)

func (h *hot) note(full kv.Key) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.until == nil || len(h.until) >= hotKeysMax {
		h.until = map[string]time.Time{}
	}
	h.until[string(full)] = time.Now().Add(hotFor)
}

// among returns the hot keys among keys, without duplicates.
func (h *hot) among(keys []kv.Key) (found []kv.Key) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if len(h.until) == 0 {
		return nil
	}
	now := time.Now()
	for _, k := range keys {
		switch t, ok := h.until[string(k)]; {
		case !ok || len(found) == claimKeysMax:
		case now.After(t):
			delete(h.until, string(k))
		case !slices.ContainsFunc(found, func(f kv.Key) bool { return string(f) == string(k) }):
			found = append(found, k)
		}
	}
	return found
}

// noteHot marks a key as hot if the attempt wrote it and had a conflict on it.
func (a *attempt) noteHot(plan *kv.Commit, err *kv.Error) {
	if err.Kind == kv.Conflict && slices.ContainsFunc(plan.Writes, func(w kv.Write) bool { return string(w.Key) == string(err.Key) }) {
		a.client.hot.note(err.Key)
	}
}
