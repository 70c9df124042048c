package node

import (
	"bytes"
	"slices"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/kvd-db/kvd/internal/core"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
	"github.com/kvd-db/kvd/partition/machine"
	"github.com/kvd-db/kvd/replication"
)

// FillSnapshot sets the metadata of a MsgSnap to match the engine snapshot that is being sent. s is
// the replica state read from that engine snapshot, which is at least as new as the snapshot that
// Raft requested.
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
		return nil, kv.Errorf(kv.Corruption, "partition %d: cannot decode the stored Raft configuration: %v",
			s.Descriptor.Partition, err)
	}
	return raftpb.EnsureConfState(conf), nil
}

// snapshots sends and receives replica snapshots.
type snapshots struct {
	loop    *loop
	sizes   *sizes
	applies *applies
	damage  *damage
	merges  *merges
	refused []*refusedSnapshot
}

func (s *snapshots) send(g *replication.Group, to kv.ReplicaID, m *raftpb.Message) {
	s.loop.replicas[g.Partition()].rescues.requested(s.loop.now, to, s.loop.deadAfter())
	args := mvcc.SnapshotArgs{Partition: g.Partition(), Span: g.Descriptor().Span}
	if g.Partition() == kv.SystemPartition {
		args.SystemPrefix = corePrefix
	}
	s.loop.out.Snapshots = append(s.loop.out.Snapshots, SendSnapshot{
		Args:      args,
		To:        g.NodeOf(to),
		ToReplica: to,
		Message:   m,
	})
}

// refusedSnapshot is the backoff state of a replica to which a snapshot transfer failed. Raft sends
// another snapshot as soon as it learns of a failure, so failures are reported to it with
// increasing delay. Otherwise a node with a full disk would be sent the same snapshot over and
// over.
type refusedSnapshot struct {
	group *replication.Group
	to    kv.ReplicaID
	term  kv.Term
	wait  kv.Instant // current backoff
	due   kv.Instant // when to report the failure to Raft; 0 while a snapshot is in flight
}

const (
	snapshotRetryMin = kv.Instant(50 * time.Millisecond)
	snapshotRetryMax = kv.Instant(5 * time.Second)
	outdatedRetry    = kv.Instant(10 * time.Second) // retry delay if the log was truncated past the snapshot
)

// sent handles the end of an outgoing snapshot transfer.
func (s *snapshots) sent(g *replication.Group, to kv.ReplicaID, ok bool) {
	i := slices.IndexFunc(s.refused, func(x *refusedSnapshot) bool {
		return x.group == g && x.to == to && x.term == g.Term()
	})
	if i < 0 {
		i = len(s.refused)
		s.refused = append(s.refused, &refusedSnapshot{group: g, to: to, term: g.Term(), wait: snapshotRetryMin / 2})
	}
	x := s.refused[i]
	if ok {
		s.loop.replicas[g.Partition()].rescues.copied(s.loop.now, to)
	}
	switch {
	case ok && g.Leads() && g.SnapshotOutdated(to):
		// The snapshot that was sent can be newer than Raft knows, so the log may still have the
		// entries after it. The replica's response will show that.
		x.due = s.loop.now + outdatedRetry
	case ok || !g.Leads():
		s.refused = slices.Delete(s.refused, i, i+1)
		g.SnapshotSent(to, ok)
	default:
		x.wait = min(2*x.wait, snapshotRetryMax)
		x.due = s.loop.now + x.wait
	}
}

// retryDelayed reports whether the next snapshot for a replica is waiting for its backoff instead
// of being in flight.
func (s *snapshots) retryDelayed(g *replication.Group, to kv.ReplicaID) bool {
	return slices.ContainsFunc(s.refused, func(x *refusedSnapshot) bool {
		return x.group == g && x.to == to && x.due != 0
	})
}

// tick reports failures to Raft once their backoff has elapsed, and drops the state of earlier
// terms.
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

// receive offers a snapshot to Raft, or discards it. The replica may have changed during the
// transfer, so everything is checked again: it must still be the addressee, have no other snapshot
// pending, and fit the snapshot's keys. Raft sees only the message and the engine only the state,
// so both must have the same index.
func (s *snapshots) receive(from kv.NodeID, in *Snapshot) {
	r := s.loop.replicas[in.Partition]
	st := in.Sink.State()
	if r == nil || r.inbound != nil || r.group.Installing() || uint64(r.group.Replica()) != in.Message.GetTo() ||
		uint64(st.Applied) != in.Message.GetSnapshot().GetMetadata().GetIndex() || !fits(r.group, in.Sink) {
		s.loop.out.Discards = append(s.loop.out.Discards, in)
		return
	}
	r.inbound = in
	from = r.group.Readdress(from, in.Message)
	s.loop.groups.Receive(from, replication.Frame{Partition: in.Partition, Message: in.Message})
	s.loop.groups.Drain()
	// Raft has not accepted the snapshot, for example because the replica already has its entries.
	if !r.group.Installing() && r.inbound == in {
		r.inbound = nil
		s.loop.out.Discards = append(s.loop.out.Discards, in)
	}
}

// fits reports whether a snapshot is compatible with the splits that the replica has seen (rule
// X7). A snapshot whose keys differ from the span in its own state, or extend beyond the replica's
// span, was taken around the time of a split. A replica that is still replaying its log after a
// restart accepts no snapshot, because it could skip a split whose new replica may already have
// voted.
func fits(g *replication.Group, in *mvcc.SnapshotSink) bool {
	keys, own := in.Span(), in.State().Descriptor.Span
	return bytes.Equal(keys.End, own.End) && g.Descriptor().Span.ContainsSpan(keys) && !g.Replaying()
}

// install passes a received snapshot to the applier for ingestion (rule 50, step 2).
func (s *snapshots) install(g *replication.Group, _ *raftpb.Snapshot) {
	r := s.loop.replicas[g.Partition()]
	in := r.inbound
	r.inbound = nil
	st := in.Sink.State()
	// The state was read on the sender, and has the ID of the sender's replica.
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
	s.sizes.reset(r)
	s.sizes.hurry(r)
	s.loop.groups.Installed(r.group, conf, a.state.Descriptor.Clone())
	s.merges.freezeApplied(r, 0)
	// The snapshot may have skipped the entry of a consistency check. A Digest without a check ID
	// tells the leader not to wait for that checksum.
	if to := r.group.LeaderNode(); to != 0 {
		s.loop.send(to, Message{Digest: &Digest{
			Partition: r.group.Partition(),
			Index:     a.state.Applied,
			Replica:   r.group.Replica(),
		}})
	}
}

func (s *snapshots) discard(g *replication.Group) {
	if r := s.loop.replicas[g.Partition()]; r != nil && r.inbound != nil {
		s.loop.out.Discards = append(s.loop.out.Discards, r.inbound)
		r.inbound = nil
	}
}

// systemKeys holds the keys of the system partition after a snapshot was installed.
type systemKeys []core.Write

func (a *Apply) system(yield func(key string, value []byte) bool) {
	for _, w := range a.keys {
		if !yield(w.Key, w.Value) {
			return
		}
	}
}
