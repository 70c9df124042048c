package partition

import (
	"github.com/google/btree"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
)

// schedule holds keys by the time at which the leader must look at them. It has each key once, so a key
// that is renewed all the time costs one look for each period of its TTL.
type schedule struct {
	shared *Expiries
	byTime *btree.BTreeG[scheduled] // nil while the schedule is empty
	byKey  map[string]kv.Timestamp  // never iterated
	bytes  int
}

type scheduled struct {
	at  kv.Timestamp
	key string
}

func (a scheduled) before(b scheduled) bool { return a.at < b.at || a.at == b.at && a.key < b.key }

const scheduledBytes = 96 // the memory of a scheduled key, apart from its bytes

func (s *schedule) charge(bytes int) {
	s.bytes += bytes
	s.shared.scheduledBytes += bytes
}

// add schedules a look at a key no later than at. It returns false if there is no room.
func (s *schedule) add(key kv.Key, at kv.Timestamp) bool {
	earlier, known := s.byKey[string(key)]
	switch {
	case known && earlier <= at:
		return true
	case known:
		s.byTime.Delete(scheduled{earlier, string(key)})
	case s.shared.scheduledBytes >= s.shared.BytesMax:
		return false
	default:
		s.charge(scheduledBytes + len(key))
	}
	if s.byTime == nil {
		s.byTime = btree.NewG(16, scheduled.before)
		s.byKey = map[string]kv.Timestamp{}
	}
	x := scheduled{at, string(key)}
	s.byTime.ReplaceOrInsert(x)
	s.byKey[x.key] = at
	return true
}

// next returns the time of the first look, or mvcc.MaxTimestamp if there is none.
func (s *schedule) next() kv.Timestamp {
	if s.byTime == nil {
		return mvcc.MaxTimestamp
	}
	first, _ := s.byTime.Min()
	return first.at
}

// take removes and returns up to n keys whose time has come.
func (s *schedule) take(now kv.Timestamp, n int) (keys []kv.Key) {
	for len(keys) < n && s.next() <= now {
		x, _ := s.byTime.DeleteMin()
		delete(s.byKey, x.key)
		s.charge(-scheduledBytes - len(x.key))
		keys = append(keys, kv.Key(x.key))
		if len(s.byKey) == 0 {
			s.clear()
		}
	}
	return keys
}

func (s *schedule) clear() {
	s.charge(-s.bytes)
	s.byTime = nil
	s.byKey = nil
}
