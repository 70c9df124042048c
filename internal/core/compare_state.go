package core

import (
	"encoding/binary"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// Event kinds of the comparison of replicas.
const (
	eventMismatch = "replicas-differ"
	eventMatch    = "replicas-agree"
)

// comparisonRecords holds the results of the comparisons of replicas. They are part of the applied
// state, so that the schedule and the alarms outlive leaders and restarts (rules Y1 and Y4).
type comparisonRecords struct {
	agreedAt map[kv.PartitionID]kv.Timestamp // when all replicas last had the same checksum
	alarms   map[kv.PartitionID]alarm
	marker   uint64       // ID of the newest comparison of the core's own replicas
	raised   uint64       // number of alarms ever raised
	raisedAt kv.Timestamp // time of the newest one
}

// alarm records that the replicas of a partition differ.
type alarm struct {
	// copiesFrom is the lowest ID of the replicas that were created after the alarm was raised.
	// Such a replica repeats its source, so it is no evidence that the source is right (rule Y6).
	copiesFrom kv.ReplicaID
	outvoted   []kv.ReplicaID // replicas that differ from a majority of the voters
	text       string
}

func appendAlarm(b []byte, a alarm) []byte {
	b = binary.AppendUvarint(binary.AppendUvarint(b, uint64(a.copiesFrom)), uint64(len(a.outvoted)))
	for _, id := range a.outvoted {
		b = binary.AppendUvarint(b, uint64(id))
	}
	return kv.AppendString(b, a.text)
}

func decodeAlarm(d *kv.Decoder) alarm {
	a := alarm{copiesFrom: kv.ReplicaID(d.Uvarint(maxUint64))}
	for range d.Count(NodesMax, 1) {
		a.outvoted = append(a.outvoted, kv.ReplicaID(d.Uvarint(maxUint64)))
	}
	a.text = d.String(eventTextBytesMax)
	return a
}

func (s *state) putAlarm(p kv.PartitionID, a alarm) {
	s.compared.alarms[p] = a
	s.put(idKey(prefixAlarm, p), appendAlarm([]byte{valueFormat}, a))
}

// deleteComparisonResult deletes the result of a partition's last comparison.
func (s *state) deleteComparisonResult(p kv.PartitionID) {
	if _, ok := s.compared.alarms[p]; ok {
		delete(s.compared.alarms, p)
		s.del(idKey(prefixAlarm, p))
	}
	if _, ok := s.compared.agreedAt[p]; ok {
		delete(s.compared.agreedAt, p)
		s.del(idKey(prefixAgreed, p))
	}
}

// inheritAlarm extends an alarm to the upper half of a split, which may hold the difference.
func (s *state) inheritAlarm(lower, upper kv.PartitionID) {
	if a, ok := s.compared.alarms[lower]; ok {
		s.putAlarm(upper, alarm{
			copiesFrom: a.copiesFrom,
			text: fmt.Sprintf("partition %d was split from partition %d, whose replicas differed, and has not been compared yet",
				upper, lower),
		})
	}
}

// recordComparison stores the result of a comparison. An alarm without a text means that all
// replicas agree.
type recordComparison struct {
	Partition  kv.PartitionID
	Generation kv.Generation
	At         kv.Timestamp
	Alarm      alarm
}

func (*recordComparison) kind() kind { return kindRecordComparison }

func (c *recordComparison) appendBody(b []byte) []byte {
	b = binary.AppendUvarint(binary.AppendUvarint(b, uint64(c.Partition)), uint64(c.Generation))
	return appendAlarm(binary.AppendUvarint(b, uint64(c.At)), c.Alarm)
}

func (c *recordComparison) decodeBody(d *kv.Decoder) {
	c.Partition = kv.PartitionID(d.Uvarint(maxUint64))
	c.Generation = kv.Generation(d.Uvarint(maxUint64))
	c.At = kv.Timestamp(d.Uvarint(maxUint64))
	c.Alarm = decodeAlarm(d)
}

// apply ignores a result if the partition's replicas or span have changed since. It writes the
// event itself, because a queued event would be lost with the leader.
func (c *recordComparison) apply(s *state) result {
	p, records := c.Partition, &s.compared
	if d, ok := s.partition(p); !ok || d.Generation != c.Generation {
		return result{}
	}
	old, alarmed := records.alarms[p]
	event := kv.Event{At: c.At, Partition: p, Kind: eventMismatch, Text: c.Alarm.text}
	s.deleteComparisonResult(p)
	if c.Alarm.text == "" {
		records.agreedAt[p] = c.At
		s.put(idKey(prefixAgreed, p), appendNumber(nil, uint64(c.At)))
		event.Kind = eventMatch
		event.Text = fmt.Sprintf("all replicas of partition %d are identical again", p)
	} else {
		s.putAlarm(p, c.Alarm)
		if !alarmed {
			records.raised++
			records.raisedAt = c.At
			s.put(keyAlarms, binary.AppendUvarint(appendNumber(nil, records.raised), uint64(c.At)))
		}
	}
	if old.text == c.Alarm.text {
		return result{}
	}
	return (&addEvents{Events: []kv.Event{event}}).apply(s)
}

// markComparison marks the log index at which the core's own replicas compute their checksums.
type markComparison struct{ ID uint64 }

func (*markComparison) kind() kind { return kindMarkComparison }

func (c *markComparison) appendBody(b []byte) []byte { return binary.AppendUvarint(b, c.ID) }
func (c *markComparison) decodeBody(d *kv.Decoder)   { c.ID = d.Uvarint(maxUint64) }

func (c *markComparison) apply(s *state) result {
	if s.cluster != nil && IsComparison(c.ID) {
		s.compared.marker = c.ID
		s.put(keyMarker, appendNumber(nil, c.ID))
	}
	return result{}
}

// Comparison reports whether the write asks for a checksum of the system keys as of the end of its
// entry, and returns the ID of that comparison.
func (w Write) Comparison() (id uint64, ok bool) {
	if w.Key != keyMarker || len(w.Value) == 0 {
		return 0, false
	}
	id, n := binary.Uvarint(w.Value[1:])
	return id, n > 0
}

// judge returns the alarm for the checksums of d's replicas, which has no text if they are equal. A
// replica is outvoted only by a majority of all voters, whether or not they sent a checksum (rule
// Y5). The leader has no special weight.
func (cr *comparisonRecords) judge(d *kv.Descriptor, sums map[kv.ReplicaID]uint64) alarm {
	a := alarm{copiesFrom: d.NextReplica}
	if old, ok := cr.alarms[d.Partition]; ok {
		a.copiesFrom = old.copiesFrom
	}
	var distinct []uint64
	nodes, votes := map[uint64][]kv.NodeID{}, map[uint64]int{}
	for _, r := range d.Replicas {
		sum, ok := sums[r.ID]
		if !ok {
			continue
		}
		nodes[sum] = append(nodes[sum], r.Node)
		if len(nodes[sum]) == 1 {
			distinct = append(distinct, sum)
		}
		if r.Role == kv.RoleVoter && r.ID < a.copiesFrom {
			votes[sum]++
		}
	}
	if len(distinct) < 2 {
		return alarm{}
	}
	var parts []string
	if i := slices.IndexFunc(distinct, func(sum uint64) bool { return votes[sum] > voters(d)/2 }); i >= 0 {
		for _, r := range d.Replicas {
			if sum, ok := sums[r.ID]; ok && sum != distinct[i] {
				a.outvoted = append(a.outvoted, r.ID)
				parts = append(parts, fmt.Sprintf("replica %d on node %d", r.ID, r.Node))
			}
		}
		a.text = strings.Join(parts, " and ") + " diverged from the majority, and will be stopped and rebuilt"
	} else {
		for _, sum := range distinct {
			parts = append(parts, fmt.Sprint(nodes[sum]))
		}
		a.text = fmt.Sprintf("nodes %s have diverged, and no majority of the %d voters agrees, so nothing is deleted; start any node that is down, or see docs/operate/troubleshoot.md#replicas-differ",
			strings.Join(parts, " and "), voters(d))
	}
	a.text = fmt.Sprintf("checksum mismatch: the replicas of partition %d differ: %s", d.Partition, a.text)
	a.text = shorten(a.text, eventTextBytesMax)
	return a
}

// suspended returns the replicas that must not serve (rule Y9). The core is exempt, because nothing could
// end an alarm without it. An operator who turns comparisons off decides that all replicas serve.
func (s *state) suspended(o *Options) (refs []ReplicaRef) {
	if s.version < kv.VersionSafeDefaults || o.CompareEvery < 0 {
		return nil
	}
	for _, p := range sortedKeys(s.compared.alarms) {
		if p == kv.SystemPartition {
			continue
		}
		outvoted := s.compared.alarms[p].outvoted
		if len(outvoted) == 0 {
			refs = append(refs, ReplicaRef{Partition: p})
		}
		for _, id := range outvoted {
			refs = append(refs, ReplicaRef{p, id})
		}
	}
	return refs
}

// alarmStatus adds a problem for each partition whose replicas differ.
func (s *state) alarmStatus(problems *problemList) {
	for _, p := range sortedKeys(s.compared.alarms) {
		if d, ok := s.partition(p); ok && !s.dropped(d) {
			problems.add(kv.ProblemDiverged, s.compared.alarms[p].text)
		}
	}
}

// ComparisonStats summarizes the results of the comparisons of replicas.
type ComparisonStats struct {
	Alarms      int           // partitions whose replicas differ
	Mismatches  uint64        // number of alarms ever raised
	MismatchAge time.Duration // age of the newest alarm, if there was one
	// Unverified counts the partitions with several replicas that were not found identical within
	// the last two intervals.
	Unverified int
}

// ComparisonStats returns nil unless the machine is the leader.
func (m *Machine) ComparisonStats() *ComparisonStats {
	if m.lead == nil {
		return nil
	}
	cs, records := &m.lead.comparisons, &m.state.compared
	stats := &ComparisonStats{
		Alarms:      len(records.alarms),
		Mismatches:  records.raised,
		MismatchAge: cs.age(records.raisedAt),
	}
	m.state.partitions.Ascend(func(d *kv.Descriptor) bool {
		if at, ok := records.agreedAt[d.Partition]; len(d.Replicas) > 1 && (!ok || cs.age(at)/2 > m.opts.CompareEvery) {
			stats.Unverified++
		}
		return true
	})
	return stats
}
