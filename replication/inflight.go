package replication

import (
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvd-db/kvd/kv"
)

// largeAppends are what a leader knows of those to its followers.
type largeAppends struct {
	inflight []inflightAppend
	pauses   []pause // at most one a follower
}

// inflightAppend is an append with a large entry that was sent to a follower and not acknowledged.
//
// As long as raft is not sure of a follower's log, it sends the next entry again with every answer to a heartbeat, ten times a second.
// Copies of tens of MiB would hold up the acknowledgement of the first one, and the next copies, and so on.
type inflightAppend struct {
	to         kv.ReplicaID
	prev, last uint64 // it holds the entries after prev, up to last
	bytes      uint64
	until      kv.Instant // then it is sent again if raft wants that
}

// pause is where the log ends that a follower is sent for now.
//
// raft builds the first append with a large entry before that has its data, so it does not count them against InflightBytesMax.
// The leader counts them itself. A follower that has not acknowledged so many is sent no further large entry, and nothing of what
// comes after it, which it would refuse. raft takes all that to be on its way, until the follower has acknowledged enough.
//
// Invariant: something large is under way to the follower.
type pause struct {
	to          kv.ReplicaID
	index, term uint64 // of the last entry that it is sent
}

// holdEntries leaves an append no entries if the follower is to wait for them. It then asks whether the follower has
// what it was sent before.
func (g *Group) holdEntries(m *raftpb.Message) {
	for _, p := range g.lead.large.pauses {
		if uint64(p.to) == m.GetTo() && p.index <= m.GetIndex() {
			m.Index, m.LogTerm, m.Entries = new(p.index), new(p.term), nil
		}
	}
}

// admit notes an append with entries that is to be sent. It is not if it is on its way already; if too much is, it loses its entries (holdEntries).
func (g *Group) admit(m *raftpb.Message) bool {
	size, to, prev := uint64(0), kv.ReplicaID(m.GetTo()), m.GetIndex()
	for _, e := range m.GetEntries() {
		size += uint64(len(e.GetData()))
	}
	if size <= g.set.flow.MessageBytesMax {
		return true
	}
	now, last := g.set.env.Now(), prev+uint64(len(m.GetEntries()))
	if slices.ContainsFunc(g.lead.large.inflight, func(x inflightAppend) bool { return x.to == to && x.prev <= prev && last <= x.last && now < x.until }) {
		return false
	}
	g.lead.large.inflight = slices.DeleteFunc(g.lead.large.inflight, func(x inflightAppend) bool { return x.to == to && x.prev < last && prev < x.last })
	sent := g.largeInflight(to)
	if sent >= g.set.flow.InflightBytesMax {
		g.resume(to)
		g.lead.large.pauses = append(g.lead.large.pauses, pause{to, prev, m.GetLogTerm()})
		g.holdEntries(m)
		return true
	}
	g.lead.large.inflight = append(g.lead.large.inflight, inflightAppend{to: to, prev: prev, last: last, bytes: size, until: now.Add(ExtraTimeout(int(sent + size)))})
	return true
}

// largeInflight is how many bytes of large appends a follower has not acknowledged.
func (g *Group) largeInflight(to kv.ReplicaID) (n uint64) {
	for _, x := range g.lead.large.inflight {
		if x.to == to {
			n += x.bytes
		}
	}
	return n
}

// answered looks at a follower's answer to an append before raft does.
func (g *Group) noteAppendResponse(m *raftpb.Message) {
	if m.GetType() != raftpb.MsgAppResp || len(g.lead.large.inflight) == 0 || kv.Term(m.GetTerm()) != g.last.term {
		return
	}
	from := kv.ReplicaID(m.GetFrom())
	if m.GetReject() {
		g.noteRejection(from)
		return
	}
	g.lead.large.inflight = slices.DeleteFunc(g.lead.large.inflight, func(x inflightAppend) bool { return x.to == from && x.last <= m.GetIndex() })
	if g.largeInflight(from) < g.set.flow.InflightBytesMax && g.resume(from) {
		g.rn.ReportUnreachable(uint64(from)) // so that raft, with this very answer, goes on after what is acknowledged
	}
}

// rejected: a follower that was sent one append after the other and rejects one has missed what came before it: a large one
// is sent again at once. Later answers may be to what was sent beside that, and say nothing of it.
func (g *Group) noteRejection(from kv.ReplicaID) {
	g.FollowerLogs(func(f FollowerLog) {
		if f.Streaming && f.Replica == from {
			g.forgetInflight(from)
		}
	})
}

// forgetInflight forgets what is on its way to a replica.
func (g *Group) forgetInflight(to kv.ReplicaID) {
	g.lead.large.inflight = slices.DeleteFunc(g.lead.large.inflight, func(x inflightAppend) bool { return x.to == to })
	g.resume(to)
}

// resume ends the pause of a follower; false: it had none.
func (g *Group) resume(to kv.ReplicaID) bool {
	n := len(g.lead.large.pauses)
	g.lead.large.pauses = slices.DeleteFunc(g.lead.large.pauses, func(p pause) bool { return p.to == to })
	return len(g.lead.large.pauses) < n
}
