package router

import (
	"bytes"
	"cmp"
	"context"
	"slices"

	"github.com/kvd-db/kvd/internal/router/routing"
	"github.com/kvd-db/kvd/kv"
)

// Claimed is the result of ReadClaimed.
type Claimed struct {
	Keys  []kv.Key // the claimed keys, and then the others if they were read too
	Found []Found  // one for each key
	At    kv.Timestamp
	// Pending is set if some versions are not committed yet. The result must then reach nobody, until
	// Confirm succeeds, or a commit with this routing.Op.Follows does (rule F18).
	Pending routing.Leadership
}

// ReadClaimed is like ReadMany for keys that the transaction with the age from.Claim is about to write. It
// claims the keys, which must be distinct, and reads them at a timestamp that is chosen afterwards.
//
// If one request can read both keys and others, it does. Only then does from.Pending have an effect.
func (r *Router) ReadClaimed(ctx context.Context, keys, others []kv.Key, from From, meter *Meter) (Claimed, *kv.Error) {
	ctx, cancel := withDeadline(ctx)
	defer cancel()
	all := slices.Concat(keys, others)
	m := &multiRead{router: r, keys: all, found: make([]Found, len(all)), from: from, meter: meter}
	if groups := m.partitions(positions(len(all))); len(groups) == 1 {
		pending, err := m.claimFirst(ctx, groups[0], len(keys))
		if err == nil || err.Kind != kv.WrongPartition && err.Kind != kv.Limit {
			return Claimed{Keys: all, Found: m.found, At: m.at, Pending: pending}, err
		}
	}
	from.Pending = false
	found, at, err := r.claimInOrder(ctx, keys, from, meter)
	return Claimed{Keys: keys, Found: found, At: at}, err
}

// claimFirst reads all keys with one request, which claims the first n of them.
func (m *multiRead) claimFirst(ctx context.Context, all []int, n int) (pending routing.Leadership, _ *kv.Error) {
	c := m.call(all, 0)
	defer c.Release()
	if n < len(all) {
		c.Read.Protect = &kv.Protection{For: kv.ClaimTimeout}
		for _, k := range m.keys[:n] {
			c.Read.Protect.Writes = append(c.Read.Protect.Writes, kv.Write{Kind: kv.WritePut, Key: k})
		}
	}
	a, err := c.Do(ctx)
	switch {
	case err != nil:
		return pending, err
	case len(a.Found) != len(all):
		return pending, wrongCount(len(a.Found), len(all))
	case a.Pending:
		pending = routing.Leadership{Partition: c.Sent().Partition, Term: a.Term}
	}
	m.at = a.Timestamp
	return pending, m.takeRows(a, all)
}

// Confirm waits until the pending versions of a result are committed. It fails with Conflict if they are lost.
func (r *Router) Confirm(ctx context.Context, c *Claimed, meter *Meter) *kv.Error {
	found, _, err := r.ReadMany(ctx, c.Keys, From{At: c.At}, meter)
	for i := range found {
		if found[i].Row.Version != c.Found[i].Row.Version {
			return routing.PendingLost(c.Keys[i])
		}
	}
	return err
}

// claimInOrder visits the partitions sequentially in key order, so that transactions rarely displace each other.
func (r *Router) claimInOrder(
	ctx context.Context, keys []kv.Key, from From, meter *Meter,
) ([]Found, kv.Timestamp, *kv.Error) {
	m := &multiRead{router: r, keys: keys, found: make([]Found, len(keys)), from: from, meter: meter}
	order := positions(len(keys))
	slices.SortFunc(order, func(a, b int) int { return bytes.Compare(keys[a], keys[b]) })
	groups := m.partitions(order)
	first := kv.Timestamp(0)
	for _, g := range groups {
		wrong, err := m.read(ctx, g, 0)
		switch {
		case err != nil:
			return nil, 0, err
		case len(wrong) > 0: // the map has changed; read without claims
			return r.ReadMany(ctx, keys, From{}, meter)
		case first == 0:
			first = m.at
		}
	}
	if m.asOf(first) {
		return m.found, first, nil
	}
	// A later partition changed after the first was read, so reread the earlier partitions at the
	// final timestamp.
	m.from = From{}
	wrong, err := m.round(ctx, groups[:len(groups)-1])
	if err == nil && len(wrong) > 0 {
		return r.ReadMany(ctx, keys, From{}, meter)
	}
	return m.found, m.at, err
}

// ReleaseClaims releases the claims that the transaction identified by age has on keys (see
// ReadClaimed). A leader releases a claim when a commit with the same age arrives, so ReleaseClaims
// sends a commit with an impossible condition for each key. Such a commit writes nothing. Errors
// are ignored, because claims also expire.
func (r *Router) ReleaseClaims(ctx context.Context, keys []kv.Key, age kv.Age, meter *Meter) {
	never := kv.Expect{Kind: kv.ExpectVersion, Version: kv.VersionImpossible}
	calls := make([]*ClientCall, len(keys))
	for i, k := range keys {
		c := r.NewCall()
		c.Writes[0] = kv.Write{Kind: kv.WriteDelete, Key: k, Expect: never}
		c.Commit = kv.Commit{Age: age, Writes: c.Writes[:]}
		c.Meter = meter
		c.Op = routing.Op{Key: k, Request: kv.Request{Commit: &c.Commit}}
		c.Start(ctx)
		calls[i] = c
	}
	for _, c := range calls {
		_, _ = c.Finish(ctx)
		c.Release()
	}
}

// Protect claims p for the transaction with the given age, in all its partitions at once, and returns
// a timestamp that was allocated afterwards. If p.For is 0, it releases the claims instead. With p.Extend, it
// only extends them, and returns no timestamp.
func (r *Router) Protect(
	ctx context.Context, p *kv.Protection, age kv.Age, meter *Meter,
) (at kv.Timestamp, failure *kv.Error) {
	ctx, cancel := withDeadline(ctx)
	defer cancel()
	r.mu.Lock()
	parts := r.session.Map.Split(&kv.Commit{Reads: p.Reads, Spans: p.Spans, Writes: p.Writes})
	r.mu.Unlock()
	calls := make([]*ClientCall, len(parts))
	for i, part := range parts {
		c := r.NewCall()
		switch {
		case len(part.Writes) > 0:
			c.Keys[0] = part.Writes[0].Key
		case len(part.Reads) > 0:
			c.Keys[0] = part.Reads[0].Key
		default:
			c.Keys[0] = part.Spans[0].Start
			if len(c.Keys[0]) == kv.KeyspacePrefixBytes {
				c.Keys[0] = c.Keys[0].Next() // nodes reject the empty key
			}
		}
		c.ReadOne(From{Claim: age}, true)
		c.Meter = meter
		c.Read.Protect = &kv.Protection{}
		if p.Extend {
			*c.Read.Protect = kv.Protection{For: p.For, Extend: true}
		} else if p.For > 0 {
			*c.Read.Protect = kv.Protection{Reads: part.Reads, Spans: part.Spans, Writes: part.Writes, For: p.For}
		}
		c.Start(ctx)
		calls[i] = c
	}
	for _, c := range calls {
		a, err := c.Finish(ctx)
		failure = cmp.Or(failure, err)
		if err == nil {
			at = max(at, a.Timestamp)
		}
		c.Release()
	}
	return at, failure
}

// asOf reports whether the results, which were read at or after the timestamp at, are also valid at
// that timestamp.
//
// A row whose version is not above at has been current since then. A missing key has no version to
// tell when it was deleted, so it may still have existed at that timestamp.
func (m *multiRead) asOf(at kv.Timestamp) bool {
	return at == m.at || !slices.ContainsFunc(m.found, func(f Found) bool { return !f.Ok || f.Row.Version > at })
}
