package replication

import (
	"cmp"
	"slices"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvd-db/kvd/kv"
)

// A busy leader sends entries at once only to the voters that its quorum needs. The others are
// spares, which get one merged append per tick (L136). This file decides when that is harmless
// (L137), and deferred.go holds back the appends.
//
// Invariant: thrift affects only when an append is sent, and delays it until the next tick at most.

const (
	// busyAppends is the number of appends in one tick from which merging them saves anything.
	busyAppends = 2
	// thriftLifetime lets a decision last until the next tick, even if that tick is late.
	thriftLifetime = 25 * time.Millisecond
	// A voter is late if it takes lateAck to acknowledge entries. The leader then does not rely on
	// it for latePause. If the spares were not late too, it does not for lateMemory, so that a disk
	// that keeps stalling delays commits only once.
	lateAck    = 10 * time.Millisecond
	latePause  = 100 * time.Millisecond
	lateMemory = 10 * time.Second
)

// thrift decides whether a leader may defer the entries for its spares.
type thrift struct {
	group *Group
	// voters has the other voters in the order in which they would campaign (L34), so the successor
	// is never a spare. It is nil until the leader has been busy.
	voters []voterPace
	last   uint64     // highest index that has been sent
	recent int        // appends that have raised last since the previous tick
	until  kv.Instant // entries may be deferred before this time
}

// voterPace records how promptly a voter acknowledges entries.
type voterPace struct {
	replica kv.ReplicaID
	match   uint64        // highest index that it has acknowledged
	delay   time.Duration // moving average of the time from an append to its acknowledgment
	timed   uint64        // last index of the append that is being timed; 0 if none is
	sentAt  kv.Instant    // when that append was sent
	lateAt  kv.Instant    // when the voter was last late; 0 if not within lateMemory
}

// reset forgets the voters, and defers nothing until they have been timed again.
func (t *thrift) reset() { *t = thrift{group: t.group} }

// split returns the voters that complete the leader's quorum, and the spares.
func (t *thrift) split() (needed, spares []voterPace) {
	n := (len(t.voters) + 1) / 2
	return t.voters[:n], t.voters[n:]
}

func findVoter(voters []voterPace, id uint64) *voterPace {
	for i := range voters {
		if uint64(voters[i].replica) == id {
			return &voters[i]
		}
	}
	return nil
}

// noteSent counts an append with entries, and times it unless an earlier one is being timed.
func (t *thrift) noteSent(m *raftpb.Message) {
	if lastIndex(m) > t.last {
		t.last = lastIndex(m)
		t.recent++
	}
	if v := findVoter(t.voters, m.GetTo()); v != nil && v.timed == 0 {
		v.timed = lastIndex(m)
		v.sentAt = t.group.set.env.Now()
	}
}

// noteAck records a follower's acknowledgment of the entries up to m's index.
func (t *thrift) noteAck(m *raftpb.Message) {
	v := findVoter(t.voters, m.GetFrom())
	if v == nil {
		return
	}
	v.match = max(v.match, m.GetIndex())
	if v.timed != 0 && v.match >= v.timed {
		const smoothing = 8
		now := t.group.set.env.Now()
		v.noteIfLate(now)
		v.delay += (min(time.Duration(now-v.sentAt), lateAck) - v.delay) / smoothing
		v.timed = 0
	}
}

func (v *voterPace) noteIfLate(now kv.Instant) {
	if v.timed != 0 && now >= v.sentAt.Add(lateAck) {
		v.lateAt = now
	} else if now >= v.lateAt.Add(lateMemory) {
		v.lateAt = 0
	}
}

// outdoes reports whether v is faster than w by a quarter, or has been steady while w was late.
func (v *voterPace) outdoes(w *voterPace) bool {
	const negligible = 20 * time.Microsecond
	faster := v.delay*5/4+negligible < w.delay
	return faster || w.lateAt > v.lateAt.Add(latePause)
}

// decide determines whether entries may be deferred until the next tick.
func (t *thrift) decide() {
	g := t.group
	busy := t.recent >= busyAppends
	t.recent = 0
	t.until = 0
	switch now := g.set.env.Now(); {
	case !busy, g.joint(), g.HandsOver(), g.distance() > 0:
	case t.voters == nil:
		t.listVoters()
	case t.quorumIsPrompt(now):
		t.until = now.Add(thriftLifetime)
	}
}

func (t *thrift) listVoters() {
	g := t.group
	for _, voter := range g.conf.Voters {
		if id := kv.ReplicaID(voter); id != g.replica {
			t.voters = append(t.voters, voterPace{replica: id})
		}
	}
	slices.SortFunc(t.voters, func(a, b voterPace) int {
		return cmp.Compare(g.elect.rankOf(a.replica, g.set.self), g.elect.rankOf(b.replica, g.set.self))
	})
}

// quorumIsPrompt reports whether the needed voters respond in time, and no spare would do better.
func (t *thrift) quorumIsPrompt(now kv.Instant) bool {
	for i := range t.voters {
		t.voters[i].noteIfLate(now)
	}
	needed, spares := t.split()
	return !slices.ContainsFunc(needed, func(v voterPace) bool {
		return v.lateAt != 0 && now < v.lateAt.Add(latePause) ||
			slices.ContainsFunc(spares, func(s voterPace) bool { return s.outdoes(&v) })
	})
}

// spares reports whether the entries of append m will be committed without its recipient. That is
// in doubt once an entry has been committed without a needed voter, which may have failed.
func (t *thrift) spares(m *raftpb.Message) bool {
	needed, spares := t.split()
	return t.group.set.env.Now() < t.until && findVoter(spares, m.GetTo()) != nil &&
		!slices.ContainsFunc(needed, func(v voterPace) bool { return v.match < m.GetCommit() })
}
