package revisioned

import (
	"fmt"
	"strings"

	"github.com/kvd-db/kvd/internal/sim/check"
	"github.com/kvd-db/kvd/kv"
)

// Op is a client's request and its result.
type Op struct {
	Client       int
	Call, Return check.Time // Return is check.Never if no response arrived
	Asked        *kv.RevisionedRequest
	Answer       *kv.RevisedAnswer // nil if the request was rejected or its outcome is unknown
	Refused      kv.Kind           // the reason for a rejection; 0 without an Answer means unknown
}

// History records the operations on one keyspace.
type History struct {
	Ops []*Op
	// Log holds all changes in order, as received by a watcher of all keys from the first revision
	// to End.
	Log []kv.Change
	End kv.Revision
	// Imported is the last revision that came from an import rather than from Ops.
	Imported kv.Revision
	// Drift is the maximum relative error of a clock's rate.
	Drift float64
	// Still lists the pauses of the whole cluster. No lease can be renewed during a pause, so
	// pauses do not count toward TTLs.
	Still []Pause
	// Keep is the keyspace's automatic compaction.
	Keep kv.AutoCompaction
}

// Pause is an interval in which the whole cluster was paused.
type Pause struct{ From, To check.Time }

// Finding is a violation found in a history.
type Finding struct {
	Check string // the name of the check that failed
	Key   string // the affected key, if any
	Text  string
	Ops   []*Op // the operations that contradict each other or the Log
}

// Story formats the finding's text, followed by its operations.
func (f Finding) Story() string {
	var b strings.Builder
	b.WriteString(f.Text)
	for _, o := range f.Ops {
		if o != nil {
			fmt.Fprintf(&b, "\n    %s", o)
		}
	}
	return b.String()
}

func (f Finding) String() string { return f.Check + ": " + f.Story() }
