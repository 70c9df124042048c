package partition

import (
	"time"

	"github.com/kvd-db/kvd/kv"
)

// unclaimedMax is how long the coordinator's own Prepare may stay away after a client's copy. It is longer than the way round
// the world, since a writer may wait so long for a commit that never comes.
const unclaimedTimeout = 500 * time.Millisecond

// claim notes that the coordinator's own Prepare has come: it will count on the acknowledgement. It reports false if the locks
// are on their way out, so that they must not be acknowledged any more.
func (pa *participant) claim(p *prepared) bool {
	if p.phase > locked {
		return false
	}
	p.arrived.unclaimed = false
	if p.phase == locked {
		p.since = pa.sinceNow() // the commit timestamp will be drawn after this acknowledgement, not after that of the copy
		p.retry(0)              // who waits has not asked
	}
	return true
}

// dropUnclaimed undoes the copies whose coordinators stay away, as if they had never come: the transactions are not aborted by
// that, and their coordinators can still lock the keys.
func (pa *participant) dropUnclaimed() {
	old := pa.sink.Now().Add(-unclaimedTimeout)
	for p := pa.first; p != nil && p.arrived.at <= old; {
		next := p.next
		switch {
		case !p.arrived.unclaimed:
		case p.phase == preparing:
			p.refuse(pa.unclaimedTooLong(p.ID))
		case p.phase == locked: // in the log, so that an entry has to remove them
			p.finalOutcome = finalOutcome{known: true}
			pa.resolve(p)
		}
		p = next
	}
}

func (pa *participant) unclaimedTooLong(id kv.TxID) *kv.Error {
	e := kv.Errorf(kv.Unavailable, "partition %d undoes a client's copy of a Prepare, since no coordinator of transaction %v has asked for it within %v: ask again", pa.id, id, unclaimedTimeout)
	e.Partition = pa.id
	return e
}
