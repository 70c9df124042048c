package router

import (
	"context"
	"slices"
	"time"

	"github.com/kvd-db/kvd/client/session"
	"github.com/kvd-db/kvd/kv"
)

// newestPause is for how long no newest versions are asked for after a node has refused that: it runs the first release.
const newestPause = 10 * time.Second

// ReadNow reads keys as they all were at one time after the call began.
func (r *Router) ReadNow(ctx context.Context, keys []kv.Key) ([]Found, *kv.Error) {
	ctx, cancel := withDeadline(ctx)
	defer cancel()
	found, held, err := r.ReadNewest(ctx, keys, nil)
	if err == nil && held.Empty() {
		found, _, err = r.ReadMany(ctx, keys, From{})
	}
	return found, err
}

// ReadNewest reads the newest versions of keys, without a draw and all partitions at once, and says when they held
// (rule D11). If there is no such timestamp, they have to be read at one that is drawn: that way also deals with
// partitions that have moved, long answers and nodes of the first release.
func (r *Router) ReadNewest(ctx context.Context, keys []kv.Key, meter *Meter) ([]Found, session.Held, *kv.Error) {
	return r.readNewest(ctx, keys, meter, nil)
}

// readNewest is ReadNewest with a draw that is sent beside the reads, unless it is nil.
func (r *Router) readNewest(ctx context.Context, keys []kv.Key, meter *Meter, d *timestampRequest) ([]Found, session.Held, *kv.Error) {
	if !r.newestEnabled() || r.changing.among(keys, time.Now()) {
		return nil, session.Never, nil
	}
	m := &multiRead{router: r, keys: keys, found: make([]Found, len(keys)), from: From{Newest: true}, meter: meter, draw: d}
	held, err := m.newest(ctx)
	if err == nil {
		return m.found, held, nil
	}
	switch err.Kind {
	case kv.Invalid:
		r.pauseNewest()
	case kv.WrongPartition, kv.Limit:
	default:
		return nil, session.Never, err
	}
	return nil, session.Never, nil
}

// newest reads all partitions at once, if they are not too many.
func (m *multiRead) newest(ctx context.Context) (held session.Held, first *kv.Error) {
	all := positions(len(m.keys))
	if len(all) == 1 && m.draw == nil {
		c := m.call(all, 0)
		c.Start(ctx)
		return m.finishNewest(ctx, c, all)
	}
	groups := m.partitions(all)
	if len(groups) > parallelMax {
		return session.Never, nil
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	held = session.Always
	for i, c := range m.start(ctx, groups, 0) {
		h, err := m.finishNewest(ctx, c, groups[i])
		held = held.And(h)
		if err != nil && first == nil {
			first = err
			cancel() // the others end at once
		}
	}
	if first == nil && held.Empty() {
		m.noteChanging(held.Since)
	}
	return held, first
}

// finishNewest takes the answer of a call that was started.
func (m *multiRead) finishNewest(ctx context.Context, c *ClientCall, group []int) (session.Held, *kv.Error) {
	defer c.Release()
	a, err := c.Finish(ctx)
	switch {
	case err != nil:
		return session.Never, err
	case len(a.Found) != len(group):
		return session.Never, wrongCount(len(a.Found), len(group))
	}
	return session.HeldBy(a, c.started.observed), m.takeRows(a, group)
}

// noteChanging notes the keys whose versions are so new that other answers did not hold until then.
func (m *multiRead) noteChanging(newest kv.Timestamp) {
	for i, f := range m.found {
		if f.Ok && f.Row.Version == newest {
			m.router.changing.note(m.keys[i], time.Now())
		}
	}
}

func (r *Router) newestEnabled() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.newestPausedUntil.IsZero() || time.Now().After(r.newestPausedUntil)
}

func (r *Router) pauseNewest() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.newestPausedUntil = time.Now().Add(newestPause)
}

// Unchanged is until when keys that were read at a timestamp have stayed as they were, up to a latest one, or if that is 0 up
// to now: the timestamp of a snapshot that has read the newest versions (rule D12).
func (r *Router) Unchanged(ctx context.Context, keys []kv.Key, read, latest kv.Timestamp, meter *Meter) (kv.Timestamp, *kv.Error) {
	_, until, err := r.ReadManyMetered(ctx, keys, From{At: latest, Unchanged: read}, meter)
	if err != nil && err.Kind == kv.Invalid {
		r.pauseNewest()
		if until, err = r.compare(ctx, keys, read, meter); latest != 0 {
			until = min(until, latest)
		}
	}
	return until, err
}

// compare is Unchanged for partitions that nodes of the first release have come to lead: it halves the time until it has
// found a change.
func (r *Router) compare(ctx context.Context, keys []kv.Key, read kv.Timestamp, meter *Meter) (kv.Timestamp, *kv.Error) {
	was, _, err := r.ReadManyMetered(ctx, keys, From{At: read}, meter)
	if err != nil {
		return 0, err
	}
	now, changed, err := r.ReadManyMetered(ctx, keys, From{}, meter)
	if err != nil || sameVersions(was, now) {
		return changed, err
	}
	for changed-read > 1 {
		between := read + (changed-read)/2
		found, _, err := r.ReadManyMetered(ctx, keys, From{At: between}, meter)
		switch {
		case err != nil:
			return 0, err
		case sameVersions(was, found):
			read = between
		default:
			changed = between
		}
	}
	return read, nil
}

func sameVersions(a, b []Found) bool {
	return slices.EqualFunc(a, b, func(a, b Found) bool { return a.Ok == b.Ok && a.Row.Version == b.Row.Version })
}
