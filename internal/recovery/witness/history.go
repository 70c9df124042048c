// Package witness detects that a node runs on an old copy of its data directory. Such a directory
// is intact, but has forgotten votes and acknowledged writes, so only other nodes can tell.
//
// Every node keeps a History, which says which of its processes wrote which records of its log. Its
// peers remember that history and how far the log has been durable. Before they accept a link, they
// verify that the node's present history contains the last record that they remember. A record's
// number and its run identify it, as an index and a term identify an entry in Raft.
//
// The package is deterministic. The host and the simulator store a State, and carry the histories.
// docs/design/identity.md states the rules.
package witness

import (
	"encoding/binary"
	"math"
	"slices"

	"github.com/kvd-db/kvd/kv"
)

// runsMax is the number of runs that a history retains. A peer that has missed more restarts than
// that can no longer verify the node.
const runsMax = 16

// Run is the period for which one process had a node's log open.
type Run struct {
	ID    uint64 // random
	First uint64 // number of the first record that the run has written or will write
	// Served is set once the run could vote in a cluster whose core was working.
	Served bool
}

// History describes the log of one data directory. Its slice is replaced, never modified in place.
// The zero value stands for a directory that has recorded no run yet.
type History struct {
	// Branch changes when the directory gives up all its replicas. It then shares none with other
	// copies of the directory, so each branch is verified on its own (rule L96).
	Branch uint64
	Runs   []Run  // oldest first; the last is the current run
	End    uint64 // all records below this number are durable
}

// Current returns the newest run, or the zero value.
func (h History) Current() Run {
	if len(h.Runs) == 0 {
		return Run{}
	}
	return h.Runs[len(h.Runs)-1]
}

func (h History) has(run uint64) bool {
	return slices.ContainsFunc(h.Runs, func(r Run) bool { return r.ID == run })
}

// writer returns the ID of the run that wrote a record, or 0 if the record precedes all runs.
func (h History) writer(record uint64) uint64 {
	for _, r := range slices.Backward(h.Runs) {
		if r.First <= record {
			return r.ID
		}
	}
	return 0
}

// lacks reports whether h is proven to lack the last record of an earlier history (rule L95).
//
// The ends alone do not tell. Suppose that a witness remembers record 99 of run A, and that a copy
// taken at record 80 starts run B and writes up to record 120. It then has a record 99, but B wrote
// it. A record that precedes all retained runs has no known writer, and proves nothing.
func (h History) lacks(earlier History) bool {
	if h.End < earlier.End {
		return true
	}
	now, then := h.writer(earlier.End-1), earlier.writer(earlier.End-1)
	return now != then && now != 0 && then != 0
}

// servedSince reports whether one of the runs that follow the common part of both histories has
// served.
func (h History) servedSince(earlier History) bool {
	for i, r := range slices.Backward(h.Runs) {
		// An earlier run that precedes everything that the witness remembers may be a common one.
		if earlier.has(r.ID) || r.First < earlier.Runs[0].First && i < len(h.Runs)-1 {
			break
		}
		if r.Served {
			return true
		}
	}
	return false
}

// servedApart reports whether a served run of h wrote a record that another run wrote in o.
//
// For each run, newest first, it compares the last of the run's records that both logs have. The
// earlier ones need no comparison, because two logs that agree on a record agree on all before it.
func (h History) servedApart(o History) bool {
	end := min(h.End, o.End)
	for _, r := range slices.Backward(h.Runs) {
		if other := o.writer(end - 1); r.Served && r.First < end && other != r.ID && other != 0 {
			return true
		}
		end = min(end, r.First)
	}
	return false
}

// diverges reports whether different runs wrote the last record that two histories of a branch share.
func (h History) diverges(o History) bool {
	last := min(h.End, o.End) - 1
	ours, theirs := h.writer(last), o.writer(last)
	return h.Branch == o.Branch && ours != theirs && ours != 0 && theirs != 0
}

// ServedBeyond reports whether a served run of h wrote a record that another copy of the directory
// lacks.
//
// The loop cuts off the later runs that have not served or have written nothing. No acknowledged
// write depends on them, so a copy gains nothing by merely having been started.
func (h History) ServedBeyond(o History) bool {
	for _, r := range slices.Backward(h.Runs) {
		if r.Served && r.First < h.End {
			return h.Branch != o.Branch || o.lacks(h)
		}
		h.End = min(h.End, r.First)
	}
	return false
}

// served returns h with its current run marked as served.
func (h History) served() History {
	h.Runs = slices.Clone(h.Runs)
	h.Runs[len(h.Runs)-1].Served = true
	return h
}

// Append appends the encoding of h to b.
func (h History) Append(b []byte) []byte {
	b = binary.AppendUvarint(binary.BigEndian.AppendUint64(b, h.Branch), h.End)
	b = binary.AppendUvarint(b, uint64(len(h.Runs)))
	for _, r := range h.Runs {
		b = appendFlag(binary.AppendUvarint(binary.BigEndian.AppendUint64(b, r.ID), r.First), r.Served)
	}
	return b
}

// DecodeHistory decodes the result of History.Append.
func DecodeHistory(d *kv.Decoder) History {
	h := History{Branch: d.Uint64(), End: d.Uvarint(math.MaxUint64)}
	for range d.Count(runsMax, 10) {
		h.Runs = append(h.Runs, Run{ID: d.Uint64(), First: d.Uvarint(math.MaxUint64), Served: d.Uvarint(1) == 1})
	}
	return h
}

func appendFlag(b []byte, set bool) []byte {
	if set {
		return append(b, 1)
	}
	return append(b, 0)
}
