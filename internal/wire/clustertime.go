package wire

import (
	"time"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/kvpb"
)

func clusterTimeMessage(t *kv.ClusterTime) *kvpb.ClusterTime {
	if t == nil {
		return nil
	}
	m := &kvpb.ClusterTime{Now: uint64(t.Now), OffsetNanos: int64(t.Offset), Verified: t.Verified}
	m.Steps = timeStepMessages(t.Steps)
	m.Doubts = timeStepMessages(t.Doubts)
	for _, r := range t.Unverified {
		m.Unverified = append(m.Unverified, &kvpb.TimeRange{From: uint64(r.From), To: uint64(r.To)})
	}
	return m
}

func clusterTimeOf(m *kvpb.ClusterTime) *kv.ClusterTime {
	if m == nil {
		return nil
	}
	t := &kv.ClusterTime{
		Now: kv.Timestamp(m.GetNow()), Offset: time.Duration(m.GetOffsetNanos()), Verified: m.GetVerified(),
	}
	t.Steps = timeStepsOf(m.GetSteps())
	t.Doubts = timeStepsOf(m.GetDoubts())
	for _, r := range m.GetUnverified() {
		t.Unverified = append(t.Unverified, kv.TimeRange{From: kv.Timestamp(r.GetFrom()), To: kv.Timestamp(r.GetTo())})
	}
	return t
}

func timeStepMessages(steps []kv.TimeStep) (all []*kvpb.TimeStep) {
	for _, s := range steps {
		all = append(all, &kvpb.TimeStep{Bound: uint64(s.Bound), ByNanos: int64(s.By)})
	}
	return all
}

func timeStepsOf(all []*kvpb.TimeStep) (steps []kv.TimeStep) {
	for _, s := range all {
		steps = append(steps, kv.TimeStep{Bound: kv.Timestamp(s.GetBound()), By: time.Duration(s.GetByNanos())})
	}
	return steps
}
