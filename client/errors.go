package client

import (
	"context"
	"fmt"

	"github.com/kvd-db/kvd/internal/codec/keytext"
	"github.com/kvd-db/kvd/internal/transport/identity"
	"github.com/kvd-db/kvd/kv"
)

type sentinel string

// Error implements the error interface.
func (e sentinel) Error() string { return string(e) }

// These sentinel errors are for use with errors.Is. The returned error usually has more detail, and
// kv.KindOf returns its kind. ErrNotFound has no kind, so kv.KindOf reports kv.Internal for it. An
// error caused by an expired deadline also matches context.DeadlineExceeded, so test for
// ErrAmbiguous first.
const (
	ErrNotFound    = sentinel("kv: key not found")
	ErrNoKeyspace  = sentinel("kv: no such keyspace")
	ErrConflict    = sentinel("kv: transaction conflict")
	ErrAmbiguous   = sentinel("kv: commit outcome unknown")
	ErrUnavailable = sentinel("kv: partition unavailable")
	ErrTooOld      = sentinel("kv: timestamp older than retention")
	ErrReadOnly    = sentinel("kv: write in read-only transaction") // for wrappers; this package never returns it
	ErrTxDone      = sentinel("kv: transaction already finished")
	ErrLimit       = sentinel("kv: limit exceeded")
	ErrClosed      = sentinel("kv: client closed")
	ErrCAS         = sentinel("kv: expectation failed")
	ErrNotSent     = sentinel("kv: batch not sent")
	ErrLeaseLost   = sentinel("kv: lease lost")
	ErrFenced      = sentinel("kv: a newer token was seen")
	ErrLocked      = sentinel("kv: the lock is held by another process")

	ErrKeyspaceExists = sentinel("kv: keyspace exists")
	ErrInvalid        = sentinel("kv: invalid request")
	ErrFuture         = sentinel("kv: timestamp in the future")
	ErrDiskFull       = sentinel("kv: disk full")
	ErrDenied         = sentinel("kv: not allowed")
	ErrCorruption     = sentinel("kv: damaged data")

	// ErrClusterChanged marks a call that gave up, and had found another cluster at an address of its own
	// (see Open). The error also matches ErrUnavailable, because the client's cluster may return.
	ErrClusterChanged = sentinel("kv: cluster changed")
)

// Error is the type of all cluster errors that have no more specific type.
type Error struct{ cause *kv.Error }

// Error implements the error interface.
func (e *Error) Error() string { return "kv: " + e.cause.Error() }

// Unwrap returns the underlying *kv.Error.
func (e *Error) Unwrap() error { return e.cause }

var sentinels = map[kv.Kind]error{
	kv.NotFound:    ErrNoKeyspace,
	kv.Exists:      ErrKeyspaceExists,
	kv.Invalid:     ErrInvalid,
	kv.Unavailable: ErrUnavailable,
	kv.NotLeader:   ErrUnavailable,
	kv.Closed:      ErrClosed,
	kv.Timeout:     context.DeadlineExceeded,
	kv.Canceled:    context.Canceled,
	kv.Ambiguous:   ErrAmbiguous,
	kv.NoLease:     ErrLeaseLost,
	kv.Future:      ErrFuture,
	kv.DiskFull:    ErrDiskFull,
	kv.Denied:      ErrDenied,
	kv.Corruption:  ErrCorruption,
}

// Is reports whether target is the sentinel for the error's kind, or the context error that caused
// it.
func (e *Error) Is(target error) bool {
	if (target == ErrClusterChanged || target == ErrUnavailable) && identity.Mismatched(e.cause) {
		return true
	}
	return target == sentinels[e.cause.Kind] || isLate(e.cause, target)
}

func isLate(cause *kv.Error, target error) bool {
	return target == context.DeadlineExceeded && cause != nil && cause.Late
}

// ConflictError reports that a transaction conflicted with another transaction and was not
// committed.
type ConflictError struct {
	Key      []byte // the conflicting key; empty if unknown
	Reason   string // description of the conflict, and the remedy
	Holder   TxID   // the other transaction; zero if unknown
	Attempts int
	cause    *kv.Error
}

// Error implements the error interface.
func (e *ConflictError) Error() string {
	at := ""
	if len(e.Key) > 0 {
		at = " on key " + keytext.Key(e.Key)
	}
	return fmt.Sprintf("%s%s: %s", ErrConflict, at, e.Reason)
}

// Is reports whether target is ErrConflict.
func (e *ConflictError) Is(target error) bool { return target == ErrConflict }

// Unwrap returns the underlying *kv.Error.
func (e *ConflictError) Unwrap() error { return e.cause }

// AmbiguousError reports a commit whose outcome is unknown: it may or may not have been applied.
type AmbiguousError struct {
	ID TxID // for Client.Outcome on the same Client
	// Token identifies the commit for Client.OutcomeOf, which works on any client.
	Token string
	Cause error
}

// Error implements the error interface.
func (e *AmbiguousError) Error() string {
	return fmt.Sprintf("kv: commit %s may or may not have happened; query its outcome: %v", e.ID, e.Cause)
}

// Is reports whether target is ErrAmbiguous, or context.DeadlineExceeded if the deadline ended the
// wait.
func (e *AmbiguousError) Is(target error) bool {
	return target == ErrAmbiguous || isLate(kv.AsError(e.Cause), target)
}

// Unwrap returns the underlying *kv.Error.
func (e *AmbiguousError) Unwrap() error { return e.Cause }

// LimitError reports that a request exceeded a limit and had no effect.
type LimitError struct {
	What       string
	Limit, Got int64
	cause      *kv.Error
}

// Error implements the error interface.
func (e *LimitError) Error() string { return "kv: " + e.cause.Message }

// Is reports whether target is ErrLimit.
func (e *LimitError) Is(target error) bool { return target == ErrLimit }

// Unwrap returns the underlying *kv.Error.
func (e *LimitError) Unwrap() error { return e.cause }

// TooOldError reports a read, or the commit of a transaction that read, at a timestamp whose
// versions are no longer retained.
type TooOldError struct {
	Oldest Timestamp // oldest timestamp that is still readable; 0 if unknown
	cause  *kv.Error
}

// Error implements the error interface.
func (e *TooOldError) Error() string { return "kv: " + e.cause.Error() }

// Is reports whether target is ErrTooOld.
func (e *TooOldError) Is(target error) bool { return target == ErrTooOld }

// Unwrap returns the underlying *kv.Error.
func (e *TooOldError) Unwrap() error { return e.cause }

// ExpectationError reports that the condition of a conditional write did not hold. Nothing was
// written.
type ExpectationError struct {
	Key    []byte
	Found  bool
	Actual Pair // the current value, if Found
	cause  *kv.Error
}

// Error implements the error interface.
func (e *ExpectationError) Error() string {
	if !e.Found {
		return fmt.Sprintf("kv: expectation failed: key %s is absent", keytext.Key(e.Key))
	}
	return fmt.Sprintf("kv: expectation failed: key %s has version %s", keytext.Key(e.Key), e.Actual.Version)
}

// Is reports whether target is ErrCAS.
func (e *ExpectationError) Is(target error) bool { return target == ErrCAS }

// Unwrap returns the underlying *kv.Error.
func (e *ExpectationError) Unwrap() error { return e.cause }

// typed converts a *kv.Error to this package's error types. It returns nil for nil.
func typed(e *kv.Error) error {
	if e == nil {
		return nil
	}
	switch e.Kind {
	case kv.Limit:
		return &LimitError{What: e.What, Limit: e.LimitValue, Got: e.Got, cause: e}
	case kv.TooOld:
		return &TooOldError{Oldest: e.Oldest, cause: e}
	case kv.Conflict:
		return &ConflictError{Key: e.Key, Reason: e.Message, cause: e}
	}
	return &Error{cause: e}
}
