package api

import (
	"context"
	"errors"
	"strings"

	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/codec/keytext"
	"github.com/kvd-db/kvd/internal/wire"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/apipb"
	"github.com/kvd-db/kvd/proto/kvpb"
)

// Failure is the error of a call, in the form that both transports send.
type Failure struct {
	Detail *kvpb.Error
	Retry  *apipb.Error // for the conflict of a commit: only kind, retry_token and claimed
}

// Error implements the error interface.
func (f *Failure) Error() string { return kv.Kind(f.Detail.Kind).String() + ": " + f.Detail.Message }

// Overloaded reports whether err is the Failure of an overload. That of a hot key advises a retry too.
func Overloaded(err error) bool {
	f, ok := err.(*Failure)
	return ok && f.Detail.RetryAfterMillis != 0 && f.Detail.What != kv.WaitersLimit
}

// appliedError is the error of a request under whose idempotency key a write has committed.
type appliedError struct {
	error
	at client.Timestamp
}

func (e appliedError) Unwrap() error { return e.error }

// statusTextMax limits the message and the key in a gRPC status. A status travels in headers, and
// many gRPC libraries reset a stream whose headers exceed 8 KiB.
const statusTextMax = 512

// GRPCStatus returns the status that gRPC sends for f.
func (f *Failure) GRPCStatus() *status.Status {
	m := proto.CloneOf(f.Detail)
	if n := len(m.Message); n > statusTextMax { // a long key is at the start, and the cause at the end
		m.Message = strings.ToValidUTF8(m.Message[:statusTextMax/2]+"..."+m.Message[n-statusTextMax/2:], "")
		m.Cause = ""
		m.Remedy = ""
	}
	if len(m.Key) > statusTextMax {
		m.Key = nil
		if m.Actual != nil {
			m.Actual.Key = nil
		}
	}
	if f.Retry != nil {
		return status.Convert(wire.MessageStatus(m, f.Retry))
	}
	return status.Convert(wire.MessageStatus(m))
}

// actualBytesMax is the longest value that an error includes. Errors are not charged to the memory
// budget.
const actualBytesMax = 1 << 10

// Fail converts an error to a *Failure. It returns nil for nil, and a gRPC status unchanged.
func Fail(err error) error {
	if _, ok := err.(*Failure); ok { // the next test would encode its status
		return err
	}
	if _, ok := status.FromError(err); ok {
		return err
	}
	var (
		fenced    *client.FencedError
		ambiguous *client.AmbiguousError
	)
	e, named, token := *kv.AsError(err), kvpb.ErrorKind(0), ""
	switch {
	case errors.As(err, &fenced):
		e, named = kv.Error{Kind: kv.Expectation, Key: fenced.Key}, kvpb.ErrorKind_ERROR_KIND_FENCED
		e = *e.WithMessage("token %d is outdated at fence %s, which has seen token %d: another owner has taken over", fenced.Token, keytext.Key(fenced.Key), fenced.Newest)
	case errors.As(err, &ambiguous):
		token = ambiguous.Token
	case errors.Is(err, client.ErrNotFound):
		e, named = *kv.Errorf(kv.NotFound, "the key does not exist"), kvpb.ErrorKind_ERROR_KIND_KEY_NOT_FOUND
	case err == context.Canceled:
		e.Kind = kv.Canceled
	case err == context.DeadlineExceeded:
		e.Kind = kv.Timeout
	}
	switch e.Kind {
	// Routing is the node's concern, and TooNew means that the cluster has not been upgraded yet.
	case kv.NotLeader, kv.WrongPartition, kv.StaleTerm, kv.Closed, kv.TooNew:
		inner := e // the new error must not quote itself
		e = *kv.Errorf(kv.Unavailable, "%s", inner.Quote())
	case kv.Conflict, kv.Expectation:
	default:
		e.Key = nil // it may be a full key
	}
	m := wire.ErrorMessage(&e)
	m.NamedKind = named
	m.CommitToken = token
	if named == 0 {
		m.NamedKind = kvpb.ErrorKind(m.Kind)
	}
	if applied, ok := errors.AsType[appliedError](err); ok {
		m.AppliedAt = uint64(applied.at)
	}
	if a := m.Actual; a != nil && len(a.Value) > actualBytesMax {
		a.Value = nil
	} else if a != nil {
		a.Value = append([]byte{}, a.Value...) // empty, unlike omitted, is not nil
	}
	lost, _ := errors.AsType[retryError](err)
	return &Failure{Detail: m, Retry: lost.retry}
}

func invalid(format string, args ...any) error { return kv.Errorf(kv.Invalid, format, args...) }
