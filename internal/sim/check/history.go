package check

import (
	"fmt"
	"math"
	"strings"

	"github.com/kvd-db/kvd/kv"
)

// Time is the virtual time of the simulation in nanoseconds.
type Time = int64

// Never is the Return time of an operation that received no response.
const Never Time = math.MaxInt64

// Kind is the type of an operation.
type Kind uint8

// The kinds of operation.
const (
	Read   Kind = iota + 1 // Reads at Timestamp, or one strong read
	Scan                   // Scanned at Timestamp
	Commit                 // Writes at Timestamp, if Reads and Scanned are unchanged since Start
)

// Result is the final outcome of an operation, as reported to the client.
type Result uint8

// The results.
const (
	Unknown Result = iota // the operation may have taken effect
	Done
	Refused // the operation had no effect and never will
)

// Seen is one row as a client saw it.
type Seen struct {
	Key     string
	Value   string
	Version kv.Timestamp
	Found   bool
}

// Scanned is a span as a client saw it. Rows holds all of its rows in key order.
type Scanned struct {
	Span kv.Span
	Rows []Seen
}

// Op is one operation of one client. A commit that was retried under several IDs has one Op per ID.
type Op struct {
	Client       int
	Kind         Kind
	Result       Result
	Call, Return Time
	ID           kv.TxID      // set for a Commit
	Timestamp    kv.Timestamp // the commit timestamp or read timestamp
	Strong       bool         // a Read of one key without a timestamp, placed by its version
	// Newest marks a Read or Scan that allocated no timestamp. Its versions were the newest at
	// Timestamp, and remained so at least until Call.
	Newest  bool
	FixedAt Time         // when a Read's first part returned, if that fixed it (rule D13)
	Latest  kv.Timestamp // with FixedAt: the latest timestamp that the snapshot may get
	Past    bool         // the client chose Timestamp, so real-time order does not apply
	Present bool         // a Read or Scan with kv.ExpiryOptions.Present
	// Expiry marks the Commit by which a leader deletes expired keys. Its Call is when it was first logged, which
	// is after it got its Timestamp, and its Result stays Unknown. Each write names a version and its lifetime.
	Expiry  bool
	Reads   []Seen
	Scanned []Scanned
	Told    []Seen  // versions that the client learned of out of band before Call
	Change  *Change // set for a Commit
}

// Change holds the writes of a commit.
type Change struct {
	Start  kv.Timestamp // the timestamp of Reads and Scanned, or 0 if there are none
	Writes []kv.Write
	Sums   []int64 // results of the adds, in order, if Done
	// Failure is the commit's error, if a stored value has caused it.
	Failure *kv.Error
}

// History holds all operations in the order in which they were recorded.
type History struct{ Ops []*Op }

// Finding is a violation found in a history.
type Finding struct {
	Check string // the name of the check that failed
	Key   string // the affected key, if any
	Text  string
	Ops   []*Op // the operations that contradict each other
}

func (f Finding) String() string { return f.Check + ": " + f.Story() }

// Story formats the finding's text, followed by its operations.
func (f Finding) Story() string {
	var b strings.Builder
	b.WriteString(f.Text)
	for _, o := range f.Ops {
		fmt.Fprintf(&b, "\n    %s", o)
	}
	return b.String()
}

// String formats an operation as one line.
func (o *Op) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "[%s..%s] client %d ", clock(o.Call), clock(o.Return), o.Client)
	switch o.Kind {
	case Read:
		b.WriteString("read")
		if o.Strong {
			b.WriteString(" strong")
		} else {
			fmt.Fprintf(&b, " at %d", uint64(o.Timestamp))
		}
		if o.Newest {
			b.WriteString(" without a draw")
		}
	case Scan:
		fmt.Fprintf(&b, "scan at %d", uint64(o.Timestamp))
		if o.Newest {
			b.WriteString(" without a draw")
		}
	case Commit:
		fmt.Fprintf(&b, "commit %.8s %s", o.ID, [...]string{"unknown", "done", "refused"}[o.Result])
		if o.Timestamp != 0 {
			fmt.Fprintf(&b, " at %d", uint64(o.Timestamp))
		}
	}
	for _, r := range o.Reads {
		fmt.Fprintf(&b, " %s", r)
	}
	for _, s := range o.Scanned {
		fmt.Fprintf(&b, " %q-%q %v", printable(string(s.Span.Start)), printable(string(s.Span.End)), s.Rows)
	}
	if o.Change != nil {
		o.Change.print(&b)
	}
	return b.String()
}

func (c *Change) print(b *strings.Builder) {
	if c.Start != 0 {
		fmt.Fprintf(b, " start %d", uint64(c.Start))
	}
	for _, w := range c.Writes {
		k := printable(string(w.Key))
		switch w.Kind {
		case kv.WritePut:
			fmt.Fprintf(b, " %s:=%q", k, w.Value)
		case kv.WriteDelete:
			fmt.Fprintf(b, " delete %s", k)
		case kv.WriteAdd:
			fmt.Fprintf(b, " %s+=%d", k, w.Delta)
		}
		if w.Life != (kv.LifeChange{}) {
			fmt.Fprintf(b, " life %d(%s)", w.Life.Mode, lasting(w.Life.Lifetime))
		}
		if w.Expect.Kind != kv.ExpectNothing {
			fmt.Fprintf(b, " if %d(%d,%q)", w.Expect.Kind, uint64(w.Expect.Version), w.Expect.Value)
		}
	}
	if len(c.Sums) > 0 {
		fmt.Fprintf(b, " sums %v", c.Sums)
	}
}

func (s Seen) String() string {
	if !s.Found {
		return fmt.Sprintf("%s absent", printable(s.Key))
	}
	return fmt.Sprintf("%s=%q@%d", printable(s.Key), s.Value, uint64(s.Version))
}

func clock(t Time) string {
	if t == Never {
		return "never"
	}
	return fmt.Sprintf("%.6fs", float64(t)/1e9)
}

// printable strips the binary keyspace and bucket prefix from a key.
func printable(k string) string {
	i := strings.IndexFunc(k, func(r rune) bool { return r >= 'a' && r <= 'z' })
	if i < 0 {
		return fmt.Sprintf("%x", k)
	}
	return k[i:]
}
