package opentx

import (
	"context"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/cli/query"
	"github.com/kvd-db/kvd/kv"
)

// StepsMax is the maximum number of commands in one transaction.
const StepsMax = kv.CommitKeysMax

// Session is an open read-write transaction or read-only snapshot.
type Session struct {
	tx       *client.Tx       // nil if read-only
	snapshot *client.Snapshot // nil if read-write
	steps    []step
	written  bool // there are writes to commit
	failed   bool
	ended    bool
}

// Begin opens a read-write transaction.
func Begin(ctx context.Context, db *client.Client, p client.Priority) (*Session, error) {
	tx, err := db.Begin(ctx, client.WithPriority(p))
	if err != nil {
		return nil, err
	}
	return &Session{tx: tx}, nil
}

// BeginReadOnly opens a read-only transaction on the snapshot that b selects.
func BeginReadOnly(ctx context.Context, db *client.Client, b query.Bound) (*Session, error) {
	snapshot, err := db.Snapshot(ctx, b.SnapshotOption())
	if err != nil {
		return nil, err
	}
	return &Session{snapshot: snapshot}, nil
}

// ID returns the ID of the current attempt, or zero for a read-only transaction.
func (s *Session) ID() kv.TxID {
	if s.tx == nil {
		return kv.TxID{}
	}
	return s.tx.ID()
}

// Timestamp returns the snapshot timestamp of a read-only transaction, or 0 for a read-write
// transaction.
func (s *Session) Timestamp() kv.Timestamp {
	if s.snapshot == nil {
		return 0
	}
	return s.snapshot.Timestamp()
}

// ReadOnly reports whether the transaction rejects writes.
func (s *Session) ReadOnly() bool { return s.tx == nil }

// Ended reports whether there is nothing left to commit or to roll back.
func (s *Session) Ended() bool { return s.ended }

// Failed reports whether the last commit or retry was rejected.
func (s *Session) Failed() bool { return s.failed }

// idDigitsShown is enough digits of an ID to distinguish one user's transactions.
const idDigitsShown = 4

// Name returns a short label for the transaction, for prompts and messages.
func (s *Session) Name() string {
	if s.tx == nil {
		return "ro " + time.UnixMilli(s.Timestamp().UnixMillis()).UTC().Format("15:04:05.000")
	}
	return "tx " + s.ID().String()[:idDigitsShown] + "…"
}

// Mark returns the transaction's part of the prompt. It ends with * if there are writes to commit,
// or with ! if the transaction failed.
func (s *Session) Mark() string {
	mark := "(" + s.Name() + ")"
	switch {
	case s.failed:
		return mark + "!"
	case s.written:
		return mark + "*"
	}
	return mark
}

// usable returns an error if the transaction has ended or failed.
func (s *Session) usable() error {
	switch {
	case s.ended:
		return kv.Errorf(kv.Invalid, "the transaction has ended")
	case s.failed:
		return kv.Errorf(kv.Aborted, "the transaction (%s) has failed: use retry to run its commands again, or rollback to abandon it", s.Name())
	}
	return nil
}

// Commit commits the transaction. If the commit is rejected, nothing was written, and the
// transaction is marked as failed and can be retried. If the outcome is unknown, the transaction
// ends, because another attempt could apply it twice.
func (s *Session) Commit(ctx context.Context) (client.Commit, error) {
	if err := s.usable(); err != nil {
		return client.Commit{}, err
	}
	if s.tx == nil {
		s.ended = true
		return client.Commit{Timestamp: s.Timestamp()}, s.snapshot.Close()
	}
	done, err := s.tx.Commit(ctx)
	s.settle(err)
	return done, err
}

// settle records the result of a commit.
func (s *Session) settle(err error) {
	switch kv.KindOf(err) {
	case 0, kv.Ambiguous, kv.Expired, kv.Internal, kv.Corruption: // committed, or the outcome is unknown
		s.ended = true
	default:
		s.failed = true
	}
}

// Rollback ends the transaction and discards its writes.
func (s *Session) Rollback(ctx context.Context) error {
	if s.ended {
		return s.usable()
	}
	s.ended = true
	switch {
	case s.tx == nil:
		return s.snapshot.Close()
	case s.failed:
		return nil // the attempt has already ended
	}
	return s.tx.Rollback(ctx)
}

// Retry runs all commands again in a new attempt, calling touch after each one. If a command's
// result differs from its first result, Retry rolls the attempt back and returns an error, because
// later commands may depend on the earlier result.
func (s *Session) Retry(ctx context.Context, touch func()) (steps int, err error) {
	switch {
	case s.ended:
		return 0, s.usable()
	case s.tx == nil:
		return 0, kv.Errorf(kv.Invalid, "a read-only transaction has no conflicts: there is nothing to retry")
	}
	next, err := s.tx.Again(ctx)
	if err != nil {
		return 0, err
	}
	// The session counts as failed until every step has been replayed, so that a partial replay
	// cannot be committed.
	s.tx = next
	s.failed = true
	for i := range s.steps {
		if err = s.steps[i].again(ctx, next); err != nil {
			_ = next.Rollback(ctx) // no writes were sent, so a failure is harmless
			return i, err
		}
		touch()
	}
	s.failed = false
	return len(s.steps), nil
}
