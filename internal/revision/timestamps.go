package revision

import (
	"encoding/binary"
	"time"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
	"github.com/kvd-db/kvd/partition/command"
)

// Writes to a revisioned keyspace allocate no timestamps, but a backup needs the revision that
// corresponds to a timestamp. For a current timestamp, the backup pauses writes while it allocates
// the timestamp. For a past timestamp, it relies on each version recording the newest timestamp
// that its leader had observed.

// pause starts or ends a pause of writes, and responds with the newest revision once that is
// committed. The pause is best effort: leases still expire during it, and a new leader is unaware
// of it. The caller therefore compares the revisions from before and after.
func (s *sequencer) pause(id RequestID, begin bool) {
	l := s.leader
	switch {
	case !begin:
		s.pausedUntil = 0
	case s.pausedUntil == 0 || s.queue.Len() == 0: // never make a queued write wait for two pauses
		s.pausedUntil = l.partition.sink.Now().Add(kv.PauseMax)
	}
	a := l.state()
	a.Revision = l.history.proposed
	s.replyAfterCommit(&l.leases.wait(id, false).ticket, a, nil)
}

func (s *sequencer) paused() bool {
	if s.pausedUntil != 0 && s.leader.partition.sink.Now() >= s.pausedUntil {
		s.pausedUntil = 0
	}
	return s.pausedUntil != 0 || s.awaitsTime()
}

// awaitTimeMax covers the second for which the core's leader may wait for the clocks (rule T2) and
// an election. After it, the keyspace stays available without the core.
const awaitTimeMax = 3 * time.Second

// awaitsTime reports whether writes wait for the node's first timestamp. Without one, a write after
// a restart of the cluster would count as made before the outage.
func (s *sequencer) awaitsTime() bool {
	p := s.leader.partition
	if !p.opts.AwaitTime || p.sink.Observed() != 0 {
		return false
	}
	if s.awaitUntil == 0 {
		s.awaitUntil = p.sink.Now().Add(awaitTimeMax)
	}
	return p.sink.Now() < s.awaitUntil
}

// noteObserved adds the node's observed timestamp to an entry, if it has advanced since it was last
// logged.
func (s *sequencer) noteObserved(e *entry) {
	if t := s.leader.partition.sink.Observed(); t > s.observed {
		s.observed = t
		e.rows = append(e.rows, command.Row{
			Key:   command.ObservedRow(s.leader.desc.Keyspace),
			Value: binary.BigEndian.AppendUint64(nil, uint64(t)),
		})
	}
}

// decidedBefore truncates the changes before the first revision whose leader had already observed
// timestamp t (see kv.Changes.Before). It also returns the revision up to which they are complete.
func decidedBefore(t kv.Timestamp, found []mvcc.Changed, complete kv.Timestamp) ([]mvcc.Changed, kv.Timestamp) {
	for i := 0; t != 0 && i < len(found); i++ {
		if command.ObservedOf(found[i].ID) >= t {
			return found[:i], found[i].Timestamp - 1
		}
	}
	return found, complete
}
