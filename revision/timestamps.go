package revision

import (
	"encoding/binary"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
	"github.com/kvd-db/kvd/partition/command"
)

// Writes draw no timestamps here, and yet a backup needs the revision that belongs to one. For the present it draws during a pause.
// For the past each version has the newest timestamp that its leader had observed.

// pause begins or ends a pause, and answers with the newest revision once that is committed. Nothing rests on the pause itself:
// leases end during it, and a new leader knows nothing of it. Who asked compares the two revisions.
func (s *sequencer) pause(id RequestID, begin bool) {
	l := s.leader
	switch {
	case !begin:
		s.pausedUntil = 0
	case s.pausedUntil == 0 || s.queue.Len() == 0: // nobody waits for two pauses in a row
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
	return s.pausedUntil != 0
}

// noteObserved has an entry bring the observed timestamp to the replicas, if it is news.
func (s *sequencer) noteObserved(e *entry) {
	if t := s.leader.partition.sink.Heard(); t > s.observed {
		s.observed = t
		e.rows = append(e.rows, command.Row{Key: command.ObservedRow(s.leader.desc.Keyspace), Value: binary.BigEndian.AppendUint64(nil, uint64(t))})
	}
}

// decidedBefore cuts changes as kv.Changes.Before says, and returns up to which revision they are complete then.
func decidedBefore(t kv.Timestamp, found []mvcc.Changed, complete kv.Timestamp) ([]mvcc.Changed, kv.Timestamp) {
	for i := 0; t != 0 && i < len(found); i++ {
		if command.ObservedOf(found[i].ID) >= t {
			return found[:i], found[i].Timestamp - 1
		}
	}
	return found, complete
}
