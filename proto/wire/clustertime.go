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
	for _, s := range t.Steps {
		m.Steps = append(m.Steps, &kvpb.TimeStep{Bound: uint64(s.Bound), ByNanos: int64(s.By)})
	}
	for _, r := range t.Unverified {
		m.Unverified = append(m.Unverified, &kvpb.TimeRange{From: uint64(r.From), To: uint64(r.To)})
	}
	return m
}

func clusterTimeOf(m *kvpb.ClusterTime) *kv.ClusterTime {
	if m == nil {
		return nil
	}
	t := &kv.ClusterTime{Now: kv.Timestamp(m.GetNow()), Offset: time.Duration(m.GetOffsetNanos()), Verified: m.GetVerified()}
	for _, s := range m.GetSteps() {
		t.Steps = append(t.Steps, kv.TimeStep{Bound: kv.Timestamp(s.GetBound()), By: time.Duration(s.GetByNanos())})
	}
	for _, r := range m.GetUnverified() {
		t.Unverified = append(t.Unverified, kv.TimeRange{From: kv.Timestamp(r.GetFrom()), To: kv.Timestamp(r.GetTo())})
	}
	return t
}
