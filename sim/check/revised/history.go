package revised

import (
	"fmt"
	"strings"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/sim/check"
)

// Op is one request of one client, and what came of it.
type Op struct {
	Client       int
	Call, Return check.Time // check.Never: no answer came
	Asked        *kv.Revised
	Answer       *kv.RevisedAnswer // nil: refused, or not known
	Refused      kv.Kind           // nothing was done, and why; 0 without an Answer: nobody knows
}

// History is what clients of one keyspace did.
type History struct {
	Ops []*Op
	// Log is all changes that there ever were, in order, as somebody was told who has followed all keys from the beginning to
	// the End.
	Log []kv.Change
	End kv.Revision
	// Imported is the revision up to which the Log was taken from elsewhere: nobody here has made it.
	Imported kv.Revision
	// Drift is by which part of a time two clocks may differ about it.
	Drift float64
	// Still are times at which the whole keyspace stood still, so that nobody could renew a lease: they do not count.
	Still []Pause
	// Keep is the keyspace's automatic compaction.
	Keep kv.AutoCompaction
}

// Pause is a time at which everything stood still.
type Pause struct{ From, To check.Time }

// Finding is one contradiction.
type Finding struct {
	Check string // the name of the check that failed
	Key   string // the key it is about, if it is about one
	Text  string
	Ops   []*Op // those that contradict each other, or the Log
}

// Story is what contradicts what.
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
