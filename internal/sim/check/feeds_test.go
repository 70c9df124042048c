package check

import (
	"strings"
	"testing"

	"github.com/kvd-db/kvd/kv"
)

// TestFeedsAreExact checks that missing, duplicated, partial, out-of-range and altered transactions
// are detected.
func TestFeedsAreExact(t *testing.T) {
	l := NewLedger()
	l.Put("a", Version{At: 5, Value: "0"}, Version{At: 10, Value: "1"}, Version{At: 20, Deleted: true})
	l.Put("b", Version{At: 10, Value: "2"}, Version{At: 30, Value: "3"})
	l.Put("z", Version{At: 10, Value: "4"})
	change := func(key, value string, at kv.Timestamp) kv.Changed {
		return kv.Changed{Row: kv.Row{Key: kv.Key(key), Value: []byte(value), Version: at}, Deleted: value == ""}
	}
	one, two := []kv.Changed{change("a", "1", 10), change("b", "2", 10)}, []kv.Changed{change("a", "", 20)}
	late := []kv.Changed{change("b", "3", 30)}
	for _, c := range []struct {
		told [][]kv.Changed
		want string
	}{
		{[][]kv.Changed{one, two}, ""},
		{[][]kv.Changed{one}, "was not told at 20"},
		{[][]kv.Changed{two}, "was told at 20"},
		{[][]kv.Changed{one, one, two}, "was told at 10"},
		{[][]kv.Changed{one[:1], one[1:], two}, "was told at 10"},
		{[][]kv.Changed{{change("a", "1", 10), change("b", "x", 10)}, two}, `"x"`},
		{[][]kv.Changed{one, two, late}, "nothing more"},
	} {
		f := &Feed{Spans: []kv.Span{{Start: kv.Key("a"), End: kv.Key("c")}}, After: 5, Upto: 29, Told: c.told}
		found := Feeds([]*Feed{f}, l)
		if len(found) > 0 != (c.want != "") || len(found) > 0 && !strings.Contains(found[0].Text, c.want) {
			t.Errorf("%v: %v, want %q", c.told, found, c.want)
		}
	}
}
