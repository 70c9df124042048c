package core

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/kvd-db/kvd/internal/codec/keytext"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/placement"
)

const (
	// splitTimeout is how long a split may go without a response before it is abandoned.
	splitTimeout = kv.Instant(30 * time.Second)
	// splitSlotDuration is how long an ordered split counts against the limit on concurrent splits.
	splitSlotDuration = kv.Instant(2 * time.Second)
	// splitPause is the delay before a leader is asked for a split key again.
	splitPause = kv.Instant(30 * time.Second)
	// sampleTimeout is the maximum time that a leader needs to sample its requests.
	sampleTimeout = kv.Instant(5 * time.Second)
	// skewTTL is how long the status shows a skew, such as a hot key, unless the partition's leader
	// reports it again.
	skewTTL = 2 * splitPause
	// sizeSettleTime is the time after a split by which both halves have been measured.
	sizeSettleTime = kv.Instant(10 * time.Second)
	// A partition counts as growing if two reports of its size differ by more than 1/growthShare.
	growthShare = 64
	// partitionsPerSplit limits concurrent planned splits to one, plus one for each
	// partitionsPerSplit partitions in the cluster. Two splits stall each other if a transaction
	// has keys in both partitions, which is likely only when there are few partitions.
	partitionsPerSplit = 128
)

// splits handles split requests, and the steps that precede and follow the order of a split
// operator.
type splits struct {
	env        *leaderEnv
	state      *state
	partitions *partitionTable
	events     *eventLog
	operators  *operators
	reports    *reports
	admin      *adminRequests

	requests []*pendingRequest              // admin requests, oldest first
	early    map[kv.PartitionID]earlyReport // reports from new partitions that have no record yet, by ID
}

// earlyReport is a report from the leader of a newly split partition that has no record yet.
type earlyReport struct {
	from   kv.NodeID
	report LeaderReport
}

// splitStep holds the state that is specific to a split operator.
type splitStep struct {
	at        kv.Key     // split key; if empty, the leader chooses
	reserveAt kv.Instant // earliest time to propose reserveSplit again
	slotUntil kv.Instant // when the split stops counting as concurrent; 0 until it is ordered
}

// splitHistory holds the results of a partition's recent splits and of the sampling of its
// requests.
type splitHistory struct {
	lastSplitAt kv.Instant // 0 if not split in this term
	bytesBefore int64      // size before the split, to detect stale reports; 0 once remeasured
	sizeAfter   kv.Instant // earliest time of the next split by size
	loadAfter   kv.Instant // earliest time of the next split by load
	sampleEnd   kv.Instant // deadline for the response to a sample
	sampleAt    kv.Instant // earliest time of the next sample
	skew        kv.Skew
	skewKey     kv.Key
	skewUntil   kv.Instant
	grewAt      kv.Instant // when the reported size last rose noticeably
	// uncomparedAt is when a split created the partition, or an ancestor that was never compared; 0 if
	// none did in this term.
	uncomparedAt kv.Instant
}

func (sp *splits) request(id RequestID, r *kv.Split) {
	k, ok := sp.state.keyspaceNamed(r.Keyspace)
	_, inTail := kv.Key(r.Key).TailPrefix()
	var err *kv.Error
	switch {
	case !ok:
		err = kv.Errorf(kv.NotFound, "keyspace %q does not exist; list the keyspaces with kvcli keyspace list",
			r.Keyspace)
	case inTail: // rule W11
		err = kv.Errorf(kv.Invalid, "the split key is reserved for appends; split at an existing key")
	case k.Scheme == kv.SchemeRevisioned:
		err = kv.Errorf(kv.Invalid,
			"keyspace %q is revisioned and always has one partition; only range and hash keyspaces can be split",
			k.Name)
	case keepsBounds(k, sp.state.version):
		err = kv.Errorf(kv.Invalid, "keyspace %q is internal to kvd and cannot be split", k.Name)
	case len(r.Key) == 0:
		err = kv.Errorf(kv.Invalid, "the split key is empty; specify the first key of the new partition")
	default:
		err = checkSplitAt([][]byte{r.Key})
	}
	if err != nil {
		sp.env.sink.Reply(id, nil, err)
		return
	}
	at := k.FullKey(r.Key)
	w := sp.admin.await(&pendingRequest{
		id:      id,
		label:   fmt.Sprintf("split keyspace %q at %s", k.Name, sp.state.quoteKey(at)),
		splitAt: at,
	})
	sp.requests = append(sp.requests, w)
	sp.driveRequest(w)
}

// quoteKey returns the user's part of a key, quoted and truncated for use in a message.
func (s *state) quoteKey(key kv.Key) string {
	k, _ := s.keyspace(key.Keyspace())
	return keytext.Brief(k.UserKey(key))
}

func (sp *splits) tick() {
	sp.requests = slices.DeleteFunc(sp.requests, func(w *pendingRequest) bool { return !sp.admin.isWaiting(w) })
	for _, w := range sp.requests {
		sp.driveRequest(w)
	}
}

// driveRequest advances an administrator's split request. It looks up the key's partition on each
// call, because other splits may have happened in the meantime.
func (sp *splits) driveRequest(w *pendingRequest) {
	k, ok := sp.state.keyspace(w.splitAt.Keyspace())
	if !ok || k.dropped() {
		sp.admin.reply(w, nil, kv.Errorf(kv.NotFound, "%s: the keyspace was dropped", w.label))
		return
	}
	before, d := sp.state.around(w.splitAt)
	switch running := sp.partitions.peek(d.Partition).operator; {
	case w.operator != nil:
	case bytes.Equal(d.Span.Start, w.splitAt) && sp.state.automatic[d.Partition]:
		w.delay = "the split is complete, but its boundary is not yet protected from automatic merges; try again"
		sp.env.propose(&keepBoundary{mergeTarget{d.Partition}})
	case bytes.Equal(d.Span.Start, w.splitAt):
		w.delay = "the split is complete, but one half has no leader yet"
		if lower, upper := sp.partitions.info(before), sp.partitions.info(d); lower.Leader != 0 && upper.Leader != 0 {
			t := &kv.Topology{
				ClusterID:  sp.state.clusterID(),
				Nodes:      sp.state.nodeList(),
				Keyspaces:  []kv.Keyspace{k.Keyspace},
				Partitions: []kv.PartitionInfo{lower, upper},
			}
			sp.admin.reply(w, &kv.AdminResponse{Topology: t}, nil)
		}
	case !k.established(sp.state.version):
		w.delay = "the split has not started, because some initial replicas of the keyspace do not exist yet; try again when all its nodes are live"
	case running != nil || hasLearner(d) || sp.partitions.peek(d.Partition).merge.running:
		w.delay = "the split has not started, because the partition is being changed; try again when kvcli operators no longer lists the change"
	default:
		w.delay = "the split has started; check whether it has completed"
		w.operator = &operator{
			partition: d.Partition,
			split:     &splitStep{at: w.splitAt},
			reason:    reasonAdministrator,
			waiter:    w,
		}
		sp.operators.start(w.operator)
	}
}

// around returns the partition that contains key, and the preceding partition, if any. The key must
// belong to an existing keyspace.
func (s *state) around(key kv.Key) (before, at *kv.Descriptor) {
	from := &kv.Descriptor{Partition: maxUint64, Span: kv.Span{Start: key}}
	s.bySpan.DescendLessOrEqual(from, func(d *kv.Descriptor) bool {
		if at == nil {
			at = d
		} else {
			before = d
		}
		return before == nil
	})
	return before, at
}

func hasLearner(d *kv.Descriptor) bool {
	return slices.ContainsFunc(d.Replicas, func(r kv.Replica) bool { return r.Role == kv.RoleLearner })
}

// prepare reserves a partition ID and one of the slots for concurrent splits, and reports whether
// the split order may be sent.
func (sp *splits) prepare(o *operator, d *kv.Descriptor) bool {
	now := sp.env.now
	switch err := sp.state.checkSplitLimit(o.partition); {
	case err != nil:
		sp.operators.end(o, err)
	case hasLearner(d): // make way for the operator that completes the replica change
		sp.operators.end(o, nil)
	case sp.state.splits.next[o.partition] == 0:
		if now >= o.split.reserveAt {
			o.split.reserveAt = now + proposalRetry
			sp.env.propose(&reserveSplit{Partition: o.partition})
		}
	case o.split.slotUntil != 0:
		return true
	case o.planned && sp.active() > sp.state.partitions.Len()/partitionsPerSplit:
		// Waiting for a slot does not count toward splitTimeout.
		o.progressAt = now
	default:
		o.split.slotUntil = now + splitSlotDuration
		return true
	}
	return false
}

// active returns the number of splits that count against the limit on concurrent splits.
func (sp *splits) active() (n int) {
	for _, o := range sp.operators.running {
		if o.split != nil && sp.env.now < o.split.slotUntil {
			n++
		}
	}
	return n
}

// applied is called after a command has written the records of both halves of a split. upperID is
// the new upper half.
func (sp *splits) applied(p, upperID kv.PartitionID) {
	now, lower, upper := sp.env.now, sp.partitions.edit(p), sp.partitions.edit(upperID)
	lower.split = splitHistory{
		lastSplitAt: max(now, 1),
		bytesBefore: lower.size.bytes,
		loadAfter:   now + splitPause,
		sampleAt:    lower.split.sampleAt,
		grewAt:      lower.split.grewAt,

		uncomparedAt: lower.split.uncomparedAt,
	}
	lower.merge = mergeHistory{busyAt: sp.env.listened}
	lower.size = size{
		keys:    lower.size.keys / 2,
		bytes:   lower.size.bytes / 2,
		garbage: lower.size.garbage / 2,
		stored:  lower.size.stored / 2,
		history: lower.size.history / 2,
	}
	upper.split = lower.split
	if _, compared := sp.state.compared.agreedAt[p]; compared || lower.split.uncomparedAt == 0 {
		upper.split.uncomparedAt = max(now, 1)
	}
	upper.merge = lower.merge
	upper.size = lower.size
	upper.pinnedUntil = lower.pinnedUntil
	// The new half has the same leader, so it inherits the placement inputs.
	upper.place = leaderPlacement{
		lastTimestampAt: lower.place.lastTimestampAt,
		timestampsSince: now,
		writers:         lower.place.writers,
		work:            lower.place.work.halve(now),
	}
	reason, requested := "the split was ordered earlier", false
	if o := lower.operator; o != nil && o.split != nil {
		reason, requested = o.reason, !o.planned
		lower.failure = failure{}
		if requested && sp.state.automatic[upperID] { // the administrator may have stopped waiting
			sp.env.propose(&keepBoundary{mergeTarget{upperID}})
		}
		sp.operators.end(o, nil)
	}
	d, _ := sp.state.partition(upperID)
	text := fmt.Sprintf("partition %d was split off partition %d at %s: %s",
		upperID, p, sp.state.quoteKey(d.Span.Start), reason)
	sp.events.addDecision(p, "split", 0, text)
	if requested { // the administrator's next step may be to stop this node
		sp.events.flushNow()
	}
	upper.reason = lower.reason
	if e, ok := sp.early[upperID]; ok {
		delete(sp.early, upperID)
		sp.reports.handleLeader(e.from, &e.report)
	}
}

// keepEarly stores a report until its partition has a record, because the next report may be
// seconds away.
func (sp *splits) keepEarly(from kv.NodeID, r LeaderReport) {
	if old := sp.early[r.Partition].report; r.Term >= old.Term {
		r.Descriptor = cmp.Or(r.Descriptor, old.Descriptor)
		sp.early[r.Partition] = earlyReport{from, r}
	}
}

// measured stores a reported size, unless the size appears to predate the last split.
//
// After a split, each half is estimated at half the old size. A report of exactly the old size, or
// of none, most likely comes from a leader that has not measured its half yet. Accepting the old
// size would split the partition again at once. After sizeSettleTime every report counts, because
// one half may really have all the bytes.
func (ps *partitionState) measured(s size, now kv.Instant) {
	h := &ps.split
	if h.bytesBefore == 0 || now >= h.lastSplitAt+sizeSettleTime || s.bytes != 0 && s.bytes != h.bytesBefore {
		if s.bytes > ps.size.bytes+ps.size.bytes/growthShare {
			h.grewAt = now
		}
		ps.size = s
		h.bytesBefore = 0
	}
}

// finish proposes replicasCreated for each new partition whose initial replicas all exist, and
// discards obsolete early reports.
func (sp *splits) finish() {
	for _, p := range sortedKeys(sp.state.splits.newborn) {
		first := func(o *order) bool { return o.replica < sp.state.splits.newborn[p] }
		if !slices.ContainsFunc(sp.partitions.peek(p).orders, first) {
			sp.env.propose(&replicasCreated{Partition: p})
		}
	}
	for _, p := range sortedKeys(sp.early) {
		if !sp.state.splits.reserved[p] { // the partition's keyspace was deleted
			delete(sp.early, p)
		}
	}
}

// sample asks a partition's leader to sample its requests for skew, such as a hot key. Unlike an
// operator, the order blocks nothing and is not repeated.
func (sp *splits) sample(p kv.PartitionID) {
	d, _ := sp.state.partition(p)
	ps := sp.partitions.edit(p)
	ps.split.sampleEnd = sp.env.now + sampleTimeout
	ps.split.sampleAt = sp.env.now + splitPause
	sp.env.sink.Order(ps.leader, Order{Split: &SplitOrder{Partition: p, Generation: d.Generation, ByLoad: true}})
}

// SplitDeclined handles a leader's notification that it has found no key at which a split would
// help.
func (m *Machine) SplitDeclined(from kv.NodeID, x SplitDeclined) {
	if m.lead != nil {
		m.lead.splits.declined(from, x)
	}
}

func (sp *splits) declined(from kv.NodeID, x SplitDeclined) {
	if from == 0 || sp.partitions.peek(x.Partition).leader != from {
		return
	}
	now, ps := sp.env.now, sp.partitions.edit(x.Partition)
	h := &ps.split
	sampled := x.Skew != kv.SkewLargeKey && now < h.sampleEnd
	h.sampleEnd = 0
	if o := ps.operator; o != nil && o.split != nil && o.planned && !sampled {
		switch {
		case o.cause == placement.ForLoad:
			h.loadAfter = now + splitPause
			h.sampleAt = now + splitPause
		case x.Skew == kv.SkewNone: // the reported size was out of date, so wait for a new one
			h.sizeAfter = now + sizeSettleTime
		default:
			h.sizeAfter = now + splitPause
		}
		sp.operators.end(o, nil)
	}
	if x.Skew != kv.SkewNone && (x.Skew != h.skew || now >= h.skewUntil) {
		sp.events.add(kv.Event{
			Kind:      eventSkew,
			Partition: x.Partition,
			Node:      from,
			Text:      fmt.Sprintf("a split would not help: %v at %s", x.Skew, sp.state.quoteKey(x.Key)),
		})
	}
	h.skew = x.Skew
	h.skewKey = slices.Clone(x.Key)
	h.skewUntil = now + skewTTL
}
