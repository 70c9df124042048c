package locator

import (
	"bytes"

	"github.com/kvd-db/kvd/kv"
)

// Found is the lifetime with which one version of a key was written.
type Found struct {
	// Timed has the key's TTL and, as its Version, the start of that TTL. It is nil if there is none.
	Timed *kv.Expiry
	Lease kv.LeaseID
}

// Home returns the shard in which Find looks first for a key. A commit that has looked up a key's lifetime
// puts its entries there, because the next one will probably do the same. Other commits choose by the
// leaders in their own map, which no other process can repeat.
func Home(key kv.Key) uint8 { return uint8(kv.Bucket(key, kv.ExpiryShards)) }

// Find returns the lifetime of the version of a key that q names. It looks in the key's Home, and then in
// all other shards at once. Each look takes at most two rounds of requests, whatever the size of the index.
// Only a shard whose locators are being rebuilt may have to be scanned.
func Find(r Reader, index kv.Keyspace, q *kv.LifetimeQuery) (Found, *kv.Error) {
	s, home := search{LifetimeQuery: q, index: index}, shard{index, Home(q.Key)}
	var others []shard
	for no := range uint8(kv.ExpiryShards) {
		if no != home.no {
			others = append(others, shard{index, no})
		}
	}
	for _, shards := range [][]shard{{home}, others} {
		if err := s.lookIn(r, shards); err != nil || s.done() {
			return s.found, err
		}
	}
	err := s.scanRebuilt(r)
	return s.found, err
}

// search is one call of Find.
type search struct {
	*kv.LifetimeQuery
	index   kv.Keyspace
	found   Found
	rebuilt []kv.Span // entries of the shards whose changes are no longer retained
}

// done reports whether an entry was found. All entries of a version share a shard.
func (s *search) done() bool { return s.found != Found{} }

func (s *search) lookIn(r Reader, shards []shard) *kv.Error {
	behind, err := s.readLocators(r, shards)
	if err != nil || len(behind) == 0 || s.done() {
		return err
	}
	changes, _, err := r.Changes(behind, kv.Feed{After: s.Version - 1}, s.Version)
	for i := range changes {
		s.consider(&changes[i].Row)
	}
	if err == nil || err.Kind != kv.TooOld {
		return err
	}
	s.rebuilt = append(s.rebuilt, behind...)
	return nil
}

func (s *search) scanRebuilt(r Reader) *kv.Error {
	for _, entries := range s.rebuilt {
		err := pages(r, entries, s.At, func(rows []kv.Row) *kv.Error {
			for i := range rows {
				s.consider(&rows[i])
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// readLocators reads the marks and locators of the shards. It returns the entries' span of each
// shard whose locators do not cover the version yet.
func (s *search) readLocators(r Reader, shards []shard) (behind []kv.Span, err *kv.Error) {
	const each = 3
	var keys []kv.Key
	for _, x := range shards {
		mark, _ := x.mark(0, 0)
		ttl, _ := x.locator(&kv.Expiry{Key: s.Key, Version: s.Version})
		// The address depends on whether there is a lease, but not on its ID.
		lease, _ := x.locator(&kv.Expiry{Key: s.Key, Version: s.Version, Lease: 1})
		keys = append(keys, mark, ttl, lease)
	}
	values, _, err := r.Get(keys, s.At)
	if err != nil {
		return nil, err
	}
	for n, x := range shards {
		row := func(i int) kv.Expiry { return x.own(keys[n*each+i], values[n*each+i]) }
		// Row 0 is the mark. Until it reaches the version, a missing locator may just not have been
		// written yet.
		if row(0).Version < s.Version {
			behind = append(behind, x.entries())
			continue
		}
		if l := row(1); l.Version != 0 {
			s.found.Timed = &kv.Expiry{Version: l.Version, TTL: l.TTL}
		}
		if l := row(2); l.Version != 0 {
			s.found.Lease = kv.LeaseID(l.Version)
		}
	}
	return behind, nil
}

// consider records a row of the index if it is an entry for the version.
func (s *search) consider(row *kv.Row) {
	switch e, ok := (shard{index: s.index}).decode(row); {
	case !ok || e.Version != s.Version || !bytes.Equal(e.Key, s.Key):
	case e.Lease != 0:
		s.found.Lease = e.Lease
	default:
		s.found.Timed = &kv.Expiry{Version: e.Start(), TTL: e.TTL}
	}
}
