package client

import (
	"bytes"
	"context"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kvd-db/kvd/internal/router"
	"github.com/kvd-db/kvd/internal/router/routing"
	"github.com/kvd-db/kvd/kv"
)

// claimKeysMax is the maximum number of keys that a transaction claims while it reads them.
const claimKeysMax = 16

// claimTTL is the longest time that a leader keeps such a claim if it is not released.
const claimTTL = 2 * kv.ClaimTimeout

// claims holds what an attempt claims at its first read (see losses). A claim makes younger writers
// wait at the key's leader, so that they do not invalidate the read.
type claims struct {
	age  kv.Age // the transaction's priority in conflicts; zero for a read-only snapshot
	keys []kv.Key
	all  *kv.Protection // if set, keys are claimed only if this is rejected
	hot  *hot
	// lasts is the time from WithProtection. stop, which the view's mu guards, ends the extensions of all.
	lasts time.Duration
	stop  context.CancelFunc
	// found holds the values read while claiming, by full key. They are valid only if the view's
	// timestamp equals at.
	found     map[string]seen
	at        Timestamp
	protected bool // all was claimed
	// readsPending allows the claim to read versions that are not committed yet, which only Update can
	// take back. unconfirmed is such a read, for as long as it may be lost.
	readsPending bool
	unconfirmed  atomic.Pointer[router.Claimed]
	// taken lists the claimed keys until the commit is sent, and takenAt is the time of the last
	// claim. working is the start of the attempt, plus its waits for claims. The view's mu guards them.
	taken            []kv.Key
	takenAt, working time.Time
}

// forUpdate names the keys of a read that the caller is about to write.
type forUpdate struct {
	age  kv.Age
	keys int // they are the first of the read
}

// claim claims keys if the view has no timestamp yet (at is 0), and returns the timestamp to read
// at, which may still be 0. asked lists the keys about to be read, of which the caller wants to claim
// the first n. After an error, the reads may proceed without claims.
func (v *view) claim(ctx context.Context, at Timestamp, asked []kv.Key, n int) (Timestamp, *kv.Error) {
	c := &v.claims
	if at != 0 || c.age.IsZero() {
		return at, nil
	}
	c.found = nil // discard the results of an earlier read that failed
	began := time.Now()
	if c.all != nil {
		at, err := v.protect(ctx)
		c.protected = err == nil
		if c.protected {
			v.noteClaimed(nil, began)
			return at, nil
		}
	}
	contested := c.keys
	if len(contested) == 0 {
		contested = c.hot.among(asked)
	}
	keys := distinct(slices.Concat(contested, asked[:n]))
	if len(keys) == 0 {
		return 0, nil
	}
	from := v.from(0)
	from.Claim = c.age
	var others []kv.Key
	if v.router.ClusterVersion() >= kv.VersionSafeDefaults { // older nodes demand a write grant for others too
		others = slices.DeleteFunc(slices.Clone(asked[n:]), func(k kv.Key) bool {
			_, claimed := slices.BinarySearchFunc(keys, k, compareKeys)
			return claimed
		})
		// Without keys to return, the caller's next step would only have to confirm the versions.
		from.Pending = c.readsPending && len(asked) > 0
	}
	read, err := v.router.ReadClaimed(ctx, keys, others, from, v.meter)
	if err != nil {
		return 0, err
	}
	v.noteClaimed(keys, began)
	c.found = make(map[string]seen, len(read.Keys))
	for i, k := range read.Keys {
		c.found[string(k)] = seenOf(read.Found[i])
	}
	c.at = read.At
	if read.Pending != (routing.Leadership{}) {
		c.unconfirmed.Store(&read)
	}
	return read.At, nil
}

func compareKeys(a, b kv.Key) int { return bytes.Compare(a, b) }

// distinct sorts keys and removes their duplicates.
func distinct(keys []kv.Key) []kv.Key {
	slices.SortFunc(keys, compareKeys)
	return slices.CompactFunc(keys, func(a, b kv.Key) bool { return bytes.Equal(a, b) })
}

// noteClaimed records keys that the transaction has claimed, with a request that began at the given time.
func (v *view) noteClaimed(keys []kv.Key, began time.Time) {
	v.mu.Lock()
	defer v.mu.Unlock()
	c := &v.claims
	c.taken = append(c.taken, keys[:min(len(keys), claimKeysMax-len(c.taken))]...)
	c.takenAt = time.Now()
	c.working = c.working.Add(c.takenAt.Sub(began))
}

// takeClaimed returns and clears the claimed keys, along with the time since the last claim and the
// time for which the attempt has worked.
func (v *view) takeClaimed() (keys []kv.Key, since, worked time.Duration) {
	v.mu.Lock()
	defer v.mu.Unlock()
	keys = v.claims.taken
	v.claims.taken = nil
	return keys, time.Since(v.claims.takenAt), time.Since(v.claims.working)
}

// commitClaims records that a commit is being sent, which releases the claims in its partitions. It
// returns the time for which the attempt has worked, without its waits for claims.
func (a *attempt) commitClaims(plan *kv.Commit) time.Duration {
	keys, _, worked := a.view.takeClaimed()
	a.client.hot.forget(slices.DeleteFunc(keys, func(k kv.Key) bool { return writesKey(plan, k) }))
	// A retry may read other keys than the attempt whose reads it has claimed, and its commit then
	// misses some of the claims. Only if the sets are equal is no separate release needed.
	if all := a.unreleased; all != nil {
		p := protectionOf(plan)
		p.For = all.For
		if reflect.DeepEqual(p, *all) {
			a.unreleased = nil
		}
	}
	return worked
}

// releaseClaims releases the claims that no commit has released. Otherwise every other writer of the
// keys would wait for the claims to expire, and each writer that then gives up would delay the next.
func (a *attempt) releaseClaims(ctx context.Context) {
	keys, since, _ := a.view.takeClaimed()
	if len(keys) == 0 && a.unreleased == nil || ctx.Err() != nil {
		return
	}
	a.client.hot.forget(keys)
	if len(keys) > 0 && since < claimTTL {
		ctx, cancel := context.WithTimeout(ctx, claimTTL-since)
		defer cancel()
		a.client.router.ReleaseClaims(ctx, keys, a.run.age, a.run.meter)
	}
	if p := a.unreleased; p != nil {
		ctx, cancel := context.WithTimeout(ctx, kv.ClaimTimeoutMax)
		defer cancel()
		// An error is harmless, because claims also expire.
		release := &kv.Protection{Reads: p.Reads, Spans: p.Spans, Writes: p.Writes}
		_, _ = a.client.router.Protect(ctx, release, a.run.age, a.run.meter)
	}
}

// recall fills all with the values that were read while claiming, if those are valid at the given timestamp.
// It returns the positions of the other keys.
func (c *claims) recall(at Timestamp, full []kv.Key, all []seen) (missing []int) {
	for i, k := range full {
		s, ok := c.found[string(k)]
		if ok && at == c.at {
			all[i] = s
		} else {
			missing = append(missing, i)
		}
	}
	return missing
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

// forget removes keys that a transaction has claimed and then not written.
func (h *hot) forget(keys []kv.Key) {
	if len(keys) == 0 {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, k := range keys {
		delete(h.until, string(k))
	}
}
