package sim

import (
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvd-db/kvd/internal/node"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
	"github.com/kvd-db/kvd/replication"
)

// snapshotChunk is small, so that faults can occur between the chunks of a snapshot.
const snapshotChunk = 4 << 10

// transfer is a snapshot in flight. It is sent in chunks on its own connection.
type transfer struct {
	from, to *process
	args     mvcc.SnapshotArgs
	replica  kv.ReplicaID
	source   *mvcc.SnapshotSource
	sink     *mvcc.SnapshotSink
	message  *raftpb.Message
	chunks   int // sent so far; counted only with routes
	over     bool
}

// sendSnapshot begins to stream the state of a replica.
func (p *process) sendSnapshot(s *node.SendSnapshot) {
	x := &transfer{from: p, args: s.Args, replica: s.ToReplica, message: s.Message}
	if p.host != nil {
		x.to = p.host.links.receiver(s.To)
	} else if int(s.To) > 0 && int(s.To) <= len(p.w.machines) {
		x.to = p.w.machine(s.To).alive()
	}
	p.snapshots.open = append(p.snapshots.open, x)
	if x.to != nil {
		x.to.snapshots.open = append(x.to.snapshots.open, x)
	}
	wait := p.m.disk.readTime()
	if p.w.splits() {
		wait += p.w.upTo(1500 * ms) // as if queued behind other snapshots; a split may intervene
	}
	p.later(wait, x.begin)
}

// begin opens the snapshot and starts sending it.
func (x *transfer) begin() {
	if x.over {
		return
	}
	if x.to == nil {
		x.end(false)
		return
	}
	var err error
	x.args.ChunkBytes = snapshotChunk
	if x.source, err = x.from.applier.engine.NewSnapshotSource(x.args); err != nil {
		// NotFound means that the replica has been destroyed in the meantime.
		if kv.KindOf(err) != kv.NotFound && !x.from.damaged(x.args.Partition, err) {
			x.from.w.fatal(x.from, "copying a replica", err)
			return
		}
		x.end(false)
		return
	}
	st := x.source.State()
	if err := node.FillSnapshot(x.message, st); err != nil {
		x.from.w.fatal(x.from, "making a snapshot", err)
		return
	}
	x.from.w.hist.counts["snapshot"]++
	if x.to.applier.full || x.to.snapshots.coming(x) {
		// A node with a full disk rejects snapshots, and a replica accepts only one at a time.
		x.refused()
		return
	}
	if x.sink, err = x.to.applier.engine.NewSnapshotSink(x.args); err != nil {
		x.from.w.fatal(x.to, "receiving a snapshot", err)
		return
	}
	x.next()
}

// next sends one more chunk.
func (x *transfer) next() {
	w := x.from.w
	if x.over {
		return
	}
	if x.blocked() {
		x.end(false)
		return
	}
	chunk, err := x.source.Next()
	if err != nil {
		if x.from.damaged(x.args.Partition, err) {
			x.end(false)
			return
		}
		w.fatal(x.from, "reading a snapshot", err)
		return
	}
	w.trace.bytes(chunk)
	d := w.net.delay() + w.cfg.Network.Chunk
	if links := x.from.links; links != nil {
		d += links.detour(x.to.m.id)
		x.watch()
	}
	x.to.afterDisk(d, func() { x.arrive(chunk) })
}

// distance returns the delay between the regions of the two ends. Chunks are pipelined, so only the
// end of a transfer waits for it.
func (x *transfer) distance() ns {
	if x.to == nil {
		return 0
	}
	net, a, b := x.from.w.net, x.from.m.id, x.to.m.id
	return net.distance(a, b) + net.distance(b, a)
}

// blocked reports whether the route of the transfer is cut.
func (x *transfer) blocked() bool {
	w := x.from.w
	l := w.net.link(x.from.m.id, x.to.m.id)
	if x.to.host != nil && !x.to.host.links.hears(x.from) {
		return true
	}
	if links := x.from.links; links != nil {
		return w.now < l.cutBulk || !links.connects(l.to)
	}
	return w.now < l.cut || w.now < l.cutBulk
}

// watch ends the transfer unless another chunk follows in time, as both hosts do.
func (x *transfer) watch() {
	x.chunks++
	sent := x.chunks
	x.from.w.after(snapshotSilenceMax, func() {
		if x.chunks == sent {
			x.end(false)
		}
	})
}

func (x *transfer) arrive(chunk []byte) {
	w := x.from.w
	if x.over {
		return
	}
	done, err := x.sink.Add(chunk)
	if kv.KindOf(err) == kv.DiskFull {
		x.refused()
		return
	}
	if err != nil {
		w.fatal(x.to, "ingesting a snapshot", err)
		return
	}
	if !done {
		x.from.resume(x.next)
		return
	}
	// The Raft message passes through the codec like any other message.
	raw := node.AppendMessage(nil, &node.Message{
		Raft: &replication.Frame{Partition: x.args.Partition, Message: x.message},
	})
	m, err := node.DecodeMessage(raw)
	if err != nil {
		w.violate("codec", "", "the message of a snapshot cannot be decoded: %v", err)
		return
	}
	if w.traps.byEvent["ingestfull"] && !w.phase.calm && w.rng.IntN(3) == 0 {
		x.to.m.fillEngine(w.upTo(2 * s))
	}
	snap := &node.Snapshot{Partition: x.args.Partition, Message: m.Raft.Message, Sink: x.sink}
	x.sink = nil // the node owns the sink until it discards the snapshot
	to, from := x.to, x.from.id
	to.snapshots.sinks = append(to.snapshots.sinks, snap)
	l := to.at(snap.Partition)
	l.post(fromBulk, func(now kv.Instant) { l.node.SnapshotReceived(now, from, snap) })
	delete(w.traps.refusals, x.refusal())
	w.copied(x)
	x.end(true)
}

// refused ends a transfer that the receiver has rejected, and checks that the sender backs off.
func (x *transfer) refused() {
	w := x.from.w
	w.hist.counts["snapshot refused"]++
	r := x.refusal()
	all := append(w.traps.refusals[r], w.now)
	w.traps.refusals[r] = all
	if n := len(all); n > refusalsMax && w.now-all[n-1-refusalsMax] < s {
		w.violate("snapshots back off", "", "node %d was refused a snapshot of partition %d by node %d %d times within %d ms",
			r.from, r.partition, r.to, refusalsMax+1, (w.now-all[n-1-refusalsMax])/ms)
	}
	x.end(false)
}

// refusal identifies a series of rejected snapshots.
type refusal struct {
	from, to  kv.NodeID
	partition kv.PartitionID
	term      uint64
	life      uint64 // the sender's incarnation
}

// refusalsMax is the number of rejections that a series may have within one second.
const refusalsMax = 5

func (x *transfer) refusal() refusal {
	return refusal{x.from.m.id, x.to.m.id, x.args.Partition, x.message.GetTerm(), x.from.m.incarnation}
}

// end reports the result to the sender, and releases the transfer's resources.
func (x *transfer) end(ok bool) {
	if x.over {
		return
	}
	x.over = true
	if x.source != nil {
		x.source.Close()
	}
	if x.sink != nil {
		x.sink.Close()
	}
	x.from.snapshots.drop(x)
	if x.to != nil {
		x.to.snapshots.drop(x)
	}
	p := x.from
	p.w.after(p.w.net.delay()+x.distance(), func() {
		l := p.at(x.args.Partition)
		l.post(fromBulk, func(now kv.Instant) { l.node.SnapshotSent(now, x.args.Partition, x.replica, ok) })
	})
}

// snapshots tracks a process's transfers in both directions, and the received snapshots that its
// node still owns.
type snapshots struct {
	open  []*transfer
	sinks []*node.Snapshot
}

// coming reports whether x's target replica is already receiving another snapshot.
func (t *snapshots) coming(x *transfer) bool {
	return slices.ContainsFunc(t.open, func(o *transfer) bool {
		return o != x && o.sink != nil && o.to == x.to && o.args.Partition == x.args.Partition && o.replica == x.replica
	})
}

func (t *snapshots) drop(x *transfer) {
	t.open = slices.DeleteFunc(t.open, func(o *transfer) bool { return o == x })
}

// discard closes a received snapshot that the node no longer needs.
func (t *snapshots) discard(s *node.Snapshot) {
	n := len(t.sinks)
	t.sinks = slices.DeleteFunc(t.sinks, func(o *node.Snapshot) bool { return o == s })
	if len(t.sinks) < n {
		s.Sink.Close()
	}
}

// close aborts all transfers and closes all snapshots when the process dies.
func (t *snapshots) close() {
	for len(t.open) > 0 {
		t.open[0].end(false)
	}
	for _, s := range t.sinks {
		s.Sink.Close()
	}
	t.sinks = nil
}
