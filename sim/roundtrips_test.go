package sim

import (
	"cmp"
	"fmt"
	"math"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/partition"
)

// roundTripsPage has the table of how many round trips each request takes. Whoever changes a number changes it there.
const roundTripsPage = "../docs/round-trips.md"

// columns are those of the table: how many leaders of the partitions that a request needs are on the oracle's node.
var columns = []string{"all", "one", "none"}

// request is a row of the table.
type request struct {
	name       string
	commit     partition.CommitMode // of the nodes, for several partitions; 0: the default
	partitions int
	do         func(q *quiet, keys []kv.Key) // with a key in each partition
}

var counted = []request{
	{"get", 0, 1, func(q *quiet, keys []kv.Key) { q.get(keys[0]) }},
	{"get of the past", 0, 1, func(q *quiet, keys []kv.Key) { q.getPast(keys[0]) }},
	{"keys of 2 partitions", 0, 2, func(q *quiet, keys []kv.Key) { q.getMany(keys) }},
	{"keys of 3 partitions", 0, 3, func(q *quiet, keys []kv.Key) { q.getMany(keys) }},
	{"first read of a `View`, keys of 3 partitions", 0, 3, func(q *quiet, keys []kv.Key) { q.firstRead(keys) }},
	{"scan of 3 partitions, scheme hash, with a limit", 0, 3, func(q *quiet, _ []kv.Key) { q.scanFew() }},
	{"scan of 3 partitions, scheme hash", 0, 3, func(q *quiet, _ []kv.Key) { q.scanHash() }},
	{"scan of 3 partitions, scheme range", 0, 3, func(q *quiet, _ []kv.Key) { q.scanRange() }},
	{"put", 0, 1, func(q *quiet, keys []kv.Key) { q.put(keys[0], kv.Expect{}) }},
	{"put with a condition", 0, 1, func(q *quiet, keys []kv.Key) { q.put(q.unused(keys[0]), kv.Expect{Kind: kv.ExpectAbsent}) }},
	{"transaction in 1 partition", 0, 1, func(q *quiet, keys []kv.Key) { q.update([]kv.Key{keys[0], keys[0].Next()}) }},
	{"transaction over 2 partitions", 0, 2, (*quiet).update},
	{"transaction over 2 partitions, `--commit two-phase`", partition.TwoPhase, 2, (*quiet).update},
	{"transaction over 2 partitions, `--commit parallel`", partition.Parallel, 2, (*quiet).update},
	{"range of a revisioned keyspace", 0, 1, func(q *quiet, _ []kv.Key) { q.revise(&kv.Revised{Range: &kv.Range{Keys: q.w.spaces.revised[0].all()}}) }},
	{"transaction of a revisioned keyspace", 0, 1, (*quiet).guarded},
	{"renewal of a lease", 0, 1, (*quiet).renew},
}

// TestRoundTrips counts the round trips of each request and compares them with the table. With -v it shows the messages
// of each.
func TestRoundTrips(t *testing.T) {
	table := readTable(t)
	t.Run("default", func(t *testing.T) { countAll(t, 0, table) })
	t.Run("two-phase", func(t *testing.T) { countAll(t, partition.TwoPhase, table) })
	t.Run("parallel", func(t *testing.T) { countAll(t, partition.Parallel, table) })
	for name := range table {
		if !slices.ContainsFunc(counted, func(r request) bool { return r.name == name }) {
			t.Errorf("%s has %q, which is not counted", roundTripsPage, name)
		}
	}
}

// countAll counts the requests to nodes of one commit mode.
func countAll(t *testing.T, commit partition.CommitMode, table map[string][]string) {
	q := newQuiet(t, commit)
	there, a, b := q.oracle, q.oracle%3+1, (q.oracle+1)%3+1
	for column, leaders := range [][]kv.NodeID{{there, there, there}, {there, a, b}, {a, b, a}} {
		q.place(leaders)
		if column == 0 {
			q.revise(&kv.Revised{Lease: &kv.LeaseRequest{Grant: &kv.LeaseGrant{ID: quietLease, TTL: time.Hour}}})
		}
		for _, r := range counted {
			if r.partitions == 1 && columns[column] == "one" || r.partitions > 1 && r.commit != commit {
				continue // one of one is all, and has nothing to do with the mode
			}
			t.Run(r.name+"/"+columns[column], func(t *testing.T) {
				q.t = t
				took, messages := q.count(r)
				text := fmt.Sprintf("%s round trips. The messages, by round trips since the first one:\n%s", took, messages)
				switch row := table[r.name]; {
				case row == nil:
					t.Errorf("%s has no row %q. It took %s", roundTripsPage, r.name, text)
				case row[column] != took:
					t.Errorf("%s, with %s of the leaders on the oracle's node: %s says %s. It took %s", r.name, columns[column], roundTripsPage, row[column], text)
				default:
					t.Log(text)
				}
			})
		}
	}
}

// readTable is the numbers of each request, by its name.
func readTable(t *testing.T) map[string][]string {
	page, err := os.ReadFile(roundTripsPage)
	if err != nil {
		t.Fatal(err)
	}
	table := map[string][]string{}
	for line := range strings.Lines(string(page)) {
		cells := strings.Split(line, "|") // the first and the last one are outside of the table
		for i := range cells {
			cells[i] = strings.TrimSpace(cells[i])
		}
		if len(cells) < 2+len(columns) {
			continue
		}
		if _, err := strconv.ParseFloat(cells[2], 64); err == nil {
			table[cells[1]] = cells[2 : 2+len(columns)]
		}
	}
	return table
}

// count is how many round trips a request takes, as the table has it, and its messages. It is the most of several times:
// now and then a message that nobody waits for brings a timestamp which the request would have asked for.
func (q *quiet) count(r request) (took, messages string) {
	var keys []kv.Key
	for i := range r.partitions {
		keys = append(keys, q.w.key(i, "key", 0))
	}
	most := 0.0
	for range 16 {
		q.w.run(q.w.now + 200*ms + q.w.upTo(300*ms)) // the one before is over, locks and all
		q.story(0)
		began := q.w.now
		r.do(q, keys)
		n, story := float64(q.w.now-began)/float64(2*oneWay), q.story(began)
		if n > most {
			most, messages = n, story
		}
	}
	if halves := math.Round(2 * most); math.Abs(halves/2-most) < 0.05 {
		return strconv.FormatFloat(halves/2, 'f', -1, 64), messages
	}
	return fmt.Sprintf("%.2f", most), messages // it has waited for something else than messages: for a timer?
}

var (
	messageLine = regexp.MustCompile(`^(\S+) (?:send (\S+) due \S+|node (\d+) request \d+|node (\d+) answers \d+) (.*)`)
	background  = regexp.MustCompile(`^(heartbeat|support|report|closed|retain|p\d+ MsgHeartbeat)`)
)

// story is the messages since it was last asked for, each with when it was sent, from whom and to whom.
func (q *quiet) story(began ns) string {
	_ = q.w.trace.flush() // into memory
	var lines []string
	for line := range strings.Lines(q.events.String()) {
		m := messageLine.FindStringSubmatch(line)
		if m == nil || background.MatchString(m[5]) {
			continue
		}
		seconds, _ := strconv.ParseFloat(m[1], 64)
		at, who := seconds*float64(s)-float64(began), m[2]
		switch {
		case m[3] != "":
			at, who = at-float64(oneWay), "client>"+m[3] // the line is of its arrival
		case m[4] != "":
			who = m[4] + ">client"
		}
		lines = append(lines, fmt.Sprintf("%6.2f  %-8s  %s", max(at, 0)/float64(2*oneWay), who, m[5]))
	}
	q.events.Reset()
	slices.SortStableFunc(lines, func(a, b string) int { return cmp.Compare(a[:6], b[:6]) })
	return strings.Join(lines, "\n")
}
