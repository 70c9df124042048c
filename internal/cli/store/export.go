package store

import (
	"bytes"
	"context"
	"iter"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/kv"
)

// Lasting is a Pair with its expiry time.
type Lasting struct {
	Pair
	Expires time.Time // millisecond precision; zero if the key has no TTL
	Leased  bool      // the key is deleted when a lease ends
}

// end records when a version of a key expires.
type end struct {
	version kv.Timestamp
	at      kv.Timestamp // 0 without a TTL
	leased  bool
}

// Export implements Exporter. It first loads the expiry times into memory, because the expiry index
// is not in key order.
func (c *Client) Export(ctx context.Context, r Range, o ExportOptions) iter.Seq2[Lasting, error] {
	return func(yield func(Lasting, error) bool) {
		s, err := c.client.Snapshot(ctx, client.WithSnapshotBound(r.Bound.snapshot()))
		if err != nil {
			yield(Lasting{}, translate(nil, err))
			return
		}
		defer s.Close()
		var ends map[string]end
		if !o.WithoutExpiry {
			if ends, err = c.ends(ctx, s, r, o.Alive); err != nil {
				yield(Lasting{}, translate(nil, err))
				return
			}
		}
		for p, err := range s.Scan(ctx, client.Range{Start: r.Start, End: r.End}) {
			x := Lasting{Pair: Pair(p)}
			if e, ok := ends[string(p.Key)]; ok && e.version == p.Version { // otherwise the key has been overwritten
				if x.Leased = e.leased; e.at != 0 {
					x.Expires = time.UnixMilli(e.at.UnixMillis()).UTC()
				}
			}
			if !yield(x, translate(nil, err)) {
				return
			}
		}
	}
}

// entries returns the entries of the expiry index. For an authenticated user, a node returns only
// the entries that the user may read.
func (c *Client) entries(ctx context.Context, s *client.Snapshot, alive func()) iter.Seq2[client.Pair, error] {
	if !c.Router().IsUser() {
		return s.In(kv.KeyspaceExpiry).Scan(ctx, client.All())
	}
	return func(yield func(client.Pair, error) bool) {
		for page, err := range c.Router().ExpiryEntries(ctx, s.Timestamp()) {
			if err != nil {
				yield(client.Pair{}, err)
				return
			}
			alive()
			for _, p := range page {
				if !yield(client.Pair{Key: p.GetKey(), Value: p.GetValue(), Version: kv.Timestamp(p.GetVersion())}, nil) {
					return
				}
			}
		}
	}
}

// ends returns the expiry times of the keys in a range, taken from each key's newest index entry.
func (c *Client) ends(ctx context.Context, s *client.Snapshot, r Range, alive func()) (map[string]end, error) {
	ends := map[string]end{}
	var ks *kv.Keyspace
	var clock *kv.ClusterTime
	rows, retryAt := 0, 4*rowsPerLookup
	for p, err := range c.entries(ctx, s, alive) {
		switch kv.KindOf(err) {
		case 0:
		case kv.NotFound:
			if index, _ := c.Router().Keyspace(ctx, kv.KeyspaceExpiry); index.CheckReadAt(s.Timestamp()) == nil {
				return nil, nil // no key has ever had an expiry
			}
			fallthrough
		case kv.TooOld:
			return nil, kv.Errorf(kv.TooOld, "key expiry times are not retained that far back: read a newer state, or add --without-expiry")
		default:
			return nil, err
		}
		if ks == nil {
			t, err := c.client.Admin().Topology(ctx, c.client.Keyspace())
			if err != nil || len(t.Keyspaces) == 0 {
				return nil, err
			}
			ks = &t.Keyspaces[0]
			var failed *kv.Error
			if clock, failed = c.Router().ClusterTime(ctx, ks.Name); failed != nil {
				return nil, failed
			}
		}
		alive()
		if rows++; rows == retryAt && !clock.Provisional(s.Timestamp()) {
			if found, ok := c.lookUpEnds(ctx, s, ks, r, rows/rowsPerLookup, alive); ok {
				return found, nil
			}
			retryAt *= 2
		}
		e, err := kv.DecodeExpiry(p.Key, p.Value, p.Version)
		if err != nil {
			return nil, err
		}
		if e.Key.Keyspace() != ks.ID {
			continue
		}
		key := ks.UserKey(e.Key)
		if bytes.Compare(key, r.Start) < 0 || len(r.End) > 0 && bytes.Compare(key, r.End) >= 0 {
			continue
		}
		known := ends[string(key)]
		if e.Version > known.version {
			known = end{version: e.Version}
		}
		switch {
		case e.Version < known.version:
		case e.Lease != 0:
			known.leased = true
		case clock.Provisional(e.Start()):
			return nil, kv.Errorf(kv.Unavailable,
				"TTLs depend on the length of an outage, which is not confirmed yet: try again, or see kvcli status")
		case known.at == 0:
			known.at = clock.End(&e)
		}
		ends[string(key)] = known
	}
	return ends, nil
}

// rowsPerLookup is about how many rows of the expiry index a scan reads in the time of one key's lookup.
const rowsPerLookup = 256

// lookUpEnds is like ends, but asks for each key, so that a small export does not pay for the TTLs of other
// keyspaces. It returns false if the range has more than keysMax keys, or the cluster cannot answer.
func (c *Client) lookUpEnds(ctx context.Context, s *client.Snapshot, ks *kv.Keyspace, r Range, keysMax int, alive func()) (map[string]end, bool) {
	ends := map[string]end{}
	for p, err := range s.Scan(ctx, client.Range{Start: r.Start, End: r.End}, client.KeysOnly(), client.Limit(keysMax+1)) {
		if err != nil || len(ends) == keysMax {
			return nil, false
		}
		ends[string(p.Key)] = end{version: p.Version}
	}
	for key, e := range ends {
		q := &kv.LifetimeQuery{Key: ks.FullKey([]byte(key)), Version: e.version, At: s.Timestamp()}
		a, err := c.Router().Admin(ctx, "", &kv.AdminRequest{NodeStatus: &kv.NodeQuery{Lifetime: q}})
		if alive(); err != nil || a.Lifetime == nil {
			return nil, false
		}
		ends[key] = end{e.version, a.Lifetime.End, a.Lifetime.Lease != 0}
	}
	return ends, true
}
