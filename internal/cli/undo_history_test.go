package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/kv"
)

// keyState is the state of a key. The zero keyState is an absent key.
type keyState struct {
	value string
	lease kv.LeaseID
	end   int64 // of the TTL, in Unix milliseconds
}

// keyChange is one version of a key.
type keyChange struct {
	keyState
	at    uint64 // a timestamp or a revision
	brief bool   // its TTL ends before the undo
}

// history generates writes under a prefix, and records them.
type history struct {
	testing.TB
	client  *client.Client
	ks      kv.Keyspace
	seed    uint64
	random  *rand.Rand
	prefix  string
	leases  map[kv.LeaseID]*client.Lease
	lasting kv.LeaseID
	ending  kv.LeaseID // it ends before the undo
	changes map[string][]keyChange
	deleted map[string]bool // since their newest change; awaitExpiry adds those deletions
	commits []uint64
}

const historyKeys, historySteps = 12, 50

func (h *history) ok(err error) {
	h.Helper()
	if kv.AsError(err) != nil {
		h.Fatalf("keyspace %s, seed %d: %v", h.ks.Name, h.seed, err)
	}
}

func (h *history) etcd() bool { return h.ks.Scheme == kv.SchemeRevisioned }

func (h *history) revisioned(q kv.RevisionedRequest) *kv.RevisedAnswer {
	a, err := h.client.Admin().Router().Revisioned(h.Context(), h.ks, &q)
	h.ok(err)
	return a.Revisioned
}

func (h *history) grant() kv.LeaseID {
	if h.etcd() {
		return h.revisioned(kv.RevisionedRequest{Lease: &kv.LeaseRequest{Grant: &kv.LeaseGrant{TTL: time.Hour}}}).Leases[0].ID
	}
	l, err := h.client.GrantLease(h.Context(), time.Hour)
	h.ok(err)
	h.leases[l.ID()] = l
	return l.ID()
}

// generate makes the writes. The lease h.ending is revoked at some point in their second half.
func (h *history) generate() {
	h.lasting, h.ending, h.deleted = h.grant(), h.grant(), map[string]bool{}
	leases := []kv.LeaseID{0, 0, 0, 0, h.lasting, h.ending}
	revocation := historySteps/2 + h.random.IntN(historySteps/2)
	for step := range historySteps {
		key := fmt.Sprint(h.prefix, h.random.IntN(historyKeys))
		switch n := h.random.IntN(10); {
		case step == revocation:
			h.revoke()
			leases = leases[:len(leases)-1]
		case n < 3 && step > historyKeys:
			h.delete(key, fmt.Sprint(h.prefix, h.random.IntN(historyKeys)))
		case n < 5:
			h.add(key)
		default:
			ttl := []time.Duration{0, 0, time.Millisecond, time.Duration(step+1) * time.Hour}[h.random.IntN(4)]
			value := strconv.Itoa(1000 * h.random.IntN(3)) // few values, so that the same one often returns
			h.put(key, keyState{value: value, lease: leases[h.random.IntN(len(leases))]}, ttl)
		}
	}
}

func (h *history) record(key string, c keyChange) {
	delete(h.deleted, key)
	h.changes[key] = append(h.changes[key], c)
	h.commits = append(h.commits, c.at)
}

func (h *history) newest(key string) keyChange {
	if all := h.changes[key]; len(all) > 0 {
		return all[len(all)-1]
	}
	return keyChange{}
}

// put ignores the TTL in an etcd keyspace.
func (h *history) put(key string, s keyState, ttl time.Duration) {
	if h.etcd() {
		op := kv.Operation{Put: &kv.RevisionPut{Key: h.ks.FullKey([]byte(key)), Value: []byte(s.value), Lease: s.lease}}
		a := h.revisioned(kv.RevisionedRequest{Transaction: &kv.Transaction{Then: []kv.Operation{op}}})
		h.record(key, keyChange{keyState: s, at: uint64(a.Revision)})
		return
	}
	var opts []client.WriteOption
	if ttl != 0 {
		opts = append(opts, client.WithTTL(ttl))
	}
	if s.lease != 0 {
		opts = append(opts, client.WithLease(h.leases[s.lease]))
	}
	done, err := h.client.Put(h.Context(), []byte(key), []byte(s.value), opts...)
	h.ok(err)
	if ttl != 0 {
		s.end = done.Timestamp.UnixMillis() + ttl.Milliseconds()
	}
	h.record(key, keyChange{keyState: s, at: uint64(done.Timestamp), brief: ttl == time.Millisecond})
}

func (h *history) add(key string) {
	if h.etcd() {
		n, _ := strconv.Atoi(h.newest(key).value) // an absent key counts as 0
		h.put(key, keyState{value: strconv.Itoa(n + 1)}, 0)
		return
	}
	next := h.newest(key)
	var opts []client.WriteOption
	// The addition keeps the lifetime, unless the key may be gone.
	if next.brief || next.lease == h.ending || h.deleted[key] {
		next, opts = keyChange{}, append(opts, client.NoTTL())
	}
	sum, done, err := h.client.Add(h.Context(), []byte(key), 1, opts...)
	h.ok(err)
	next.value, next.at = fmt.Sprint(sum), uint64(done.Timestamp)
	h.record(key, next)
}

// delete deletes two keys in one commit, whether or not they exist.
func (h *history) delete(a, b string) {
	keys := slices.Compact([]string{a, b})
	if h.etcd() {
		t := &kv.Transaction{}
		for _, key := range keys {
			t.Then = append(t.Then, kv.Operation{Delete: &kv.RevisionDelete{Keys: kv.Keys{Key: h.ks.FullKey([]byte(key))}}})
		}
		at := uint64(h.revisioned(kv.RevisionedRequest{Transaction: t}).Revision)
		for _, key := range keys {
			if h.newest(key).value != "" {
				h.record(key, keyChange{at: at})
			}
		}
		return
	}
	done, err := h.client.Update(h.Context(), func(_ context.Context, tx *client.Tx) error {
		for _, key := range keys {
			tx.Delete([]byte(key))
			h.deleted[key] = true
		}
		return nil
	})
	h.ok(err)
	h.commits = append(h.commits, uint64(done.Timestamp)) // awaitExpiry finds the deletions
}

func (h *history) revoke() {
	if !h.etcd() {
		h.ok(h.leases[h.ending].Revoke(h.Context()))
		return
	}
	at := uint64(h.revisioned(kv.RevisionedRequest{Lease: &kv.LeaseRequest{Revoke: h.ending}}).Revision)
	for _, key := range slices.Sorted(maps.Keys(h.changes)) {
		if h.newest(key).lease == h.ending {
			h.record(key, keyChange{at: at})
		}
	}
}

// lasts returns the state that a version has at the time of the undo, if nothing replaces it.
func (h *history) lasts(c keyChange) keyState {
	if c.brief || c.lease == h.ending {
		return keyState{}
	}
	return c.keyState
}

// awaitExpiry waits until the expired keys of an ordinary keyspace are deleted. The sweeper chooses
// when, so it then takes all deletions from the keys' histories.
func (h *history) awaitExpiry() {
	if h.etcd() {
		return
	}
	for key, all := range h.changes {
		for end := time.Now().Add(time.Minute); h.lasts(h.newest(key)) == (keyState{}); time.Sleep(20 * time.Millisecond) {
			if _, err := h.client.Get(h.Context(), []byte(key)); errors.Is(err, client.ErrNotFound) {
				break
			} else if time.Now().After(end) {
				h.Fatalf("%s has not expired: %v", key, err)
			}
		}
		for v, err := range h.client.History(h.Context(), []byte(key)) {
			if h.ok(err); v.Deleted {
				all = append(all, keyChange{at: uint64(v.Timestamp)})
			}
		}
		slices.SortFunc(all, func(a, b keyChange) int { return cmp.Compare(a.at, b.at) })
		h.changes[key] = all
	}
}

// stored reads the keys under the prefix.
func (h *history) stored() map[string]keyState {
	all := map[string]keyState{}
	if h.etcd() {
		start := h.ks.FullKey([]byte(h.prefix))
		for _, r := range h.revisioned(kv.RevisionedRequest{Range: &kv.Range{Keys: kv.Keys{Key: start, End: kv.PrefixEnd(start)}}}).Result.Rows {
			all[string(h.ks.UserKey(r.Key))] = keyState{value: string(r.Value), lease: r.Lease}
		}
		return all
	}
	for p, err := range h.client.Scan(h.Context(), client.Prefix([]byte(h.prefix))) {
		h.ok(err)
		q := &kv.LifetimeQuery{Key: h.ks.FullKey(p.Key), Version: p.Version, At: p.Version}
		a, err := h.client.Admin().Router().Admin(h.Context(), "", &kv.AdminRequest{NodeStatus: &kv.NodeQuery{Lifetime: q}})
		h.ok(err)
		all[string(p.Key)] = keyState{string(p.Value), a.Lifetime.Lease, a.Lifetime.End.UnixMillis()}
	}
	return all
}
