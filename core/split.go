package core

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/placement"
)

const (
	splitMax    = kv.Instant(30 * time.Second) // then a split without an answer is given up
	splitTurn   = kv.Instant(2 * time.Second)  // for so long a split keeps others waiting
	splitPause  = kv.Instant(30 * time.Second) // before a leader is asked for a key again
	sampleTakes = kv.Instant(5 * time.Second)  // at most, for a leader to sample its requests
	skewLasts   = 2 * splitPause               // unless the leader names it again
	sizeSettles = kv.Instant(10 * time.Second) // then both halves have been measured
	// partitionsPerCut is how many partitions a cluster needs for each planned split that runs beside the first one. Two splits
	// stall each other if a transaction has keys in both partitions, which is likely only where there are few.
	partitionsPerCut = 128
)

// splitting is what the leader knows of splits beyond their operators.
type splitting struct {
	requests []*waiting                     // of administrators, the oldest first
	early    map[kv.PartitionID]earlyReport // by reserved id
}

// earlyReport is from the leader of a partition that has no record yet.
type earlyReport struct {
	from   kv.NodeID
	report LeaderReport
}

// splitStep is the part of an operator that splits.
type splitStep struct {
	at        kv.Key     // empty: the leader chooses
	reserveAt kv.Instant // when the id may be proposed again
	turnUntil kv.Instant // 0 = not ordered yet
}

// splitHistory is what came of the last splits of one partition.
type splitHistory struct {
	cutAt     kv.Instant // 0 = not in this term
	whole     int64      // bytes before the cut, while the size is half of that by estimation; else 0
	sizeAfter kv.Instant // no split for its size before
	loadAfter kv.Instant // nor for its load
	sampleEnd kv.Instant // until then the answer to a sample is expected
	sampleAt  kv.Instant // no sample before
	skew      kv.Skew
	skewKey   kv.Key
	skewUntil kv.Instant
}

func (m *Machine) split(id RequestID, r *kv.Split) {
	k, ok := m.state.keyspaceNamed(r.Keyspace)
	var err *kv.Error
	switch {
	case !ok:
		err = kv.Errorf(kv.NotFound, "keyspace %q does not exist: kvcli keyspace list shows those that do", r.Keyspace)
	case k.Scheme == kv.SchemeRevisioned:
		err = kv.Errorf(kv.Invalid, "keyspace %q is of scheme revisioned, which has one partition: only those of scheme range or hash are split", k.Name)
	case k.Own():
		err = kv.Errorf(kv.Invalid, "keyspace %q is kvd's own, and keeps the partitions that it was made with", k.Name)
	case len(r.Key) == 0:
		err = kv.Errorf(kv.Invalid, "the split key is empty: name the first key of the new partition")
	default:
		err = cmp.Or(checkSplitAt([][]byte{r.Key}), m.lead.versions.require("splits", kv.VersionSplits))
	}
	if err != nil {
		m.sink.Reply(id, nil, err)
		return
	}
	at := k.FullKey(r.Key)
	w := m.await(&waiting{id: id, what: fmt.Sprintf("split keyspace %q at %s", k.Name, m.state.quoteKey(at)), splitAt: at})
	m.lead.splitting.requests = append(m.lead.splitting.requests, w)
	m.driveSplitRequest(w)
}

// quoteKey is the user's part of a key for a sentence.
func (s *state) quoteKey(key kv.Key) string {
	const bytesMax = 48
	k, _ := s.keyspace(key.Keyspace())
	user := k.UserKey(key)
	if len(user) > bytesMax {
		return fmt.Sprintf("%q...", user[:bytesMax])
	}
	return fmt.Sprintf("%q", user)
}

func (m *Machine) tickSplitRequests() {
	m.lead.splitting.requests = slices.DeleteFunc(m.lead.splitting.requests, func(w *waiting) bool { return m.lead.waiting[w.id] != w })
	for _, w := range m.lead.splitting.requests {
		m.driveSplitRequest(w)
	}
}

// driveSplitRequest looks the key up anew each time: other splits may have come first.
func (m *Machine) driveSplitRequest(w *waiting) {
	k, ok := m.state.keyspace(w.splitAt.Keyspace())
	if !ok || k.dropped() {
		m.answer(w, nil, kv.Errorf(kv.NotFound, "%s: the keyspace was dropped", w.what))
		return
	}
	before, d := m.state.around(w.splitAt)
	switch running := m.lead.partitions.peek(d.Partition).operator; {
	case w.operator != nil:
	case bytes.Equal(d.Span.Start, w.splitAt):
		w.delay = "it is split, but one of the halves has no leader yet"
		if lower, upper := m.lead.partitions.info(before), m.lead.partitions.info(d); lower.Leader != 0 && upper.Leader != 0 {
			t := &kv.Topology{ClusterID: m.state.clusterID(), Nodes: m.state.nodeList(), Keyspaces: []kv.Keyspace{k.Keyspace}, Partitions: []kv.PartitionInfo{lower, upper}}
			m.answer(w, &kv.AdminResponse{Topology: t}, nil)
		}
	case !k.established(m.state.version):
		w.delay = "nothing was done, since not all first replicas of the keyspace exist yet: try again when all its nodes are live"
	case running != nil || hasLearner(d):
		w.delay = "nothing was done, since the partition is being changed: try again when kvcli operators shows that to have ended"
	default:
		w.delay = "it was ordered: look whether it is done"
		w.operator = &operator{partition: d.Partition, split: &splitStep{at: w.splitAt}, reason: reasonAdministrator, waiter: w}
		m.lead.operators.start(w.operator)
	}
}

// around is the partition that has a key of an existing keyspace, and the one before it, if any.
func (s *state) around(key kv.Key) (before, at *kv.Descriptor) {
	s.bySpan.DescendLessOrEqual(&kv.Descriptor{Partition: maxUint64, Span: kv.Span{Start: key}}, func(d *kv.Descriptor) bool {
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

// prepareSplit does what comes before the order, and reports whether that may be sent.
func (m *Machine) prepareSplit(o *operator, d *kv.Descriptor) bool {
	now := m.lead.env.now
	switch err := m.state.roomForSplit(o.partition); {
	case err != nil:
		m.lead.operators.end(o, err)
	case hasLearner(d): // the partition is free for the operator that ends this change
		m.lead.operators.end(o, nil)
	case m.state.splits.next[o.partition] == 0:
		if now >= o.split.reserveAt {
			o.split.reserveAt = now + proposalRetry
			m.lead.env.propose(&reserveSplit{Partition: o.partition})
		}
	case o.split.turnUntil != 0:
		return true
	case o.planned && m.cutting() > m.state.partitions.Len()/partitionsPerCut:
		o.progressAt = now
	default:
		o.split.turnUntil = now + splitTurn
		return true
	}
	return false
}

// cutting counts the splits whose turn it is.
func (m *Machine) cutting() (n int) {
	for _, o := range m.lead.operators.running {
		if o.split != nil && m.lead.env.now < o.split.turnUntil {
			n++
		}
	}
	return n
}

// splitApplied follows the command that has written the records of both halves.
func (m *Machine) splitApplied(p, born kv.PartitionID) {
	now, lower, upper := m.lead.env.now, m.lead.partitions.edit(p), m.lead.partitions.edit(born)
	lower.split = splitHistory{cutAt: max(now, 1), whole: lower.size.bytes, loadAfter: now + splitPause, sampleAt: lower.split.sampleAt}
	lower.size = size{lower.size.keys / 2, lower.size.bytes / 2, lower.size.garbage / 2, lower.size.stored / 2, lower.size.history / 2, nil}
	upper.split, upper.size, upper.pinnedUntil = lower.split, lower.size, lower.pinnedUntil
	upper.place = leaderPlace{drewAt: lower.place.drewAt, drawsFrom: now, writers: lower.place.writers} // its leader is as well placed
	reason := "it was ordered earlier"
	if o := lower.operator; o != nil && o.split != nil {
		reason, lower.failure = o.reason, failure{}
		m.lead.operators.end(o, nil)
	}
	d, _ := m.state.partition(born)
	m.lead.events.addDecision(p, "split", 0, fmt.Sprintf("partition %d was split off partition %d at %s: %s", born, p, m.state.quoteKey(d.Span.Start), reason))
	upper.reason = lower.reason
	if e, ok := m.lead.splitting.early[born]; ok {
		delete(m.lead.splitting.early, born)
		m.reportLeader(e.from, &e.report)
	}
}

// keepEarly keeps a report until its partition has a record: the next one may be seconds away.
func (s *splitting) keepEarly(from kv.NodeID, r LeaderReport) {
	if old := s.early[r.Partition].report; r.Term >= old.Term {
		r.Descriptor = cmp.Or(r.Descriptor, old.Descriptor)
		s.early[r.Partition] = earlyReport{from, r}
	}
}

// measured takes a reported size, unless it looks like one from before the last split.
func (ps *partitionState) measured(s size, now kv.Instant) {
	if h := &ps.split; h.whole == 0 || now >= h.cutAt+sizeSettles || s.bytes != 0 && s.bytes != h.whole {
		ps.size, h.whole = s, 0
	}
}

// finishSplits ends the births whose replicas all exist.
func (m *Machine) finishSplits() {
	for _, p := range sortedKeys(m.state.splits.newborn) {
		first := func(o *order) bool { return o.replica < m.state.splits.newborn[p] }
		if !slices.ContainsFunc(m.lead.partitions.peek(p).orders, first) {
			m.lead.env.propose(&partitionBorn{Partition: p})
		}
	}
	for _, p := range sortedKeys(m.lead.splitting.early) {
		if !m.state.splits.reserved[p] { // its keyspace is gone
			delete(m.lead.splitting.early, p)
		}
	}
}

// sample asks a leader to look for a skew. That is no operator: nothing waits for it, and it is not repeated.
func (m *Machine) sample(p kv.PartitionID) {
	d, _ := m.state.partition(p)
	ps := m.lead.partitions.edit(p)
	ps.split.sampleEnd, ps.split.sampleAt = m.lead.env.now+sampleTakes, m.lead.env.now+splitPause
	m.sink.Order(ps.leader, Order{Split: &SplitOrder{Partition: p, Generation: d.Generation, ByLoad: true}})
}

// SplitDeclined learns that a leader has found no key at which a split would help.
func (m *Machine) SplitDeclined(from kv.NodeID, x SplitDeclined) {
	if m.lead == nil || from == 0 || m.lead.partitions.peek(x.Partition).leader != from {
		return
	}
	now, ps := m.lead.env.now, m.lead.partitions.edit(x.Partition)
	h := &ps.split
	sampled := x.Skew != kv.SkewLargeKey && now < h.sampleEnd
	h.sampleEnd = 0
	if o := ps.operator; o != nil && o.split != nil && o.planned && !sampled {
		switch {
		case o.cause == placement.ForLoad:
			h.loadAfter, h.sampleAt = now+splitPause, now+splitPause
		case x.Skew == kv.SkewNone: // the size was out of date
			h.sizeAfter = now + sizeSettles
		default:
			h.sizeAfter = now + splitPause
		}
		m.lead.operators.end(o, nil)
	}
	if x.Skew != kv.SkewNone && (x.Skew != h.skew || now >= h.skewUntil) {
		m.lead.events.add(kv.Event{Kind: eventSkew, Partition: x.Partition, Node: from, Text: fmt.Sprintf("a split would not help: %v at %s", x.Skew, m.state.quoteKey(x.Key))})
	}
	h.skew, h.skewKey, h.skewUntil = x.Skew, slices.Clone(x.Key), now+skewLasts
}
