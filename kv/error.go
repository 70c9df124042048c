package kv

import (
	"errors"
	"fmt"
	"time"

	"github.com/kvd-db/kvd/internal/codec/keytext"
)

// Kind classifies an Error. The numbers are sent over the network and must not change.
type Kind uint8

// The error kinds.
const (
	// Internal indicates a bug or a violated invariant. Please report it.
	Internal Kind = 1
	// Invalid means that the request is malformed. Do not retry it.
	Invalid Kind = 2
	// NotFound means that a keyspace, node or partition does not exist. Below package client, a
	// missing key is not an error.
	NotFound Kind = 3
	// Exists means that the keyspace or other object to be created already exists.
	Exists Kind = 4
	// Limit means that the request exceeds a limit. Error.What, Error.LimitValue and Error.Got are
	// set.
	Limit Kind = 5
	// NotLeader means that the node does not lead the partition. The request had no effect; retry
	// it at Error.Leader, if that is set.
	NotLeader Kind = 6
	// WrongPartition means that the key belongs to another partition. The request had no effect;
	// Error.Descriptors has newer routing information.
	WrongPartition Kind = 7
	// StaleTerm means that the commit names a term other than the leader's, which is in Error.Term.
	// The attempt is definitely aborted (rule C1: how a leader handles an arriving commit).
	StaleTerm Kind = 8
	// Conflict means that data that the transaction read has changed since. The attempt is
	// definitely aborted; read again and retry with a new transaction ID.
	Conflict Kind = 9
	// Expectation means that the condition of a compare-and-set did not hold. The request had no
	// effect.
	Expectation Kind = 10
	// Expired means that the commit is older than OutcomeHorizon. This request was not executed,
	// and the outcome of earlier attempts is no longer known.
	Expired Kind = 11
	// Aborted means that the commit was not executed, and never will be with this transaction ID.
	Aborted Kind = 12
	// Unavailable means that there is no quorum or no leader yet, or that the node is draining or
	// overloaded. The request had no effect and can be retried.
	Unavailable Kind = 13
	// Ambiguous means that the write may or may not have been executed. Query its outcome before
	// repeating it.
	Ambiguous Kind = 14
	// TooOld means that the timestamp is older than the retained history.
	TooOld Kind = 15
	// Future means that the timestamp is beyond the oracle's upper bound.
	Future Kind = 16
	// Corruption means that stored data failed a checksum. The request is never retried, and the
	// data is never served.
	Corruption Kind = 17
	// Timeout means that the deadline passed.
	Timeout Kind = 18
	// Canceled means that the caller canceled the request.
	Canceled Kind = 19
	// Denied means that the caller is not authenticated or lacks a required grant.
	Denied Kind = 20
	// DiskFull means that a disk is full or a keyspace has reached its quota.
	DiskFull Kind = 21
	// Closed means that the client, the connection or the node was closed.
	Closed Kind = 22
	// TooNew means that a newer release wrote the data. Nothing is damaged; start the newer binary.
	TooNew Kind = 23
	// NoLease means that the lease has ended or never existed. The request had no effect.
	NoLease Kind = 24
)

var kindNames = [...]string{
	Internal: "internal", Invalid: "invalid", NotFound: "not found", Exists: "exists",
	Limit: "limit", NotLeader: "not leader",
	WrongPartition: "wrong partition", StaleTerm: "stale term", Conflict: "conflict", Expectation: "expectation failed",
	Expired: "expired", Aborted: "aborted", Unavailable: "unavailable",
	Ambiguous: "ambiguous", TooOld: "too old", Future: "future",
	Corruption: "corruption", Timeout: "timeout", Canceled: "canceled", Denied: "denied",
	DiskFull: "disk full", Closed: "closed", TooNew: "too new",
	NoLease: "no lease",
}

// KindMax is the largest Kind, for iterating over all kinds.
const KindMax = NoLease

func (k Kind) String() string {
	if int(k) < len(kindNames) && kindNames[k] != "" {
		return kindNames[k]
	}
	return fmt.Sprintf("kind %d", uint8(k))
}

// Error is kvd's only error type. The comment of each field names the kinds for which it is set.
type Error struct {
	Kind    Kind
	Message string // the cause, any limit involved, and the remedy

	// Cause and Remedy are the parts of Message, so that no code has to parse it. Cause says what
	// went wrong, and stays true if the request is repeated. Remedy says what became of this attempt
	// and what to do next; advice that holds whatever the outcome may be part of Cause instead.
	// Both are empty if the parts are unknown, as in an error from a node of release 0.6.0.
	Cause, Remedy string
	// Quoted lists the errors that Message quotes. It is not sent over the network.
	Quoted []*Error

	Key         Key           // Conflict, Expectation, WrongPartition: the affected key
	Leader      NodeID        // NotLeader: the node to retry at; 0 if unknown
	Partition   PartitionID   // the partition that returned the error; 0 if none
	Term        Term          // StaleTerm, NotLeader: the newest known term
	Descriptors []*Descriptor // WrongPartition: the descriptors known to the responding node
	What        string        // Limit: the name of the limit
	LimitValue  int64         // Limit: the maximum allowed
	Got         int64         // Limit: the request's actual size or count
	Actual      *Row          // Expectation: the key's current row; nil if it is absent
	Timing      *Timing       // partial timing of the failed request; nil unless Request.Trace
	ID          TxID          // Ambiguous: the commit to query; Conflict: the conflicting commit, if known
	Oldest      Timestamp     // TooOld: the oldest readable timestamp
	Closed      Timestamp     // NotLeader for a follower read: the replica's closed timestamp, or 0

	// RetryAfter is set if an Unavailable error is due to overload or a hot key. The caller should
	// wait at least that long before it sends the request again.
	RetryAfter time.Duration

	// Late reports that the call ended because its deadline passed. It can accompany any Kind. It
	// is set on the caller's side and is not sent over the network.
	Late bool
}

func (e *Error) Error() string {
	if e.Message == "" {
		return e.Kind.String()
	}
	return e.Kind.String() + ": " + e.Message
}

// LimitError returns an Error of kind Limit. Its message names the limit (what), the actual value,
// the maximum and the remedy.
func LimitError(what string, limit, got int64, remedy string) *Error {
	e := Errorf(Limit, "%s is %d, the limit is %d", what, got, limit).WithRemedy(": %s", remedy)
	e.What = what
	e.LimitValue = limit
	e.Got = got
	return e
}

// UserError converts an error about a full key of the keyspace for display to users: it replaces
// full keys with user keys, and adds the key to the message. It returns other errors unchanged.
func (k Keyspace) UserError(e *Error) *Error {
	if e == nil || e.Key.Keyspace() != k.ID || k.UserKey(e.Key) == nil {
		return e
	}
	key := k.UserKey(e.Key.Named())
	u := e.WithMessage("key %s: %s", keytext.Key(key), e.Quote())
	u.Key = key
	if a := e.Actual; a != nil {
		row := *a
		row.Key = k.UserKey(a.Key)
		u.Actual = &row
	}
	return u
}

// KindOf returns the Kind of err. It returns Internal if err does not wrap an *Error, and 0 if err
// is nil.
func KindOf(err error) Kind {
	if err == nil {
		return 0
	}
	var e *Error
	if errors.As(err, &e) {
		return e.Kind
	}
	return Internal
}

// AsError returns the *Error that err wraps, or converts err to one of kind Internal. It returns
// nil if err is nil.
func AsError(err error) *Error {
	if err == nil {
		return nil
	}
	var e *Error
	if errors.As(err, &e) {
		return e
	}
	return Errorf(Internal, "%s", err.Error())
}
