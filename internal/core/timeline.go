package core

import (
	"encoding/binary"
	"slices"

	"github.com/kvd-db/kvd/kv"
)

// Each leader begins a timeline before it grants a timestamp. A cluster that starts from older
// disks therefore assigns the timestamps that it has lost to a new timeline, which backups detect
// (rule N10).

const keyTimelines = "oracle/timelines"

// beginTimeline assigns the timestamps from the current bound on to a new timeline.
type beginTimeline struct{ ID uint64 }

func (*beginTimeline) kind() kind { return kindBeginTimeline }

func (c *beginTimeline) appendBody(b []byte) []byte { return binary.AppendUvarint(b, c.ID) }
func (c *beginTimeline) decodeBody(d *kv.Decoder)   { c.ID = d.Uvarint(maxUint64) }

func (c *beginTimeline) apply(s *state) result {
	if n := len(s.timelines); s.cluster != nil && (n == 0 || s.timelines[n-1].ID != c.ID) {
		s.timelines = append(s.timelines[max(n+1-kv.TimelinesMax, 0):], kv.Timeline{ID: c.ID, From: s.bound})
		s.put(keyTimelines, encodeTimelines(s.timelines))
	}
	return result{}
}

func encodeTimelines(all []kv.Timeline) []byte {
	b := appendNumber(nil, uint64(len(all)))
	for _, t := range all {
		b = binary.AppendUvarint(binary.AppendUvarint(b, t.ID), uint64(t.From))
	}
	return b
}

func decodeTimelines(d *kv.Decoder) (all []kv.Timeline) {
	d.Format(valueFormat)
	for range d.Uvarint(kv.TimelinesMax) {
		all = append(all, kv.Timeline{ID: d.Uvarint(maxUint64), From: kv.Timestamp(d.Uvarint(maxUint64))})
	}
	return all
}

// proposeBound proposes a higher bound, preceded by this leader's timeline if it has none yet. The
// core has no randomness, so the ID combines cluster time with the nanoseconds of the monotonic
// clock.
func (m *Machine) proposeBound(bound kv.Timestamp) {
	if o := m.lead.oracle; !o.hasTimeline {
		o.hasTimeline = true
		m.lead.env.propose(&beginTimeline{ID: uint64(bound) + uint64(o.clockAt)})
	}
	m.lead.env.propose(&extendBound{Bound: bound})
}

// timelineList returns the timelines with their ends.
func (s *state) timelineList() []kv.Timeline {
	all, end := slices.Clone(s.timelines), s.bound
	for i := range slices.Backward(all) {
		all[i].To = end
		end = all[i].From
	}
	return all
}
