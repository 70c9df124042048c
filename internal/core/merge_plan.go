package core

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/kvd-db/kvd/kv"
)

const (
	// mergesMax limits the concurrent automatic merges, each of which may be copying a replica.
	mergesMax = 8
	// mergeSearchMax is how many partitions one round examines, because it runs in the oracle's
	// loop.
	mergeSearchMax = 2048
	// idleRequests is the number of requests per second up to which a partition counts as idle.
	idleRequests = 10
	// mergeShare keeps a merged partition far from the size at which it splits, and below either
	// half.
	mergeShare = 4
)

// noteLoad records which partitions are busy. One without keys never is: the scans and watches of a
// queue keep visiting the partitions that it has left behind, which is the reason to merge them.
func (mg *merges) noteLoad(r *LoadReport) {
	for _, x := range r.Partitions {
		if x.Requests > idleRequests && mg.partitions.peek(x.Partition).size.keys > 0 {
			mg.partitions.edit(x.Partition).merge.busyAt = mg.env.listened
		}
	}
}

// plan starts the merges of small, idle neighbors. Each round continues where the last one stopped.
func (mg *merges) plan() {
	if mg.env.opts.MergeAfter < 0 || len(mg.state.automatic) == 0 {
		return
	}
	limit := mg.env.opts.PartitionBytes
	if limit < 0 {
		limit = PartitionBytesDefault
	}
	limit /= mergeShare
	var lower *kv.Descriptor
	from, left := &kv.Descriptor{Span: kv.Span{Start: mg.cursor}}, mergeSearchMax
	mg.cursor = nil
	t := mg.state.voterTargets() // once, because it visits all keyspaces and nodes
	mg.state.bySpan.AscendGreaterOrEqual(from, func(d *kv.Descriptor) bool {
		small := lower != nil && mg.state.automatic[d.Partition] && mg.liveBytes(lower, d) < limit
		if small && mg.idle(lower, d, t) && mg.idle(d, lower, t) {
			reason := fmt.Sprintf("both were idle for %v, and together hold %d bytes, less than %d",
				mg.env.opts.MergeAfter, mg.liveBytes(lower, d), limit)
			mg.start(lower, d, reason, nil)
		}
		lower = d
		left--
		if left == 0 || len(mg.running) >= mergesMax {
			// The next round starts with d, so that it also examines d and its upper neighbor.
			mg.cursor = d.Span.Start
		}
		return mg.cursor == nil
	})
}

// liveBytes omits deleted and overwritten versions, as the decision to split does.
func (mg *merges) liveBytes(a, b *kv.Descriptor) int64 {
	return mg.partitions.peek(a.Partition).size.bytes + mg.partitions.peek(b.Partition).size.bytes
}

// idle reports whether d may merge with its neighbor without a request.
func (mg *merges) idle(d, neighbor *kv.Descriptor, t voterTargets) bool {
	ps := mg.partitions.peek(d.Partition)
	if h := ps.merge; time.Duration(mg.env.listened-h.busyAt) < mg.env.opts.MergeAfter || mg.env.now < h.retryAt {
		return false
	}
	// Copies burden an overloaded node, and use up the moves that would relieve it (rule Z12).
	overloaded := func(r kv.Replica) bool { return mg.nodes.node(r.Node).overload.active }
	paced := len(mg.running) > 0 && slices.ContainsFunc(d.Replicas, overloaded)
	// Neither an overload nor a pin prevents a merge for which no replica has to move.
	stays := (paced || mg.env.now < ps.pinnedUntil) && len(onlyIn(d, neighbor)) > 0
	return !stays && mg.ready(d, t) && mg.unhealthy(d) == "" && mg.slowDisks(d) == 0
}

// slowDisks counts the replicas whose nodes report a slow disk. A merge blocks requests until the
// slowest one has flushed, which can take longer than their timeout.
func (mg *merges) slowDisks(d *kv.Descriptor) (n int) {
	for _, r := range d.Replicas {
		if mg.nodes.node(r.Node).slow() {
			n++
		}
	}
	return n
}

// unhealthy explains why a partition cannot merge until something is repaired, or returns "".
func (mg *merges) unhealthy(d *kv.Descriptor) string {
	if d == nil || mg.state.dropped(d) {
		return "the keyspace was dropped"
	}
	if len(mg.partitions.peek(d.Partition).damaged) > 0 || mg.state.compared.alarms[d.Partition].text != "" {
		return fmt.Sprintf("partition %d has a replica that is damaged or differs from the others", d.Partition)
	}
	for _, r := range d.Replicas {
		var problem string
		switch {
		case mg.nodes.liveness(r.Node) != kv.NodeLive:
			problem = "is not responding"
		case mg.nodes.draining(r.Node) || mg.state.duties[r.Node] != kv.DutyActive:
			problem = "is drained, leaving or shutting down"
		case mg.nodes.node(r.Node).full():
			problem = "has a full disk"
		default:
			continue
		}
		return fmt.Sprintf("a merge needs every replica of partition %d, but node %d %s", d.Partition, r.Node, problem)
	}
	return ""
}

// changing reports whether a partition's leader or descriptor is about to change.
func (mg *merges) changing(d *kv.Descriptor) bool {
	ps := mg.partitions.peek(d.Partition)
	return ps.leader == 0 || ps.operator != nil || ps.pendingDescriptor.generation > d.Generation ||
		mg.env.now < ps.merge.thawedAt
}

// complete reports whether a partition has exactly the replicas that it should have.
func (t voterTargets) complete(d *kv.Descriptor) bool {
	return !hasLearner(d) && len(d.Replicas) == t.of(d)
}

// ready reports whether all other changes of a partition have ended.
func (mg *merges) ready(d *kv.Descriptor, t voterTargets) bool {
	return !mg.changing(d) && t.complete(d) && len(mg.partitions.peek(d.Partition).orders) == 0 &&
		mg.state.merges[d.Partition] == nil && mg.of(d.Partition) == nil
}

func (mg *merges) request(id RequestID, r *kv.Split) {
	k, ok := mg.state.keyspaceNamed(r.Keyspace)
	var err *kv.Error
	switch {
	case !ok:
		err = noKeyspace(r.Keyspace)
	case len(r.Key) > 0:
		err = kv.Errorf(kv.Invalid, "a request must either split or merge; set only one of its keys")
	case keepsBounds(k, mg.state.version):
		err = kv.Errorf(kv.Invalid, "keyspace %q is internal to kvd, and its partitions cannot be merged", k.Name)
	default:
		err = checkSplitAt([][]byte{r.MergeAt})
	}
	if err != nil {
		mg.env.sink.Reply(id, nil, err)
		return
	}
	at := k.FullKey(r.MergeAt) // the user key is not empty, so this is not the start of a hash bucket
	w := mg.admin.await(&pendingRequest{
		id:      id,
		label:   fmt.Sprintf("merge keyspace %q at %s", k.Name, mg.state.quoteKey(at)),
		splitAt: at,
	})
	mg.requests = append(mg.requests, w)
	mg.driveRequest(w)
}

// driveRequest advances an administrator's request, for whichever partitions now meet at its key.
func (mg *merges) driveRequest(w *pendingRequest) {
	k, ok := mg.state.keyspace(w.splitAt.Keyspace())
	if !ok || k.dropped() {
		mg.admin.reply(w, nil, kv.Errorf(kv.NotFound, "%s: the keyspace was dropped", w.label))
		return
	}
	lower, d := mg.state.around(w.splitAt)
	if !bytes.Equal(d.Span.Start, w.splitAt) {
		w.delay = "the merge is complete, but the partition has no leader yet"
		if info := mg.partitions.info(d); info.Leader != 0 {
			t := &kv.Topology{
				ClusterID:  mg.state.clusterID(),
				Nodes:      mg.state.nodeList(),
				Keyspaces:  []kv.Keyspace{k.Keyspace},
				Partitions: []kv.PartitionInfo{info},
			}
			mg.admin.reply(w, &kv.AdminResponse{Topology: t}, nil)
		}
		return
	}
	x, why, limit := mg.of(d.Partition), cmp.Or(mg.unhealthy(lower), mg.unhealthy(d)), mg.env.opts.PartitionBytes
	switch {
	case x != nil && x.sides[1].partition == d.Partition:
		w.delay = "the merge has started; check whether it has completed"
	case why != "":
		mg.refuse(w, why)
	case limit > 0 && mg.liveBytes(lower, d) > limit:
		mg.admin.reply(w, nil, kv.LimitError("the size of the merged partition in bytes", limit, mg.liveBytes(lower, d),
			"it would split again, at the latest when the cluster grows; delete keys first, or raise --partition-size"))
	case !mg.env.ticked || !mg.ready(lower, mg.state.voterTargets()) || !mg.ready(d, mg.state.voterTargets()):
		w.delay = "the merge has not started, because a partition has no leader or is being changed; see kvcli operators, and try again"
	default:
		w.delay = "the merge has started; check whether it has completed"
		mg.start(lower, d, reasonAdministrator, w)
	}
}

// refuse fails a request with a kind that clients do not retry, because each attempt may block
// requests.
func (mg *merges) refuse(w *pendingRequest, why string) {
	mg.admin.reply(w, nil, kv.Errorf(kv.Aborted, "cannot %s now: %s (see kvcli status)", w.label, why))
}
