package client

import (
	"cmp"
	"context"
	"runtime"

	"github.com/kvd-db/kvd/internal/router"
	"github.com/kvd-db/kvd/internal/router/routing"
	"github.com/kvd-db/kvd/kv"
)

// newestKeysMax is the maximum number of keys that a view reads without a timestamp. It must
// recheck all of them when it obtains one.
const newestKeysMax = 1024

// overlap records the keys that a view has read without a timestamp, and the interval in which all
// those reads are valid (rule D12).
type overlap struct {
	keys []kv.Key
	held routing.Held // intersection of the reads' validity intervals
	// fixed is an upper bound for the timestamp that the view chooses later. The first read sets
	// it, so it is below every commit that begins after that read (rule D13).
	fixed Timestamp
	// open replaces fixed with WithLazySnapshots. It excludes only this client's later commits.
	open *router.Undated
}

// readNewest reads the newest versions of keys without giving the view a timestamp. ok is false if
// the keys must be read at a timestamp instead, as claimed ones always are.
func (v *view) readNewest(
	ctx context.Context, ks kv.Keyspace, keys []kv.Key, u forUpdate,
) (found []router.Found, ok bool, err *kv.Error) {
	if u.keys > 0 || !v.mayReadNewest(keys) {
		return nil, false, nil
	}
	var held routing.Held
	var fixed Timestamp
	if until, needed := v.upperBound(); needed {
		found, held, fixed, err = v.router.ReadFirst(ctx, keys, v.meter)
	} else {
		found, held, err = v.router.ReadNewest(ctx, keys, until, v.meter)
	}
	held.Since = max(held.Since, ks.Recreated) // a missing key says nothing about the keyspace's predecessor
	if err != nil {
		return found, false, err
	}
	return found, v.join(keys, held, fixed), nil
}

// upperBound returns the bound that the first read has set for the view's timestamp, or 0. needed
// reports whether the next read must obtain one, so that later commits stay invisible.
func (v *view) upperBound() (fixed Timestamp, needed bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.overlap.fixed, !v.lazy && v.overlap.fixed == 0
}

// mayReadNewest reports whether keys may be read without a timestamp.
func (v *view) mayReadNewest(keys []kv.Key) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	switch {
	case v.at != 0 || len(v.overlap.keys)+len(keys) > newestKeysMax:
		return false
	// An attempt claims its hot or contested keys only at its first read, and a snapshot never.
	case len(v.overlap.keys) > 0 || v.claims.age.IsZero():
		return true
	}
	return len(v.claims.keys) == 0 && v.claims.all == nil && len(v.claims.hot.among(keys)) == 0
}

// join records a read that was made without a timestamp, and reports whether there is still a
// timestamp at which all such reads were valid. fixed is the upper bound for the view's timestamp
// that a first read returned. Among concurrent first reads, the first to join sets the bound.
func (v *view) join(keys []kv.Key, held routing.Held, fixed Timestamp) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	o := &v.overlap
	if len(o.keys) > 0 {
		held = held.And(o.held)
	}
	held = held.UpTo(o.latest())
	// If another read is choosing the view's timestamp, that choice does not cover these keys.
	if held.Empty() || v.at != 0 || len(v.drawing) > 0 {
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

// latest returns the upper bound for the view's timestamp, or 0 if there is none.
func (o *overlap) latest() Timestamp {
	if o.open == nil {
		return o.fixed
	}
	return o.open.Latest()
}

// settle chooses a timestamp at which all the view's earlier reads are valid. It returns 0 if
// nothing has been read. The caller must hold v.drawing.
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

// start returns the read timestamp against which a commit is validated, or 0 if nothing was read.
//
// A view without a timestamp needs none for its commit. All its reads were valid at the end of
// their common interval, so a version above that end is one that the view has not seen.
func (v *view) start() Timestamp {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.at == 0 {
		return v.overlap.held.Until
	}
	return v.at
}
