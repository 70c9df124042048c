package router

import (
	"context"
	"time"

	"github.com/kvd-db/kvd/internal/router/routing"
	"github.com/kvd-db/kvd/kv"
)

// ReadNow reads a consistent state of the keys from some point in time after the call began.
func (r *Router) ReadNow(ctx context.Context, keys []kv.Key) ([]Found, *kv.Error) {
	ctx, cancel := withDeadline(ctx)
	defer cancel()
	found, held, err := r.ReadNewest(ctx, keys, 0, nil)
	if err == nil && held.Empty() {
		found, _, err = r.ReadMany(ctx, keys, From{}, nil)
	}
	return found, err
}

// ReadNewest reads the newest versions of keys from all partitions in parallel, without allocating
// a timestamp. It returns the interval in which all results were valid (rule D11). If the interval
// is empty, the caller must read again at a new timestamp. That fallback also handles moved
// partitions and large responses.
//
// If until is set, it is an allocated timestamp at which the interval ends at the latest. That spares
// the leaders a confirmation (rule L124).
func (r *Router) ReadNewest(
	ctx context.Context, keys []kv.Key, until kv.Timestamp, meter *Meter,
) ([]Found, routing.Held, *kv.Error) {
	if until != 0 && r.ClusterVersion() < kv.VersionSafeDefaults {
		until = 0
	}
	found, held, err := r.readNewest(ctx, keys, until, meter, nil)
	return found, held.UpTo(until), err
}

// readNewest implements ReadNewest. If the timestamp request d is not nil, it is sent along with
// the reads.
func (r *Router) readNewest(
	ctx context.Context, keys []kv.Key, until kv.Timestamp, meter *Meter, d *timestampRequest,
) ([]Found, routing.Held, *kv.Error) {
	if r.changing.among(keys, time.Now()) || r.holdsBack(ctx, keys) {
		return nil, routing.Never, nil
	}
	m := &multiRead{
		router: r,
		keys:   keys,
		found:  make([]Found, len(keys)),
		from:   From{Newest: true, Until: until},
		meter:  meter,
		draw:   d,
	}
	held, err := m.newest(ctx)
	switch {
	case err == nil:
		return m.found, held, nil
	case err.Kind == kv.WrongPartition || err.Kind == kv.Limit:
		return nil, routing.Never, nil
	}
	return nil, routing.Never, err
}

// newest reads the newest versions from all partitions in parallel, and returns the interval in
// which all results were valid. The interval is empty if the keys span more than parallelMax
// partitions.
func (m *multiRead) newest(ctx context.Context) (held routing.Held, first *kv.Error) {
	all := positions(len(m.keys))
	if len(all) == 1 && m.draw == nil {
		c := m.call(all, 0)
		c.Start(ctx)
		return m.finishNewest(ctx, c, all)
	}
	groups := m.partitions(all)
	if len(groups) > parallelMax {
		return routing.Never, nil
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	held = routing.Always
	for i, c := range m.start(ctx, groups, 0) {
		h, err := m.finishNewest(ctx, c, groups[i])
		held = held.And(h)
		if err != nil && first == nil {
			first = err
			cancel() // abort the remaining calls
		}
	}
	if first == nil && held.Empty() {
		m.noteChanging(held.Since)
	}
	return held, first
}

// finishNewest waits for a started call, stores its results and returns their validity interval.
func (m *multiRead) finishNewest(ctx context.Context, c *ClientCall, group []int) (routing.Held, *kv.Error) {
	defer c.Release()
	a, err := c.Finish(ctx)
	switch {
	case err != nil:
		return routing.Never, err
	case len(a.Found) != len(group):
		return routing.Never, wrongCount(len(a.Found), len(group))
	}
	return routing.HeldBy(a, c.started.observed), m.takeRows(a, group)
}

// noteChanging adds the keys with the version newest to Router.changing. They were written too late
// for the responses to be valid at a common timestamp.
func (m *multiRead) noteChanging(newest kv.Timestamp) {
	for i, f := range m.found {
		if f.Ok && f.Row.Version == newest {
			m.router.changing.note(m.keys[i], time.Now())
		}
	}
}

// Unchanged returns the timestamp up to which keys have stayed unchanged since the timestamp read.
// The result is at most latest, or the present if latest is 0. A snapshot that has so far read only
// newest versions uses it as its timestamp (rule D12).
func (r *Router) Unchanged(
	ctx context.Context, keys []kv.Key, read, latest kv.Timestamp, meter *Meter,
) (kv.Timestamp, *kv.Error) {
	_, until, err := r.ReadMany(ctx, keys, From{At: latest, Unchanged: read}, meter)
	return until, err
}
