package router

import (
	"bytes"
	"cmp"
	"context"
	"slices"

	"github.com/kvd-db/kvd/kv"
)

// parallelMax is the maximum number of requests that one GetMany, Scan or Count has in flight.
const parallelMax = 16

// Found is the result of reading one key. The caller owns its slices.
type Found struct {
	Row kv.Row
	Ok  bool
}

// ReadMany reads keys at a single timestamp. It returns one result per key, and the timestamp.
// It records its requests in meter, which may be nil.
func (r *Router) ReadMany(
	ctx context.Context, keys []kv.Key, from From, meter *Meter,
) (found []Found, at kv.Timestamp, err *kv.Error) {
	ctx, cancel := withDeadline(ctx)
	defer cancel()
	if len(keys) == 1 || !r.startsOver(from) {
		return r.readMany(ctx, keys, from, meter)
	}
	from.Present = true
	err = r.untilSwept(ctx, func() (err *kv.Error) {
		found, at, err = r.readMany(ctx, keys, from, meter)
		return err
	})
	return found, at, err
}

func (r *Router) readMany(
	ctx context.Context, keys []kv.Key, from From, meter *Meter,
) ([]Found, kv.Timestamp, *kv.Error) {
	m := &multiRead{router: r, keys: keys, found: make([]Found, len(keys)), from: from, at: from.At, meter: meter}
	left := positions(len(keys))
	for failures := 0; len(left) > 0; failures++ {
		if failures > 0 {
			waited := r.pause(ctx, failures-1)
			if !waited {
				return nil, 0, r.contextError(ctx, nil)
			}
		}
		var err *kv.Error
		if left, err = m.round(ctx, m.group(left)); err != nil {
			return nil, 0, err
		}
	}
	return m.found, m.at, nil
}

// positions returns the indexes 0 to n-1.
func positions(n int) []int {
	all := make([]int, n)
	for i := range all {
		all[i] = i
	}
	return all
}

// multiRead is the state of one ReadMany.
type multiRead struct {
	router *Router
	keys   []kv.Key
	found  []Found
	from   From
	at     kv.Timestamp // 0 if not known yet
	meter  *Meter
	draw   *timestampRequest // timestamp request to send along with the reads, or nil
}

// group groups keys by partition, largest group first. If a timestamp is still needed, the group
// that should obtain it is moved to the front.
func (m *multiRead) group(keys []int) [][]int {
	groups := m.partitions(keys)
	slices.SortStableFunc(groups, func(a, b []int) int { return len(b) - len(a) })
	if m.at == 0 && m.from.Stale.NotBefore == 0 {
		orderForTimestamp(m.router, groups, func(g []int) kv.Key { return m.keys[g[0]] })
	}
	return groups
}

// partitions groups key indexes by partition according to the current map, in order of first
// appearance.
func (m *multiRead) partitions(keys []int) [][]int {
	r := m.router
	r.mu.Lock()
	defer r.mu.Unlock()
	var groups [][]int
	at := map[kv.PartitionID]int{}
	for _, k := range keys {
		var id kv.PartitionID
		if p, ok := r.session.Map.Find(m.keys[k], false); ok {
			id = p.Descriptor.Partition
		}
		g, ok := at[id]
		if !ok || len(groups[g]) >= kv.GetManyKeysMax || id == 0 { // a key with no known partition gets its own group
			g = len(groups)
			at[id] = g
			groups = append(groups, nil)
		}
		groups[g] = append(groups[g], k)
	}
	return groups
}

// round reads all groups. It returns the keys that must be regrouped because the map was outdated.
func (m *multiRead) round(ctx context.Context, groups [][]int) (again []int, err *kv.Error) {
	// All groups must use one timestamp, so they are read one at a time until a response supplies
	// it. That is the first response, unless the map was outdated for its group.
	for m.at == 0 && len(groups) > 0 {
		wrong, err := m.read(ctx, groups[0], 0)
		if err != nil {
			return nil, err
		}
		again = append(again, wrong...)
		groups = groups[1:]
	}
	groups = m.readAcross(ctx, groups)
	for len(groups) > 0 {
		n := min(len(groups), parallelMax)
		wrong, err := m.together(ctx, groups[:n])
		if err != nil {
			return nil, err
		}
		again = append(again, wrong...)
		groups = groups[n:]
	}
	return again, nil
}

// together reads groups in parallel at the known timestamp.
func (m *multiRead) together(ctx context.Context, groups [][]int) (again []int, first *kv.Error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	for i, c := range m.start(ctx, groups, m.at) {
		wrong, err := m.finish(ctx, c, groups[i], m.at)
		again = append(again, wrong...)
		if err != nil && first == nil {
			first = err
			cancel() // abort the remaining calls
		}
	}
	return again, first
}

// start starts one call per group.
func (m *multiRead) start(ctx context.Context, groups [][]int, at kv.Timestamp) []*ClientCall {
	calls := make([]*ClientCall, len(groups))
	for i, g := range groups {
		calls[i] = m.call(g, at)
	}
	m.router.startWithTimestamp(ctx, calls, m.draw)
	return calls
}

// read reads one group at a timestamp. If at is 0, it adopts the timestamp of the response. It
// returns the keys that must be regrouped.
func (m *multiRead) read(ctx context.Context, group []int, at kv.Timestamp) ([]int, *kv.Error) {
	c := m.call(group, at)
	c.Start(ctx)
	return m.finish(ctx, c, group, at)
}

func (m *multiRead) call(group []int, at kv.Timestamp) *ClientCall {
	c := m.router.NewCall()
	c.Meter = m.meter
	keys := c.Keys[:]
	if len(group) > 1 {
		keys = make([]kv.Key, len(group))
	}
	for i, k := range group {
		keys[i] = m.keys[k]
	}
	m.from.Known(at).read(c, keys, true)
	return c
}

// finish waits for a started call and stores its results. It returns the keys that must be
// regrouped.
func (m *multiRead) finish(ctx context.Context, c *ClientCall, group []int, at kv.Timestamp) ([]int, *kv.Error) {
	defer c.Release()
	a, err := c.Finish(ctx)
	switch {
	case err != nil && err.Kind == kv.WrongPartition:
		return group, nil
	case err != nil && err.Kind == kv.Limit && len(group) > 1: // the response exceeds the message size limit
		return m.halves(ctx, group, at)
	case err != nil:
		return nil, err
	case m.from.Unchanged != 0: // keep the earliest time up to which a group was unchanged
		m.at = min(a.Timestamp, cmp.Or(m.at, a.Timestamp))
		return nil, nil
	case len(a.Found) != len(group):
		return nil, wrongCount(len(a.Found), len(group))
	}
	if at == 0 {
		m.at = a.Timestamp
	}
	return nil, m.takeRows(a, group)
}

func wrongCount(answers, keys int) *kv.Error {
	return kv.Errorf(kv.Internal, "the response has %d results for %d keys", answers, keys)
}

func (m *multiRead) takeRows(a *kv.Response, group []int) *kv.Error {
	rows := a.Rows
	for i, ok := range a.Found {
		if !ok {
			continue
		}
		if len(rows) == 0 || !bytes.Equal(rows[0].Key, m.keys[group[i]]) {
			return kv.Errorf(kv.Internal, "the rows of a response do not match the keys it reports as found")
		}
		m.found[group[i]] = Found{Row: cloneRow(rows[0]), Ok: true}
		rows = rows[1:]
	}
	return nil
}

// halves reads a group in two requests at the same timestamp.
func (m *multiRead) halves(ctx context.Context, group []int, at kv.Timestamp) ([]int, *kv.Error) {
	var again []int
	for _, half := range [][]int{group[:len(group)/2], group[len(group)/2:]} {
		wrong, err := m.read(ctx, half, at)
		if err != nil {
			return nil, err
		}
		if at == 0 {
			at = m.at
		}
		again = append(again, wrong...)
	}
	return again, nil
}

// cloneRow returns a copy of row that does not alias a message buffer.
func cloneRow(row kv.Row) kv.Row {
	b := make([]byte, len(row.Key)+len(row.Value))
	n := copy(b, row.Key)
	copy(b[n:], row.Value)
	row.Key = b[:n:n]
	row.Value = b[n:]
	return row
}
