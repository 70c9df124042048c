package wire

import (
	"math"
	"strings"
	"time"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/kvpb"
)

// DutyOf converts a number to a kv.Duty. A number that is too large becomes an unknown duty instead
// of wrapping around to a known one.
func DutyOf(n uint32) kv.Duty { return kv.Duty(min(n, math.MaxUint8)) }

// validText replaces invalid UTF-8, which protobuf strings do not allow. The text may quote a key,
// or be truncated inside a character.
func validText(s string) string { return strings.ToValidUTF8(s, "?") }

func detailMessage(d *kv.PartitionDetail) *kvpb.PartitionDetail {
	if d == nil {
		return nil
	}
	return &kvpb.PartitionDetail{
		Requests: int64(d.Requests), Written: d.Written, Skew: uint32(d.Skew), SkewKey: d.SkewKey,
		Trouble: validText(d.Trouble), Reason: validText(d.Reason),
	}
}

func detailOf(m *kvpb.PartitionDetail) *kv.PartitionDetail {
	if m == nil {
		return nil
	}
	return &kv.PartitionDetail{
		Requests: int(m.GetRequests()), Written: m.GetWritten(), Skew: kv.Skew(m.GetSkew()), SkewKey: m.GetSkewKey(),
		Trouble: m.GetTrouble(), Reason: m.GetReason(),
	}
}

// OperatorsMessage converts a kv.OperatorsAnswer to its protobuf message.
func OperatorsMessage(a *kv.OperatorsAnswer) *kvpb.OperatorsResponse {
	m := &kvpb.OperatorsResponse{}
	for _, o := range a.Operators {
		m.Operators = append(m.Operators, &kvpb.OperatorStatus{
			Partition: uint64(o.Partition), Kind: o.Kind, From: uint64(o.From), To: uint64(o.To),
			Reason: validText(o.Reason), Step: validText(o.Step), AgeNanos: int64(o.Age),
		})
	}
	return m
}

// OperatorsOf is the inverse of OperatorsMessage.
func OperatorsOf(m *kvpb.OperatorsResponse) *kv.OperatorsAnswer {
	a := &kv.OperatorsAnswer{}
	for _, o := range m.GetOperators() {
		a.Operators = append(a.Operators, kv.OperatorStatus{
			Partition: kv.PartitionID(o.GetPartition()), Kind: o.GetKind(),
			From: kv.NodeID(o.GetFrom()), To: kv.NodeID(o.GetTo()),
			Reason: o.GetReason(), Step: o.GetStep(), Age: time.Duration(o.GetAgeNanos()),
		})
	}
	return a
}

// EventsMessage converts a kv.EventsAnswer to its protobuf message.
func EventsMessage(a *kv.EventsAnswer) *kvpb.EventsResponse {
	m := &kvpb.EventsResponse{}
	for _, e := range a.Events {
		m.Events = append(m.Events, &kvpb.Event{
			Seq: e.Seq, At: uint64(e.At), Kind: e.Kind, Partition: uint64(e.Partition),
			Node: uint64(e.Node), Text: validText(e.Text),
		})
	}
	return m
}

// EventsOf is the inverse of EventsMessage.
func EventsOf(m *kvpb.EventsResponse) *kv.EventsAnswer {
	a := &kv.EventsAnswer{}
	for _, e := range m.GetEvents() {
		a.Events = append(a.Events, kv.Event{
			Seq: e.GetSeq(), At: kv.Timestamp(e.GetAt()), Kind: e.GetKind(),
			Partition: kv.PartitionID(e.GetPartition()), Node: kv.NodeID(e.GetNode()), Text: e.GetText(),
		})
	}
	return a
}
