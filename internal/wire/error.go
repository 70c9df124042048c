package wire

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/protoadapt"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/kvpb"
)

// Limits on the details of a gRPC status. The details travel in a header, which many gRPC libraries
// limit to 8 KiB.
const (
	detailValueBytesMax  = 1 << 10 // a longer value in Error.Actual is omitted
	detailDescriptorsMax = 4
	detailPartsBytesMax  = 1 << 10 // the cause and the remedy of a longer message are omitted
)

var codeOf = [kv.KindMax + 1]codes.Code{
	kv.Internal:       codes.Internal,
	kv.Invalid:        codes.InvalidArgument,
	kv.NotFound:       codes.NotFound,
	kv.Exists:         codes.AlreadyExists,
	kv.Limit:          codes.InvalidArgument,
	kv.NotLeader:      codes.Unavailable,
	kv.WrongPartition: codes.FailedPrecondition,
	kv.StaleTerm:      codes.Aborted,
	kv.Conflict:       codes.Aborted,
	kv.Expectation:    codes.FailedPrecondition,
	kv.Expired:        codes.OutOfRange,
	kv.Aborted:        codes.Aborted,
	kv.Unavailable:    codes.Unavailable,
	kv.Ambiguous:      codes.Unknown,
	kv.TooOld:         codes.OutOfRange,
	kv.Future:         codes.OutOfRange,
	kv.Corruption:     codes.DataLoss,
	kv.Timeout:        codes.DeadlineExceeded,
	kv.Canceled:       codes.Canceled,
	kv.Denied:         codes.PermissionDenied,
	kv.DiskFull:       codes.ResourceExhausted,
	kv.Closed:         codes.Unavailable,
	kv.TooNew:         codes.FailedPrecondition,
	kv.NoLease:        codes.NotFound,
}

// Code returns the gRPC status code for an error kind.
func Code(k kv.Kind) codes.Code {
	if int(k) < len(codeOf) && codeOf[k] != codes.OK {
		return codeOf[k]
	}
	return codes.Internal
}

// Status converts e to the error of a gRPC call: a status whose only detail is a kvpb.Error.
func Status(e *kv.Error) error { return MessageStatus(ErrorMessage(e)) }

// MessageStatus is like Status, for an error that is already a message. It modifies m, and adds the
// messages in more as further details.
func MessageStatus(m *kvpb.Error, more ...protoadapt.MessageV1) error {
	e := &kv.Error{Kind: kv.Kind(m.Kind), Message: m.Message}
	m.NamedKind = cmp.Or(m.NamedKind, kvpb.ErrorKind(m.Kind))
	if m.GetActual() != nil && len(m.Actual.Value) > detailValueBytesMax {
		m.Actual.Value = nil
	}
	if len(m.Message) > detailPartsBytesMax {
		m.Cause = ""
		m.Remedy = ""
	}
	if len(m.Descriptors) > detailDescriptorsMax {
		m.Descriptors = m.Descriptors[:detailDescriptorsMax]
	}
	s := status.New(Code(e.Kind), e.Error())
	// WithDetails cannot fail: the code is not OK, and the messages have known types.
	if with, err := s.WithDetails(append([]protoadapt.MessageV1{protoadapt.MessageV1Of(m)}, more...)...); err == nil {
		s = with
	}
	return s.Err()
}

// FromStatus converts the error of a gRPC call to a kv.Error. A status without details, which gRPC
// itself produced, gets the kind that matches its code.
func FromStatus(err error) *kv.Error {
	if err == nil {
		return nil
	}
	var own *kv.Error
	if errors.As(err, &own) {
		return own
	}
	s, ok := status.FromError(err)
	if !ok {
		s = status.FromContextError(contextCause(err))
	}
	for _, d := range s.Details() {
		if m, ok := d.(*kvpb.Error); ok {
			return ErrorOf(m)
		}
	}
	return kv.Errorf(kindOf(s.Code()), "%s", s.Message())
}

// Answered reports whether the error of a gRPC call was returned by a node, rather than produced by
// gRPC itself.
func Answered(err error) bool {
	s, ok := status.FromError(err)
	return ok && slices.ContainsFunc(s.Details(), func(d any) bool { _, ok := d.(*kvpb.Error); return ok })
}

// contextCause returns the context error that err wraps, or err itself if there is none.
func contextCause(err error) error {
	for _, c := range []error{context.Canceled, context.DeadlineExceeded} {
		if errors.Is(err, c) {
			return c
		}
	}
	return err
}

func kindOf(c codes.Code) kv.Kind {
	switch c {
	case codes.Canceled:
		return kv.Canceled
	case codes.InvalidArgument, codes.Unimplemented, codes.OutOfRange:
		return kv.Invalid
	case codes.DeadlineExceeded:
		return kv.Timeout
	case codes.NotFound:
		return kv.NotFound
	case codes.AlreadyExists:
		return kv.Exists
	case codes.PermissionDenied, codes.Unauthenticated:
		return kv.Denied
	case codes.ResourceExhausted: // gRPC's error for a message that is too large
		return kv.Limit
	case codes.Unavailable:
		return kv.Unavailable
	case codes.DataLoss:
		return kv.Corruption
	}
	return kv.Internal
}

// ErrorMessage converts a kv.Error to its protobuf message.
func ErrorMessage(e *kv.Error) *kvpb.Error {
	m := &kvpb.Error{
		Kind: uint32(e.Kind), Message: strings.ToValidUTF8(e.Message, "?"), Key: e.Key, Leader: uint64(e.Leader),
		Partition: uint64(e.Partition), Term: uint64(e.Term), What: strings.ToValidUTF8(e.What, "?"),
		LimitValue: e.LimitValue, Got: e.Got, Oldest: uint64(e.Oldest), Closed: uint64(e.Closed),
		Cause: strings.ToValidUTF8(e.Cause, "?"), Remedy: strings.ToValidUTF8(e.Remedy, "?"),
		RetryAfterMillis: uint32(e.RetryAfter.Milliseconds()),
	}
	for _, d := range e.Descriptors {
		m.Descriptors = append(m.Descriptors, descriptorMessage(d))
	}
	if e.Actual != nil {
		m.Actual = &kvpb.Pair{Key: e.Actual.Key, Value: e.Actual.Value, Version: uint64(e.Actual.Version)}
	}
	if !e.ID.IsZero() {
		m.Id = e.ID[:]
	}
	if e.Timing != nil {
		m.Timing = appendTiming(nil, e.Timing)
	}
	return m
}

// ErrorOf is the inverse of ErrorMessage. An unknown kind becomes Internal.
func ErrorOf(m *kvpb.Error) *kv.Error {
	e := &kv.Error{
		Kind: kv.Kind(m.GetKind()), Message: m.GetMessage(), Key: m.GetKey(), Leader: kv.NodeID(m.GetLeader()),
		Partition: kv.PartitionID(m.GetPartition()), Term: kv.Term(m.GetTerm()), What: m.GetWhat(),
		LimitValue: m.GetLimitValue(), Got: m.GetGot(), Oldest: kv.Timestamp(m.GetOldest()),
		Closed: kv.Timestamp(m.GetClosed()), Cause: m.GetCause(), Remedy: m.GetRemedy(),
		RetryAfter: time.Duration(m.GetRetryAfterMillis()) * time.Millisecond,
	}
	if k := m.GetKind(); k == 0 || k > uint32(kv.KindMax) {
		e.Kind = kv.Internal
	}
	for _, d := range m.GetDescriptors() {
		e.Descriptors = append(e.Descriptors, descriptorOf(d))
	}
	if a := m.GetActual(); a != nil {
		e.Actual = &kv.Row{Key: a.GetKey(), Value: a.GetValue(), Version: kv.Timestamp(a.GetVersion())}
	}
	if len(m.GetId()) == len(e.ID) {
		copy(e.ID[:], m.GetId())
	}
	if len(m.GetTiming()) > 0 {
		r := newReader(m.GetTiming())
		if t := decodeTiming(&r); r.Done() {
			e.Timing = t // malformed timing is dropped, because the error matters more
		}
	}
	return e
}

func descriptorMessage(d *kv.Descriptor) *kvpb.Descriptor {
	if d == nil {
		return nil
	}
	m := &kvpb.Descriptor{
		Partition: uint64(d.Partition), Keyspace: uint32(d.Keyspace), Start: d.Span.Start, End: d.Span.End,
		Generation: uint64(d.Generation), NextReplica: uint64(d.NextReplica),
	}
	for _, r := range d.Replicas {
		m.Replicas = append(m.Replicas, &kvpb.Replica{Id: uint64(r.ID), Node: uint64(r.Node), Role: uint32(r.Role)})
	}
	return m
}

func descriptorOf(m *kvpb.Descriptor) *kv.Descriptor {
	if m == nil {
		return nil
	}
	d := &kv.Descriptor{
		Partition: kv.PartitionID(m.GetPartition()), Keyspace: kv.KeyspaceID(m.GetKeyspace()),
		Span:       kv.Span{Start: slices.Clone(m.GetStart()), End: slices.Clone(m.GetEnd())},
		Generation: kv.Generation(m.GetGeneration()), NextReplica: kv.ReplicaID(m.GetNextReplica()),
	}
	for _, r := range m.GetReplicas() {
		d.Replicas = append(d.Replicas, kv.Replica{
			ID: kv.ReplicaID(r.GetId()), Node: kv.NodeID(r.GetNode()), Role: kv.Role(r.GetRole()),
		})
	}
	return d
}
