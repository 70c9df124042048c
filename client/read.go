package client

import (
	"cmp"
	"context"
	"iter"
	"slices"

	"github.com/kvd-db/kvd/internal/router"
	"github.com/kvd-db/kvd/kv"
)

// Get reads one key. It returns ErrNotFound if the key does not exist.
func (c *Client) Get(ctx context.Context, key []byte, opts ...ReadOption) (_ Pair, failure error) {
	ctx, call := c.hooks.begin(ctx, CallInfo{Method: "get", Keyspace: c.keyspace}, key)
	defer call.end(&failure)
	return c.getPair(ctx, key, opts)
}

func (c *Client) getPair(ctx context.Context, key []byte, opts []ReadOption) (Pair, error) {
	from, err := c.readFrom(ctx, key, opts)
	if err != nil {
		return Pair{}, typed(err)
	}
	for {
		ks, err := c.ownKeyspace(ctx)
		if err != nil {
			return Pair{}, typed(err)
		}
		p, found, err := c.get(ctx, ks, key, from)
		switch {
		case c.recreated(ctx, ks, err):
		case err != nil:
			return Pair{}, typed(err)
		case !found:
			return Pair{}, ErrNotFound
		default:
			return p, nil
		}
	}
}

func (c *Client) get(ctx context.Context, ks kv.Keyspace, key []byte, from router.From) (Pair, bool, *kv.Error) {
	if err := ks.CheckReadAt(from.At); err != nil {
		return Pair{}, false, err
	}
	call := c.router.NewCall()
	defer call.Release()
	call.Keys[0] = ks.FullKey(key)
	call.ReadOne(from, false)
	a, err := call.Do(ctx)
	if err != nil || len(a.Rows) == 0 {
		return Pair{}, false, err
	}
	row := &a.Rows[0]
	p := pairOf(key, row.Value, row.Version)
	p.Expires = expiresOf(row)
	return p, true, nil
}

// pairOf copies a key and a value into a Pair, with a single allocation.
func pairOf(key, value []byte, version Timestamp) Pair {
	b := make([]byte, len(key)+len(value))
	n := copy(b, key)
	copy(b[n:], value)
	return Pair{Key: b[:n:n], Value: b[n:], Version: version}
}

// readFrom validates key and converts the read options to a router.From.
func (c *Client) readFrom(ctx context.Context, key []byte, opts []ReadOption) (router.From, *kv.Error) {
	if err := checkKey(key); err != nil {
		return router.From{}, err
	}
	if len(opts) == 0 {
		return router.From{}, nil
	}
	var s scanSettings
	for _, o := range opts {
		o.scan(&s)
	}
	return c.fromSettings(ctx, &s)
}

// fromSettings converts the bound and the other options of a read to a router.From.
func (c *Client) fromSettings(ctx context.Context, s *scanSettings) (router.From, *kv.Error) {
	from, err := c.from(ctx, s.bound)
	if err == nil && s.expiry {
		from.ExpiryOptions, err = expiryOptions(ctx, c.router, true)
	}
	return from, err
}

// from converts a bound to a router.From.
func (c *Client) from(ctx context.Context, b anyBound) (router.From, *kv.Error) {
	if b.most == (Bound{}) {
		at, err := c.resolve(ctx, b.fixed)
		return router.From{At: at, Stale: kv.Stale{Follower: at != 0}}, err
	}
	switch m := b.most; {
	case m.err != nil:
		return router.From{}, m.err
	case m.notBefore != 0:
		return router.From{Stale: kv.Stale{NotBefore: m.notBefore}}, nil
	default:
		// If no observed timestamp is recent enough, the bound is 0, which makes a strong read.
		t := c.router.PresentFor(ctx, m.stale, c.keyspace, c.newTimestamp).NotBefore(m.stale)
		return router.From{Stale: kv.Stale{NotBefore: t}}, nil
	}
}

// newTimestamp obtains a new timestamp from the oracle.
func (c *Client) newTimestamp(ctx context.Context) (Timestamp, *kv.Error) {
	v := newView(c, nil, 0)
	defer v.close()
	err := v.fixTimestamp(ctx, c.keyspace)
	return v.timestamp(), err
}

// resolve converts a bound to a timestamp, or to 0 for a strong read. A stale bound needs a request
// to the oracle only if the client has observed no timestamp that is recent enough.
func (c *Client) resolve(ctx context.Context, b FixedBound) (Timestamp, *kv.Error) {
	switch {
	case b.err != nil:
		return 0, b.err
	case b.byTime:
		return b.at, c.checkTime(ctx, b.at, b.at)
	case b.stale == 0:
		return b.at, nil
	case b.stale < 0:
		return 0, kv.Errorf(kv.Invalid, "StaleBy must not be negative, got %v", b.stale)
	}
	t, ok := c.router.PresentFor(ctx, b.stale, c.keyspace, c.newTimestamp).Exactly(b.stale)
	if !ok {
		p, err := c.router.FreshPresent(ctx, c.newTimestamp)
		if err != nil {
			return 0, err
		}
		t, _ = p.Exactly(b.stale) // a timestamp that was requested during the call is recent enough
	}
	if t == 0 {
		return 0, kv.Errorf(kv.TooOld, "StaleBy %v is before the earliest possible timestamp", b.stale)
	}
	return t, nil
}

// GetMany reads several keys from one consistent state. It returns a Pair for each key, in the
// order of keys. The Pair of a missing key has Version 0.
func (c *Client) GetMany(ctx context.Context, keys [][]byte, opts ...ReadOption) (_ []Pair, failure error) {
	ctx, call := c.hooks.begin(ctx, CallInfo{Method: "get_many", Keyspace: c.keyspace, Size: len(keys)}, nil)
	defer call.end(&failure)
	for _, k := range keys {
		if err := checkKey(k); err != nil {
			return nil, typed(err)
		}
	}
	if len(keys) == 0 {
		return nil, nil
	}
	from, err := c.readFrom(ctx, keys[0], opts)
	if err != nil {
		return nil, typed(err)
	}
	for {
		ks, err := c.ownKeyspace(ctx)
		if err != nil {
			return nil, typed(err)
		}
		pairs, err := c.getMany(ctx, ks, keys, from)
		if !c.recreated(ctx, ks, err) {
			return pairs, typed(err)
		}
	}
}

func (c *Client) getMany(ctx context.Context, ks kv.Keyspace, keys [][]byte, from router.From) ([]Pair, *kv.Error) {
	if len(keys) == 1 {
		p, found, err := c.get(ctx, ks, keys[0], from)
		if err == nil && !found {
			p = pairOf(keys[0], nil, 0)
		}
		return []Pair{p}, err
	}
	full := make([]kv.Key, len(keys))
	for i, k := range keys {
		full[i] = ks.FullKey(k)
	}
	var found []router.Found
	var err *kv.Error
	if from == (router.From{}) {
		found, err = c.router.ReadNow(ctx, full)
	} else if err = ks.CheckReadAt(from.At); err == nil {
		found, _, err = c.router.ReadMany(ctx, full, from, nil)
	}
	if err != nil {
		return nil, err
	}
	pairs := make([]Pair, len(keys))
	for i := range found {
		pairs[i] = Pair{Key: ks.UserKey(full[i]), Value: found[i].Row.Value, Version: found[i].Row.Version}
		pairs[i].Expires = expiresOf(&found[i].Row)
	}
	return pairs, nil
}

// Scan iterates over a range in key order, across all partitions and at a single timestamp. It
// takes no locks. An error is yielded as the last element. Breaking out of the loop ends the scan.
func (c *Client) Scan(ctx context.Context, r Range, opts ...ScanOption) iter.Seq2[Pair, error] {
	r, opts = r.clone(), slices.Clone(opts)
	return func(yield func(Pair, error) bool) {
		var failure error
		ctx, call := c.hooks.begin(ctx, CallInfo{Method: "scan", Keyspace: c.keyspace}, r.Start)
		defer call.end(&failure)
		q, err := c.scanQuery(ctx, r, opts)
		if err != nil {
			failure = typed(err)
			yield(Pair{}, failure)
			return
		}
		s := c.router.Scan(ctx, q)
		defer func() { s.Close() }()
		var copies arena
		for first := true; ; first = false {
			row, ok, err := s.Next()
			if first {
				followed := c.follow(ctx, &q, err)
				if followed {
					s.Close()
					s = c.router.Scan(ctx, q)
					row, ok, err = s.Next()
				}
			}
			if err != nil {
				failure = typed(err)
				yield(Pair{}, failure)
				return
			}
			if !ok {
				return
			}
			if !yield(copies.row(&q.Keyspace, &row), nil) {
				return
			}
		}
	}
}

// arena allocates the pairs of a scan from shared blocks, because an allocation per pair would cost
// more than the copy. The blocks are small, so that a retained pair pins little memory.
type arena struct{ room []byte }

const arenaBytes = 4 << 10

// row copies a row of a keyspace.
func (a *arena) row(ks *kv.Keyspace, row *kv.Row) Pair {
	p := a.pair(ks.UserKey(row.Key), row.Value, row.Version)
	p.Expires = expiresOf(row)
	return p
}

func (a *arena) pair(key, value []byte, version Timestamp) Pair {
	n := len(key) + len(value)
	if n > arenaBytes/4 {
		return pairOf(key, value, version)
	}
	if n > len(a.room) {
		a.room = make([]byte, arenaBytes)
	}
	b := a.room[:n:n]
	a.room = a.room[n:]
	k := copy(b, key)
	copy(b[k:], value)
	return Pair{Key: b[:k:k], Value: b[k:], Version: version}
}

// Count returns the number of keys in a range, counted at a single timestamp. It ignores Limit.
func (c *Client) Count(ctx context.Context, r Range, opts ...ScanOption) (_ int64, failure error) {
	ctx, call := c.hooks.begin(ctx, CallInfo{Method: "count", Keyspace: c.keyspace}, r.Start)
	defer call.end(&failure)
	q, err := c.scanQuery(ctx, r, opts)
	if err != nil {
		return 0, typed(err)
	}
	n, _, err := c.router.Count(ctx, q)
	followed := c.follow(ctx, &q, err)
	if followed {
		n, _, err = c.router.Count(ctx, q)
	}
	return n, typed(err)
}

func (c *Client) scanQuery(ctx context.Context, r Range, opts []ScanOption) (router.ScanQuery, *kv.Error) {
	s := scanSettingsOf(opts)
	if err := s.check(); err != nil {
		return router.ScanQuery{}, err
	}
	from, err := c.fromSettings(ctx, &s)
	if err != nil {
		return router.ScanQuery{}, err
	}
	ks, err := c.ownKeyspace(ctx)
	from.Present = s.bound == anyBound{} && c.router.ClusterVersion() >= kv.VersionSafeDefaults
	return router.ScanQuery{
		Keyspace: ks,
		Start:    r.Start,
		End:      r.End,
		From:     from,
		Reverse:  s.reverse,
		KeysOnly: s.keysOnly,
		Limit:    s.limit,
		Alone:    true,
		Borrow:   true,
	}, cmp.Or(err, ks.CheckReadAt(from.At))
}
