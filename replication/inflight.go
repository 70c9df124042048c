package replication

import (
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvd-db/kvd/kv"
)

// largeAppends is a leader's record of the large appends to its followers.
type largeAppends struct {
	inflight []inflightAppend
	pauses   []pause // limits on what may be sent; at most one per follower
}

// inflightAppend is an append with a large entry that was sent to a follower and is not yet
// acknowledged.
//
// While Raft is probing a follower's log, it resends the next entry after every heartbeat response,
// ten times per second. Duplicates of tens of MiB would delay the acknowledgment of the original
// and so cause further duplicates. This record allows the leader to suppress them.
type inflightAppend struct {
	to         kv.ReplicaID
	prev, last uint64 // the append holds the entries in (prev, last]
	bytes      uint64
	until      kv.Instant // after this time, Raft may resend the append
}

// pause records the last entry that a follower may be sent for now.
//
// Raft builds the first append of a large entry before the entry's data is attached, so it does not
// count the data against InflightBytesMax. The leader counts it instead. Once a follower has that
// many unacknowledged bytes, it is sent no further large entry, and none of the entries after that
// entry, which it would reject. Raft considers all of them in flight until the follower has
// acknowledged enough.
//
// Invariant: a large append to the follower is in flight.
type pause struct {
	to          kv.ReplicaID
	index, term uint64 // position of the last entry that may be sent
}

// holdEntries removes the entries from append m if they lie beyond the last entry that the follower
// may be sent for now (see pause). The empty append then probes whether the follower has received
// the earlier entries.
func (l *largeAppends) holdEntries(m *raftpb.Message) {
	for _, p := range l.pauses {
		if uint64(p.to) == m.GetTo() && p.index <= m.GetIndex() {
			m.Index = new(p.index)
			m.LogTerm = new(p.term)
			m.Entries = nil
		}
	}
}

// admit records an outgoing append that has entries, and reports whether to send it. It returns
// false if the same large entries are already in flight. If too many bytes are in flight, it pauses
// the follower and removes the entries from m (see holdEntries).
func (l *largeAppends) admit(m *raftpb.Message, flow *Flow, env Env) bool {
	size, to, prev := entryBytes(m), kv.ReplicaID(m.GetTo()), m.GetIndex()
	if size <= flow.MessageBytesMax {
		return true
	}
	now, last := env.Now(), prev+uint64(len(m.GetEntries()))
	duplicate := slices.ContainsFunc(l.inflight, func(x inflightAppend) bool {
		return x.to == to && x.prev <= prev && last <= x.last && now < x.until
	})
	if duplicate {
		return false
	}
	// This append replaces the records that it overlaps, so that resent entries are not counted
	// twice against the limit.
	l.inflight = slices.DeleteFunc(l.inflight, func(x inflightAppend) bool {
		return x.to == to && x.prev < last && prev < x.last
	})
	sent := l.bytes(to)
	if sent >= flow.InflightBytesMax {
		l.resume(to)
		l.pauses = append(l.pauses, pause{to, prev, m.GetLogTerm()})
		l.holdEntries(m)
		return true
	}
	l.inflight = append(l.inflight, inflightAppend{
		to:    to,
		prev:  prev,
		last:  last,
		bytes: size,
		until: now.Add(ExtraTimeout(int(sent + size))),
	})
	return true
}

// bytes returns the total size of the large appends that a follower has not acknowledged.
func (l *largeAppends) bytes(to kv.ReplicaID) (n uint64) {
	for _, x := range l.inflight {
		if x.to == to {
			n += x.bytes
		}
	}
	return n
}

// noteResponse updates the follower's pace and the record of large appends from its response, before
// Raft processes that response.
func (a *appendFilter) noteResponse(m *raftpb.Message) {
	g := a.group
	if m.GetType() != raftpb.MsgAppResp || kv.Term(m.GetTerm()) != g.status.term {
		return
	}
	from := kv.ReplicaID(m.GetFrom())
	if m.GetReject() {
		a.noteRejection(from)
		return
	}
	a.thrift.noteAck(m)
	a.large.inflight = slices.DeleteFunc(a.large.inflight, func(x inflightAppend) bool {
		return x.to == from && x.last <= m.GetIndex()
	})
	if a.large.bytes(from) < g.set.flow.InflightBytesMax && a.large.resume(from) {
		// This makes Raft resume after the acknowledged index when it processes the response.
		g.rn.ReportUnreachable(uint64(from))
	}
}

// noteRejection handles a rejected append. A follower in StateReplicate that rejects an append has
// missed an earlier one, so a large append may be resent immediately. Later rejections may refer to
// other appends sent in the meantime and reveal nothing about the large one.
func (a *appendFilter) noteRejection(from kv.ReplicaID) {
	a.group.FollowerLogs(func(f FollowerLog) {
		if f.Streaming && f.Replica == from {
			a.large.forget(from)
		}
	})
}

// forget discards the record of large appends in flight to a replica and ends its pause.
func (l *largeAppends) forget(to kv.ReplicaID) {
	l.inflight = slices.DeleteFunc(l.inflight, func(x inflightAppend) bool { return x.to == to })
	l.resume(to)
}

// resume lets a follower be sent large entries again, and reports whether they were being held
// back.
func (l *largeAppends) resume(to kv.ReplicaID) bool {
	n := len(l.pauses)
	l.pauses = slices.DeleteFunc(l.pauses, func(p pause) bool { return p.to == to })
	return len(l.pauses) < n
}
