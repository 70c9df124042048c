package check

import (
	"math"
	"testing"

	"github.com/kvd-db/kvd/kv"
)

func TestRefusals(t *testing.T) {
	l := NewLedger()
	l.Put("head", Version{At: 10, Value: "0"}, Version{At: 30, Value: "1"})
	l.Put("early", Version{At: 20, Value: "1"}, Version{At: 25, Deleted: true})
	l.Put("late", Version{At: 30, Value: "1"})
	l.Put("n", Version{At: 5, Value: "1"})

	create := func(key string) kv.Write {
		return kv.Write{Kind: kv.WritePut, Key: kv.Key(key), Expect: kv.Expect{Kind: kv.ExpectAbsent}}
	}
	add := func(delta int64) kv.Write { return kv.Write{Kind: kv.WriteAdd, Key: kv.Key("n"), Delta: delta} }
	exists := func(key, value string, at kv.Timestamp) *kv.Error {
		return &kv.Error{Kind: kv.Expectation, Key: kv.Key(key), Actual: &kv.Row{Value: []byte(value), Version: at}}
	}
	overflow := &kv.Error{Kind: kv.Invalid, Key: kv.Key("n")}
	const unjustified = "refusals are justified"
	for _, c := range []struct {
		name    string
		follows kv.Timestamp // of a commit that ended before the call
		writes  []kv.Write
		err     *kv.Error
		want    string
	}{
		{"a condition that failed while the read was valid", 10, []kv.Write{create("early")}, exists("early", "1", 20), ""},
		{"a condition that failed only after the read was outdated", 10, []kv.Write{create("late")}, exists("late", "1", 30), unjustified},
		{"a condition that failed only before the call", 25, []kv.Write{create("early")}, exists("early", "1", 20), unjustified},
		{"a read that was outdated before the call", 30, []kv.Write{create("n")}, exists("n", "1", 5), unjustified},
		{"a wrong value", 10, []kv.Write{create("early")}, exists("early", "2", 20), unjustified},
		{"an overflow", 10, []kv.Write{add(math.MaxInt64)}, overflow, ""},
		{"a sum that fits", 10, []kv.Write{add(math.MaxInt64 - 1)}, overflow, unjustified},
		{"an overflow beside a condition that held for a time", 10, []kv.Write{add(math.MaxInt64), create("early")}, overflow, ""},
		{"an overflow beside a failed condition", 10, []kv.Write{add(math.MaxInt64), create("head")}, overflow, "failures have a precedence"},
	} {
		for _, read := range []Op{{Reads: []Seen{{Key: "head"}}}, {Scanned: []Scanned{{Span: kv.Span{Start: kv.Key("h"), End: kv.Key("i")}}}}} {
			got := ""
			for _, f := range Refusals(&History{Ops: []*Op{
				{Kind: Commit, Result: Done, Call: 1, Return: 2, Timestamp: c.follows, Change: &Change{}},
				{
					Kind: Commit, Result: Refused, Call: 3, Return: 4, Reads: read.Reads, Scanned: read.Scanned,
					Change: &Change{Start: 10, Writes: c.writes, Failure: c.err},
				},
			}}, l) {
				got += f.Check
			}
			if got != c.want {
				t.Errorf("%s: got the finding %q, want %q", c.name, got, c.want)
			}
		}
	}
}
