package partition

import (
	"time"

	"github.com/kvd-db/kvd/kv"
)

// unclaimedTimeout is how long a participant waits for the coordinator's Prepare after it has
// received the client's. The round trip to the coordinator is added to it. It is kept
// short because writers can be blocked this long by a commit that never arrives.
const unclaimedTimeout = 500 * time.Millisecond

// claim records the arrival of the coordinator's Prepare. From now on the coordinator relies on the
// acknowledgment. claim returns false if the locks are already being removed and must not be
// acknowledged.
func (pa *participant) claim(p *prepared) bool {
	if p.phase > locked {
		return false
	}
	p.unclaimed = false
	if p.phase == locked {
		// The commit timestamp is requested after this acknowledgment, not after the one sent to
		// the client.
		p.lowerBound = pa.lowerBoundNow()
		// Query the anchor for the outcome if requests already wait for the locks. That was not
		// allowed before the coordinator's Prepare arrived.
		p.retry(0)
	}
	return true
}

// dropUnclaimed undoes client-sent Prepares that no coordinator has claimed in time, as if they had
// never arrived. This does not abort the transactions, and their coordinators can still lock the
// keys.
func (pa *participant) dropUnclaimed() {
	old := pa.sink.Now().Add(-unclaimedTimeout - pa.roundTrips(1))
	for p := pa.first; p != nil && p.arrivedAt <= old; {
		next := p.next
		switch {
		case !p.unclaimed:
		case p.phase == preparing:
			p.reject(pa.unclaimedTooLong(p.ID))
		case p.phase == locked: // durable locks must be removed by a log entry
			p.finalOutcome = finalOutcome{known: true}
			pa.resolve(p)
		}
		p = next
	}
}

func (pa *participant) unclaimedTooLong(id kv.TxID) *kv.Error {
	e := kv.Errorf(kv.Unavailable,
		"partition %d is discarding the Prepare that a client sent for transaction %v, because the coordinator's Prepare did not arrive within %v",
		pa.id, id, (unclaimedTimeout + pa.roundTrips(1)).Round(time.Millisecond)).
		WithRemedy("; try again")
	e.Partition = pa.id
	return e
}
