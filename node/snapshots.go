package node

import (
	"bytes"
	"slices"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/kvd-db/kvd/core"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
	"github.com/kvd-db/kvd/partition/machine"
	"github.com/kvd-db/kvd/replication"
)

// FillSnapshot makes a MsgSnap say what an engine snapshot holds: s is the replica state read
// from that same engine snapshot, which is as new as the one raft asked for, or newer.
func FillSnapshot(m *raftpb.Message, s mvcc.ReplicaState) error {
	conf, err := confOf(&s)
	if err != nil {
		return err
	}
	m.Snapshot = &raftpb.Snapshot{Metadata: &raftpb.SnapshotMetadata{
		ConfState: conf, Index: new(uint64(s.Applied)), Term: new(uint64(s.AppliedTerm)),
	}}
	return nil
}

func confOf(s *mvcc.ReplicaState) (*raftpb.ConfState, error) {
	conf := &raftpb.ConfState{}
	if err := proto.Unmarshal(s.ConfState, conf); err != nil {
		return nil, kv.Errorf(kv.Corruption, "partition %d: the stored configuration cannot be read: %v", s.Descriptor.Partition, err)
	}
	return raftpb.EnsureConfState(conf), nil
}

// snapshots are the copies of replicas that are sent and received.
type snapshots struct {
	loop    *loop
	sizes   *sizes
	applies *applies
	damage  *damage
	refused []*refusedSnapshot
}

func (s *snapshots) send(g *replication.Group, to kv.ReplicaID, m *raftpb.Message) {
	args := mvcc.SnapshotArgs{Partition: g.Partition(), Span: g.Descriptor().Span}
	if g.Partition() == kv.SystemPartition {
		args.SystemPrefix = corePrefix
	}
	s.loop.out.Snapshots = append(s.loop.out.Snapshots, SendSnapshot{Args: args, To: g.NodeOf(to), ToReplica: to, Message: m})
}

// refusedSnapshot is a replica that could not be sent a snapshot. raft sends the next one as soon as it knows of
// the failure; so it is let know later each time: a full node must not be sent the same copy over and over.
type refusedSnapshot struct {
	group *replication.Group
	to    kv.ReplicaID
	term  kv.Term
	wait  kv.Instant // this time
	due   kv.Instant // 0: a snapshot is on its way
}

const (
	snapshotRetryMin = kv.Instant(50 * time.Millisecond)
	snapshotRetryMax = kv.Instant(5 * time.Second)
	outdatedRetry    = kv.Instant(10 * time.Second) // the log did not wait for the copy
)

// sent goes on after a snapshot.
func (s *snapshots) sent(g *replication.Group, to kv.ReplicaID, ok bool) {
	i := slices.IndexFunc(s.refused, func(x *refusedSnapshot) bool { return x.group == g && x.to == to && x.term == g.Term() })
	if i < 0 {
		i = len(s.refused)
		s.refused = append(s.refused, &refusedSnapshot{group: g, to: to, term: g.Term(), wait: snapshotRetryMin / 2})
	}
	x := s.refused[i]
	switch {
	case ok && g.Leads() && g.SnapshotOutdated(to):
		// The log may still have what follows the copy, which can be newer than raft knows. The replica's answer says so.
		x.due = s.loop.now + outdatedRetry
	case ok || !g.Leads():
		s.refused = slices.Delete(s.refused, i, i+1)
		g.SnapshotSent(to, ok)
	default:
		x.wait = min(2*x.wait, snapshotRetryMax)
		x.due = s.loop.now + x.wait
	}
}

// putOff reports whether the next snapshot for a replica is put off, rather than on its way.
func (s *snapshots) retryDelayed(g *replication.Group, to kv.ReplicaID) bool {
	return slices.ContainsFunc(s.refused, func(x *refusedSnapshot) bool { return x.group == g && x.to == to && x.due != 0 })
}

// tick lets raft know of the failures whose time has come, and forgets those of other terms.
func (s *snapshots) tick() {
	s.refused = slices.DeleteFunc(s.refused, func(x *refusedSnapshot) bool {
		return !x.group.Leads() || x.group.Term() != x.term || s.loop.groups.Group(x.group.Partition()) != x.group
	})
	for _, x := range s.refused {
		if x.due != 0 && s.loop.now >= x.due {
			x.due = 0
			x.group.SnapshotSent(x.to, false)
		}
	}
}

func (s *snapshots) receive(from kv.NodeID, in *Snapshot) {
	r := s.loop.replicas[in.Partition]
	st := in.Sink.State()
	if r == nil || r.inbound != nil || r.group.Installing() || uint64(r.group.Replica()) != in.Message.GetTo() ||
		uint64(st.Applied) != in.Message.GetSnapshot().GetMetadata().GetIndex() || !fits(r.group, in.Sink) {
		s.loop.out.Discards = append(s.loop.out.Discards, in)
		return
	}
	r.inbound = in
	s.loop.groups.Receive(r.group.Readdress(from, in.Message), replication.Frame{Partition: in.Partition, Message: in.Message})
	s.loop.groups.Drain()
	if !r.group.Installing() && r.inbound == in {
		r.inbound = nil
		s.loop.out.Discards = append(s.loop.out.Discards, in)
	}
}

// fits reports whether a copy may take the place of a replica as far as splits are concerned (rule X7). One that has other keys than
// its state says, or more than the replica, was taken around a cut. And what was applied in an earlier life is not skipped: a replica
// that a cut has made then may have voted.
func fits(g *replication.Group, in *mvcc.SnapshotSink) bool {
	keys, own := in.Span(), in.State().Descriptor.Span
	return bytes.Equal(keys.End, own.End) && g.Descriptor().Span.ContainsSpan(keys) && !g.Replaying()
}

// install hands a received snapshot to the engine (rule 50, step 2).
func (s *snapshots) install(g *replication.Group, _ *raftpb.Snapshot) {
	r := s.loop.replicas[g.Partition()]
	in := r.inbound
	r.inbound = nil
	st := in.Sink.State()
	st.Replica = g.Replica()
	s.applies.add(&Apply{kind: applyInstall, rep: r, state: &st, snapshot: in})
}

func (s *snapshots) installed(a *Apply) {
	r := a.rep
	s.loop.out.Discards = append(s.loop.out.Discards, a.snapshot)
	if s.loop.replicas[r.group.Partition()] != r {
		return
	}
	conf, err := confOf(a.state)
	if err == nil && r.resident != nil {
		err = r.resident.load(a.system)
	}
	if err != nil {
		s.damage.stop(r.group, err)
		return
	}
	r.machine = machine.New(a.state)
	r.applied = summaryOf(a.state)
	r.sizing.known, r.garbage.review, r.garbage.full = false, 0, false
	s.sizes.changed(r)
	s.loop.groups.Installed(r.group, conf, a.state.Descriptor.Clone())
	if to := r.group.LeaderNode(); to != 0 {
		s.loop.send(to, Message{Digest: &Digest{Partition: r.group.Partition(), Index: a.state.Applied, Replica: r.group.Replica()}})
	}
}

func (s *snapshots) discard(g *replication.Group) {
	if r := s.loop.replicas[g.Partition()]; r != nil && r.inbound != nil {
		s.loop.out.Discards = append(s.loop.out.Discards, r.inbound)
		r.inbound = nil
	}
}

// systemKeys are the keys of the system partition as of an installed snapshot.
type systemKeys []core.Write

func (a *Apply) system(yield func(key string, value []byte) bool) {
	for _, w := range a.keys {
		if !yield(w.Key, w.Value) {
			return
		}
	}
}
