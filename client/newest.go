package client

import (
	"cmp"
	"context"
	"runtime"

	"github.com/kvd-db/kvd/client/router"
	"github.com/kvd-db/kvd/client/session"
	"github.com/kvd-db/kvd/kv"
)

// newestKeysMax is how many keys a view reads at most before it has a timestamp: it has to ask for all of them again when
// it gets one.
const newestKeysMax = 1024

// overlap is what a view has read without a timestamp (rule D12).
type overlap struct {
	keys []kv.Key
	held session.Held // when all of them were as they were read
	// The first read sets one of the next two, which bound the timestamp that the view may get.
	fixed Timestamp       // no later commit of any client is below it (rule D13)
	open  *router.Undated // of a lazy view: it tracks the later commits of this client
}

// readNewest reads keys of a view that has no timestamp, and leaves it without. It is not ok if they have to be read at one.
func (v *view) readNewest(ctx context.Context, keys []kv.Key, claim kv.Age) (found []router.Found, ok bool, err *kv.Error) {
	if !v.mayReadNewest(keys, claim) {
		return nil, false, nil
	}
	var held session.Held
	var fixed Timestamp
	if v.needsFixing() {
		found, held, fixed, err = v.router.ReadFirst(ctx, keys, v.meter)
	} else {
		found, held, err = v.router.ReadNewest(ctx, keys, v.meter)
	}
	return found, err == nil && v.join(keys, held, fixed), err
}

// needsFixing reports whether the next read has to fix the state that the view sees.
func (v *view) needsFixing() bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	return !v.lazy && v.overlap.fixed == 0
}

// mayReadNewest reports whether keys may be read without a timestamp. Those that are claimed get one with their first read.
func (v *view) mayReadNewest(keys []kv.Key, claim kv.Age) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	switch {
	case v.at != 0 || !claim.IsZero() || len(v.overlap.keys)+len(keys) > newestKeysMax:
		return false
	case len(v.overlap.keys) > 0 || v.claims.age.IsZero():
		return true
	}
	return len(v.claims.keys) == 0 && len(v.claims.hot.among(keys)) == 0
}

// join adds what was read to what was read before, if there is a timestamp at which all of it held.
// fixed is the bound that came with a first read. Of concurrent first reads the first to join counts.
func (v *view) join(keys []kv.Key, held session.Held, fixed Timestamp) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	o := &v.overlap
	if len(o.keys) > 0 {
		held = held.And(o.held)
	}
	if latest := o.latest(); latest != 0 {
		held.Until = min(held.Until, latest)
	}
	if held.Empty() || v.at != 0 || len(v.drawing) > 0 { // who is finding out the timestamp does not know of these keys
		return false
	}
	o.fixed = cmp.Or(o.fixed, fixed)
	if v.lazy && o.open == nil && !v.closed {
		o.open = v.router.Undated()
		if v.mayLeak {
			runtime.AddCleanup(v, (*router.Undated).Release, o.open)
		}
	}
	o.keys = append(o.keys, keys...)
	if o.held.Until != held.Until {
		v.keep(held.Until)
	}
	o.held = held
	return true
}

// latest is the latest timestamp that a view may get; 0 = any.
func (o *overlap) latest() Timestamp {
	if o.open == nil {
		return o.fixed
	}
	return o.open.Latest()
}

// settle gives a view that has read without a timestamp one at which all of that holds; 0: it has read nothing. Who calls
// it holds drawing.
func (v *view) settle(ctx context.Context) (Timestamp, *kv.Error) {
	v.mu.Lock()
	at, o := v.at, v.overlap
	v.mu.Unlock()
	if at != 0 || len(o.keys) == 0 {
		return at, nil
	}
	at, err := v.router.Unchanged(ctx, o.keys, o.held.Until, o.latest(), v.meter)
	if err != nil {
		return 0, err
	}
	v.found(at)
	return at, nil
}

// start is the timestamp of a commit of what was read; 0: nothing was.
func (v *view) start() Timestamp {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.at == 0 {
		return v.overlap.held.Until
	}
	return v.at
}
