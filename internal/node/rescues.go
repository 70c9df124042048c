package node

import (
	"maps"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// rescues records the followers of a partition that have recently received a snapshot. A voter that
// needs another one is rescued: for a limited time, the leader treats it like the new replica of a
// membership change (rule S26). The first snapshot usually suffices, and slows no writer.
type rescues map[kv.ReplicaID]rescue

type rescue struct {
	copied kv.Instant    // end of the last complete transfer
	until  kv.Instant    // end of the last rescue
	rest   time.Duration // from then until the next rescue may begin
}

// rescueMemory is how long a follower must go without a snapshot or a rescue before it is forgotten.
const rescueMemory = time.Hour

// copied records that a follower has received a snapshot.
func (rs *rescues) copied(now kv.Instant, to kv.ReplicaID) {
	if *rs == nil {
		*rs = rescues{}
	}
	x := (*rs)[to]
	x.copied = now
	(*rs)[to] = x
}

// requested records that a follower needs a snapshot. It may begin a rescue of the given length.
func (rs rescues) requested(now kv.Instant, to kv.ReplicaID, length time.Duration) {
	maps.DeleteFunc(rs, func(_ kv.ReplicaID, x rescue) bool { return now > max(x.copied, x.until).Add(rescueMemory) })
	if x, ok := rs[to]; ok && now >= x.until.Add(x.rest) {
		x.until = now.Add(length)
		x.rest = 2 * max(x.rest, length)
		rs[to] = x
	}
}

// active reports whether a follower is being rescued.
func (rs rescues) active(now kv.Instant, f kv.ReplicaID) bool { return now < rs[f].until }
