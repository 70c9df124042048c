package txn

import (
	"slices"

	"github.com/kvd-db/kvd/kv"
)

// Status is the state of a transaction ID in the Seen set.
type Status uint8

// The states of a transaction ID. An ID that is not in the set is Unknown.
const (
	Unknown   Status = 0
	Running   Status = 1 // from admission until applied or aborted (rule C6)
	Aborted   Status = 2
	Committed Status = 3
)

// Entry is the record of one transaction ID in the Seen set.
type Entry struct {
	AsOf      kv.Timestamp
	Timestamp kv.Timestamp // commit timestamp, if Status is Committed
	// Owner is the request while it is running, and afterwards the value passed to Finish.
	Owner  any
	Status Status
}

// Seen records the transaction IDs of one term, to detect duplicate commits. It keeps a sliding
// window: the IDs whose as-of timestamp is above the window's lower edge, and running IDs of any
// age. A commit with an unknown ID at or below the edge is never executed (rule I6).
type Seen struct {
	idsMax  int
	ids     map[kv.TxID]Entry // never iterated
	buckets []bucket          // in ascending order
	window  kv.Timestamp
}

// bucket holds the IDs whose as-of timestamps fall into one time interval, so that they can be
// evicted together.
type bucket struct {
	number uint64
	ids    []kv.TxID
}

// bucketBits sets the width of a bucket to 2^8 ms.
const bucketBits = kv.TimestampCounterBits + 8

// NewSeen returns an empty set that holds roughly idsMax IDs at most. Beyond that the window
// shrinks, which can cause commits to be rejected but never causes a wrong response.
func NewSeen(idsMax int) *Seen {
	return &Seen{idsMax: idsMax, ids: make(map[kv.TxID]Entry)}
}

// Len returns the number of IDs in the set.
func (s *Seen) Len() int { return len(s.ids) }

// Window returns the as-of timestamp at or below which finished IDs may have been evicted.
//
// Above it, an Unknown ID was never seen in this term, so its commit can run. At or below it,
// Unknown proves nothing, and the commit may be a duplicate of one that has finished.
func (s *Seen) Window() kv.Timestamp { return s.window }

// Look returns the entry for id. Its Status is Unknown if id is not in the set.
func (s *Seen) Look(id kv.TxID) Entry {
	return s.ids[id]
}

// Start marks an unknown ID as running.
func (s *Seen) Start(id kv.TxID, asOf kv.Timestamp, owner any) {
	s.put(id, Entry{Status: Running, AsOf: asOf, Owner: owner})
}

// Abort marks an ID as permanently aborted, whether or not it was in the set. Callers must do this
// before they report the abort (rules C3, E5).
func (s *Seen) Abort(id kv.TxID, asOf kv.Timestamp) {
	s.put(id, Entry{Status: Aborted, AsOf: asOf})
}

// Finish marks an ID as committed at c and stores owner with it.
func (s *Seen) Finish(id kv.TxID, asOf, c kv.Timestamp, owner any) {
	s.put(id, Entry{Status: Committed, AsOf: asOf, Timestamp: c, Owner: owner})
}

func (s *Seen) put(id kv.TxID, e Entry) {
	old, known := s.ids[id]
	if known {
		// The first attempt fixes AsOf, which determines the ID's bucket.
		e.AsOf = old.AsOf
	}
	if e.AsOf <= s.window && e.Status != Running {
		// The ID is too old to keep. Its bucket was already evicted, or its eviction will skip the
		// missing ID.
		delete(s.ids, id)
		return
	}
	s.ids[id] = e
	if !known {
		b := s.bucketOf(uint64(e.AsOf) >> bucketBits)
		b.ids = append(b.ids, id)
	}
}

func (s *Seen) bucketOf(number uint64) *bucket {
	i := len(s.buckets)
	for i > 0 && s.buckets[i-1].number > number { // the last bucket nearly always matches
		i--
	}
	if i == 0 || s.buckets[i-1].number != number {
		s.buckets = slices.Insert(s.buckets, i, bucket{number: number})
		i++
	}
	return &s.buckets[i-1]
}

// Slide evicts the finished IDs whose as-of timestamps are at or below w, in whole buckets, and
// advances Window to match.
func (s *Seen) Slide(w kv.Timestamp) {
	number := (uint64(w) + 1) >> bucketBits // first bucket to keep
	for len(s.buckets) > 0 && s.buckets[0].number < number {
		s.dropBucket()
	}
	if number > 0 {
		s.window = max(s.window, bucketEnd(number-1))
	}
}

// bucketEnd returns the greatest as-of timestamp that falls into a bucket.
func bucketEnd(number uint64) kv.Timestamp { return kv.Timestamp((number+1)<<bucketBits - 1) }

// dropBucket evicts the oldest bucket, except for running IDs, and advances the window past it. A
// running ID then belongs to no bucket. It does not leak, because put deletes it when it finishes
// at or below the window.
func (s *Seen) dropBucket() {
	b := s.buckets[0]
	for _, id := range b.ids {
		if s.ids[id].Status != Running {
			delete(s.ids, id)
		}
	}
	s.window = max(s.window, bucketEnd(b.number))
	s.buckets = slices.Delete(s.buckets, 0, 1)
}

// Full reports whether the set has no capacity for another ID. It first evicts the oldest IDs to
// free capacity, but none with an as-of timestamp above newest, because those commits were first
// sent only moments ago.
func (s *Seen) Full(newest kv.Timestamp) bool {
	for len(s.ids) >= s.idsMax && len(s.buckets) > 0 && bucketEnd(s.buckets[0].number) < newest {
		s.dropBucket()
	}
	return len(s.ids) >= s.idsMax
}
