package partition

import (
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
	"github.com/kvd-db/kvd/partition/command"
	"github.com/kvd-db/kvd/partition/machine"
	"github.com/kvd-db/kvd/partition/view"
)

// ApplyResult is the first release's name for machine.Result.
//
// Deprecated: Use machine.Result.
type ApplyResult = machine.Result

// Machine is the first release's name for machine.Machine.
//
// Deprecated: Use machine.Machine.
type Machine = machine.Machine

// NewMachine is the first release's name for machine.New.
//
// Deprecated: Use machine.New.
func NewMachine(st *mvcc.ReplicaState) *Machine { return machine.New(st) }

// Command is the first release's name for command.Command.
//
// Deprecated: Use command.Command.
type Command = command.Command

// Version is the first release's name for command.Version.
//
// Deprecated: Use command.Version.
type Version = command.Version

// RaisesGC is the first release's name for command.RaisesGC.
//
// Deprecated: Use command.RaisesGC.
func RaisesGC(data []byte) bool { return command.RaisesGC(data) }

// ReadTask is the first release's name for view.Task.
//
// Deprecated: Use view.Task.
type ReadTask = view.Task

// ReadResult is the first release's name for view.Result.
//
// Deprecated: Use view.Result.
type ReadResult = view.Result

// Candidate is the first release's name for view.Candidate.
//
// Deprecated: Use view.Candidate.
type Candidate = view.Candidate

// Evaluation is the first release's name for view.Evaluation.
//
// Deprecated: Use view.Evaluation.
type Evaluation = view.Evaluation

// FoundVersion is the first release's name for view.FoundVersion.
//
// Deprecated: Use view.FoundVersion.
type FoundVersion = view.FoundVersion

// Lookup is the first release's name for view.Lookup.
//
// Deprecated: Use view.Lookup.
type Lookup = view.Lookup

// Restore is the first release's name for view.Restore.
//
// Deprecated: Use view.Restore.
type Restore = view.Restore

// FollowerTask is the first release's name for view.FollowerTask.
//
// Deprecated: Use view.FollowerTask.
func FollowerTask(id RequestID, q *kv.Request, at, heard kv.Timestamp, replica kv.ReplicaID, applied kv.LogIndex) *ReadTask {
	return view.FollowerTask(id, q, at, heard, replica, applied)
}
