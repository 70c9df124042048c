package client

import (
	"context"
	"runtime"
	"sync"
	"time"

	"github.com/kvd-db/kvd/internal/router"
	"github.com/kvd-db/kvd/kv"
)

// view reads one consistent state of the whole cluster. For as long as possible, it reads the
// newest versions without a timestamp (newest.go). After that, one read determines the timestamp
// for all others. A view is safe for concurrent use.
type view struct {
	router  *router.Router
	meter   *router.Meter
	pin     pin
	drawing chan struct{} // semaphore held by the read that determines the timestamp
	lazy    bool          // choose the timestamp as late as possible (WithLazySnapshots)
	// opened has the keyspaces that were cached when the view was opened. A successor of one of
	// them would seem to be empty at the view's timestamp if the core had forgotten the name.
	opened map[string]kv.Keyspace

	mu       sync.Mutex
	at       Timestamp // 0 until determined
	present  bool      // see kv.ExpiryOptions.Present; immutable
	stale    bool      // any replica may serve the reads
	spaces   map[string]kv.Keyspace
	claims   claims
	overlap  overlap
	lookedUp kv.Key // the last key whose lifetime was asked for
	holding
}

// holding is the GC hold that protects an open view's versions.
type holding struct {
	hold    *router.Hold // set by the first read
	mayLeak bool         // release the hold if the view is garbage collected without being closed
	closed  bool
}

func newView(c *Client, m *router.Meter, at Timestamp) *view {
	v := &view{
		router:  c.router,
		meter:   m,
		pin:     c.pin,
		lazy:    c.lazy,
		drawing: make(chan struct{}, 1),
		spaces:  map[string]kv.Keyspace{},
	}
	v.found(at)
	return v
}

// found sets the view's timestamp, unless it already has one or at is 0.
func (v *view) found(at Timestamp) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.at == 0 && at != 0 {
		v.at = at
		v.keep(at)
		v.overlap.open.Release()
	}
}

// keep moves the view's GC hold to at. v.mu must be held.
func (v *view) keep(at Timestamp) {
	if v.closed {
		return
	}
	before := v.hold
	v.hold = v.router.Hold(at)
	before.Release()
	if v.mayLeak {
		runtime.AddCleanup(v, (*router.Hold).Release, v.hold)
	}
}

// releaseOnGC arranges for the view's hold to be released when the view becomes unreachable.
func (v *view) releaseOnGC() *view {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.mayLeak = true
	if v.hold != nil {
		runtime.AddCleanup(v, (*router.Hold).Release, v.hold)
	}
	return v
}

// close releases the view's GC hold. Reads in flight still complete.
func (v *view) close() {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.closed = true
	v.claims.stopExtending()
	v.overlap.open.Release()
	v.hold.Release()
	v.hold = nil
}

// timestamp returns the view's timestamp, or 0 if it has none yet.
func (v *view) timestamp() Timestamp {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.at
}

// from returns the parameters for a read at the given timestamp. If the user chose the timestamp,
// any replica may serve the read.
func (v *view) from(at Timestamp) router.From {
	from := router.From{At: at, Stale: kv.Stale{Follower: v.stale}}
	from.Present = v.present && v.router.ClusterVersion() >= kv.VersionSafeDefaults
	return from
}

// keyspace resolves a keyspace name. A name resolves to the same keyspace for the lifetime of the
// view.
func (v *view) keyspace(ctx context.Context, name string) (kv.Keyspace, *kv.Error) {
	v.mu.Lock()
	ks, ok := v.spaces[name]
	v.mu.Unlock()
	if ok {
		return ks, nil
	}
	ks, ok = v.opened[name]
	// The entry in v.opened is unchecked. resolve enforces the pin, and refuses a revisioned
	// keyspace.
	if !ok || name == v.pin.name || ks.Scheme == kv.SchemeRevisioned {
		var err *kv.Error
		if ks, err = v.pin.resolve(ctx, v.router, name); err != nil {
			return ks, err
		}
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	// A concurrent read may have resolved the name to another keyspace, across a drop.
	if first, ok := v.spaces[name]; ok {
		return first, nil
	}
	v.spaces[name] = ks
	return ks, nil
}

// known returns the keyspaces that the view has resolved.
func (v *view) known() []kv.Keyspace {
	v.mu.Lock()
	defer v.mu.Unlock()
	all := make([]kv.Keyspace, 0, len(v.spaces))
	for _, ks := range v.spaces {
		all = append(all, ks)
	}
	return all
}

// readIn is like read, but fails if the timestamp precedes the keyspace.
func (v *view) readIn(ctx context.Context, ks kv.Keyspace, do func(at Timestamp) (Timestamp, *kv.Error)) *kv.Error {
	return v.read(ctx, func(at Timestamp) (Timestamp, *kv.Error) {
		if err := ks.CheckReadAt(at); err != nil {
			return 0, err
		}
		return do(at)
	})
}

// read calls do with the view's timestamp. If the view has no timestamp and has read nothing, do
// gets 0 and returns a newly allocated timestamp. Concurrent reads wait until the timestamp is
// determined.
func (v *view) read(ctx context.Context, do func(at Timestamp) (Timestamp, *kv.Error)) *kv.Error {
	again := func(at Timestamp) *kv.Error {
		err := v.confirm(ctx)
		if err == nil {
			_, err = do(at)
		}
		return err
	}
	if at := v.timestamp(); at != 0 {
		return again(at)
	}
	select {
	case v.drawing <- struct{}{}:
	case <-ctx.Done():
		return ended(ctx)
	}
	release := sync.OnceFunc(func() { <-v.drawing })
	defer release()
	at, err := v.settle(ctx) // another read may have chosen the timestamp by now
	if err != nil {
		return err
	}
	if at != 0 {
		release() // the reads that have waited for the timestamp run concurrently
		return again(at)
	}
	drawn, err := do(0)
	if err == nil {
		v.found(drawn)
	}
	return err
}

// ended returns the error for a context that is done.
func ended(ctx context.Context) *kv.Error {
	if ctx.Err() == context.DeadlineExceeded {
		return kv.Errorf(kv.Timeout, "the deadline has passed")
	}
	return kv.Errorf(kv.Canceled, "the context was canceled")
}

// getMany reads keys, and claims those of u. The caller owns the returned values.
func (v *view) getMany(ctx context.Context, ks kv.Keyspace, keys [][]byte, u forUpdate) ([]seen, *kv.Error) {
	full := make([]kv.Key, len(keys))
	for i, k := range keys {
		full[i] = ks.FullKey(k)
	}
	all := make([]seen, len(keys))
	if at := v.timestamp(); at != 0 && v.claims.unconfirmed.Load() != nil && v.claims.recall(at, full, all) == nil {
		return all, nil // these keys came with the pending versions, so they need no confirmation yet
	}
	found, ok, err := v.readNewest(ctx, ks, full, u)
	if ok {
		for i := range found {
			all[i] = seenOf(found[i])
		}
		return all, nil
	}
	if err == nil {
		err = v.readIn(ctx, ks, func(at Timestamp) (Timestamp, *kv.Error) { return v.getAt(ctx, at, full, u, all) })
	}
	return all, err
}

// getAt reads keys into all and returns the read timestamp, which is newly allocated if at is 0.
// Keys that were read while claiming are not fetched again.
func (v *view) getAt(ctx context.Context, at Timestamp, full []kv.Key, u forUpdate, all []seen) (Timestamp, *kv.Error) {
	at, err := v.claim(ctx, at, full, u.keys)
	if err != nil && u.keys > 0 && (err.Kind == kv.Timeout || err.Late) {
		return 0, err // the read below would claim the keys again, and wait as long
	}
	if v.claims.protected {
		u = forUpdate{} // another claim would replace those that overlap it
	}
	if len(v.claims.found) == 0 && u.keys == 0 {
		return v.fetch(ctx, at, full, kv.Age{}, all)
	}
	var claimed, others []int
	taken := map[string]bool{} // a request may claim a key only once
	for _, i := range v.claims.recall(at, full, all) {
		if i < u.keys && !taken[string(full[i])] {
			taken[string(full[i])] = true
			claimed = append(claimed, i)
		} else {
			others = append(others, i)
		}
	}
	at, err = v.fetchSome(ctx, at, full, claimed, u.age, all)
	if err != nil {
		return 0, err
	}
	return v.fetchSome(ctx, at, full, others, kv.Age{}, all)
}

// fetchSome is like fetch, for the keys at the given positions.
func (v *view) fetchSome(
	ctx context.Context, at Timestamp, full []kv.Key, places []int, claim kv.Age, all []seen,
) (Timestamp, *kv.Error) {
	if len(places) == 0 {
		return at, nil
	}
	keys, found := make([]kv.Key, len(places)), make([]seen, len(places))
	for i, p := range places {
		keys[i] = full[p]
	}
	at, err := v.fetch(ctx, at, keys, claim, found)
	for i, p := range places {
		all[p] = found[i]
	}
	return at, err
}

func (v *view) fetch(
	ctx context.Context, at Timestamp, full []kv.Key, claim kv.Age, all []seen,
) (_ Timestamp, err *kv.Error) {
	from := v.from(at)
	from.Claim = claim
	if !claim.IsZero() {
		defer v.noteClaimed(full, time.Now())
	}
	if len(full) == 1 {
		all[0], at, err = v.getOne(ctx, full[0], from)
		return at, err
	}
	found, at, err := v.router.ReadMany(ctx, full, from, v.meter)
	for i := range found {
		all[i] = seenOf(found[i])
	}
	return at, err
}

func (v *view) getOne(ctx context.Context, full kv.Key, from router.From) (found seen, at Timestamp, err *kv.Error) {
	call := v.router.NewCall()
	defer call.Release()
	call.Meter = v.meter
	call.Keys[0] = full
	call.ReadOne(from, true)
	a, err := call.Do(ctx)
	if err != nil {
		return seen{}, 0, err
	}
	if a.Timestamp == 0 {
		return seen{}, 0, kv.Errorf(kv.Internal, "the response to a read has no timestamp")
	}
	if len(a.Rows) > 0 {
		row := &a.Rows[0]
		found = seen{value: append([]byte{}, row.Value...), version: row.Version, found: true}
	}
	return found, a.Timestamp, nil
}

func seenOf(f router.Found) seen {
	return seen{value: f.Row.Value, version: f.Row.Version, found: f.Ok}
}

// rows is an open scan with one row of lookahead.
type rows struct {
	scan *router.Scan
	next kv.Row
	more bool // the field next holds a row
}

// scan starts a scan and waits for its first row. The caller must call close.
func (v *view) scan(ctx context.Context, q router.ScanQuery) (*rows, *kv.Error) {
	r := &rows{}
	q.Meter = v.meter
	err := v.readIn(ctx, q.Keyspace, func(at Timestamp) (Timestamp, *kv.Error) {
		wanted, err := expiryOptions(ctx, v.router, q.Lifetimes)
		if err != nil {
			return 0, err
		}
		at, _ = v.claim(ctx, at, nil, 0)
		q.From = v.from(at)
		q.Lifetimes = wanted.Lifetimes
		r.scan = v.router.Scan(ctx, q)
		r.next, r.more, err = r.scan.Next()
		return r.scan.Timestamp(), err
	})
	if err != nil {
		r.close()
		return nil, err
	}
	return r, nil
}

func (r *rows) advance() (err *kv.Error) {
	r.next, r.more, err = r.scan.Next()
	return err
}

func (r *rows) close() {
	if r != nil && r.scan != nil {
		r.scan.Close()
	}
}

// fixTimestamp determines the view's timestamp without reading user data.
func (v *view) fixTimestamp(ctx context.Context, keyspace string) *kv.Error {
	if v.timestamp() != 0 {
		return v.confirm(ctx) // a read at that timestamp must agree with what the view has returned
	}
	ks, err := v.keyspace(ctx, keyspace)
	if err != nil {
		return err
	}
	return v.read(ctx, func(at Timestamp) (Timestamp, *kv.Error) {
		at, _ = v.claim(ctx, at, nil, 0) // a transaction can claim only before it has a timestamp
		if at == 0 && v.router.IsUser() {
			return v.router.NewTimestamp(ctx, ks, v.meter)
		}
		if at == 0 {
			_, at, err = v.getOne(ctx, ks.FullKey([]byte{0}), router.From{})
		}
		return at, err
	})
}

// queryOf builds the query for a scan in a transaction or snapshot, which supplies the timestamp.
func queryOf(ks kv.Keyspace, r Range, s *scanSettings) (router.ScanQuery, *kv.Error) {
	if err := s.check(); err != nil {
		return router.ScanQuery{}, err
	}
	if s.bound != (anyBound{}) {
		return router.ScanQuery{}, kv.Errorf(kv.Invalid,
			"WithBound cannot be used for a scan in a transaction or snapshot, which has its own timestamp")
	}
	return router.ScanQuery{
		Keyspace: ks,
		Start:    r.Start,
		End:      r.End,
		From:     router.From{ExpiryOptions: kv.ExpiryOptions{Lifetimes: s.expiry}},
		Reverse:  s.reverse,
		KeysOnly: s.keysOnly,
		Limit:    s.limit,
		Borrow:   s.borrow,
	}, nil
}

func scanSettingsOf(opts []ScanOption) (s scanSettings) {
	for _, o := range opts {
		o.scan(&s)
	}
	return s
}
