package partition

import (
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
	"github.com/kvd-db/kvd/partition/command"
	"github.com/kvd-db/kvd/partition/machine"
	"github.com/kvd-db/kvd/partition/view"
)

// ApplyResult is the former name of machine.Result.
//
// Deprecated: Use machine.Result.
type ApplyResult = machine.Result

// Machine is the former name of machine.Machine.
//
// Deprecated: Use machine.Machine.
type Machine = machine.Machine

// NewMachine is the former name of machine.New.
//
// Deprecated: Use machine.New.
func NewMachine(st *mvcc.ReplicaState) *Machine { return machine.New(st) }

// Command is the former name of command.Command.
//
// Deprecated: Use command.Command.
type Command = command.Command

// Version is the former name of command.Version.
//
// Deprecated: Use command.Version.
type Version = command.Version

// RaisesGC is the former name of command.RaisesGC.
//
// Deprecated: Use command.RaisesGC.
func RaisesGC(data []byte) bool { return command.RaisesGC(data) }

// ReadTask is the former name of view.Task.
//
// Deprecated: Use view.Task.
type ReadTask = view.Task

// ReadResult is the former name of view.Result.
//
// Deprecated: Use view.Result.
type ReadResult = view.Result

// Candidate is the former name of view.Candidate.
//
// Deprecated: Use view.Candidate.
type Candidate = view.Candidate

// Evaluation is the former name of view.Evaluation.
//
// Deprecated: Use view.Evaluation.
type Evaluation = view.Evaluation

// FoundVersion is the former name of view.FoundVersion.
//
// Deprecated: Use view.FoundVersion.
type FoundVersion = view.FoundVersion

// Lookup is the former name of view.Lookup.
//
// Deprecated: Use view.Lookup.
type Lookup = view.Lookup

// Restore is the former name of view.Restore.
//
// Deprecated: Use view.Restore.
type Restore = view.Restore

// FollowerTask is the former name of view.FollowerTask.
//
// Deprecated: Use view.FollowerTask.
func FollowerTask(
	id RequestID, q *kv.Request, at, observed kv.Timestamp, replica kv.ReplicaID, applied kv.LogIndex,
) *ReadTask {
	return view.FollowerTask(id, q, at, observed, replica, applied)
}
