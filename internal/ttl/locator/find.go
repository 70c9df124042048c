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

// Find returns the lifetime of the version of a key that q names. It takes two rounds of requests,
// whatever the size of the index. Only a shard whose locators are being rebuilt may have to be
// scanned.
func Find(r Reader, index kv.Keyspace, q *kv.LifetimeQuery) (Found, *kv.Error) {
	s := search{LifetimeQuery: q, index: index}
	behind, err := s.readLocators(r)
	if err != nil || len(behind) == 0 || s.found != (Found{}) { // a version's entries share a shard
		return s.found, err
	}
	changes, _, err := r.Changes(behind, kv.Feed{After: q.Version - 1}, q.Version)
	for i := range changes {
		s.consider(&changes[i].Row)
	}
	if err == nil || err.Kind != kv.TooOld {
		return s.found, err
	}
	for _, entries := range behind {
		err := pages(r, entries, q.At, func(rows []kv.Row) *kv.Error {
			for i := range rows {
				s.consider(&rows[i])
			}
			return nil
		})
		if err != nil {
			return Found{}, err
		}
	}
	return s.found, nil
}

// search is one call of Find.
type search struct {
	*kv.LifetimeQuery
	index kv.Keyspace
	found Found
}

// readLocators reads the marks and locators of all shards. It returns the entries' span of each
// shard whose locators do not cover the version yet.
func (s *search) readLocators(r Reader) (behind []kv.Span, err *kv.Error) {
	const each = 3
	var keys []kv.Key
	for no := range uint8(kv.ExpiryShards) {
		x := shard{s.index, no}
		mark, _ := x.mark(0, 0)
		ttl, _ := x.locator(&kv.Expiry{Key: s.Key, Version: s.Version})
		lease, _ := x.locator(&kv.Expiry{Key: s.Key, Version: s.Version, Lease: 1})
		keys = append(keys, mark, ttl, lease)
	}
	values, _, err := r.Get(keys, s.At)
	if err != nil {
		return nil, err
	}
	for no := range uint8(kv.ExpiryShards) {
		x := shard{s.index, no}
		row := func(i int) kv.Expiry { return x.own(keys[int(no)*each+i], values[int(no)*each+i]) }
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
