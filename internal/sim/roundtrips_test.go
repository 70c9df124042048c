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

// roundTripsPage shows the round trips of the most common requests.
const roundTripsPage = "../../docs/build/round-trips.md"

// columns names the table's columns: how many of a request's leaders are on the oracle's node.
var columns = []string{"all", "one", "none"}

// trips holds a request's round trips for each column. A request to one partition has "" for "one".
type trips [3]string

// request is a kind of request, with the round trips that it is expected to take.
type request struct {
	name       string
	want       trips
	commit     partition.CommitMode // the mode for cross-partition commits; 0 is the default
	partitions int
	do         func(q *quiet, keys []kv.Key) // receives one key per partition
}

// counted lists the requests. The comments give the sequential steps of those that roundTripsPage
// omits, in its terms and two more:
//   - In a verification, a leader that must read at a timestamp that its node has not observed asks
//     the oracle whether it was allocated. A read with a timestamp needs no confirmation if the
//     leader's node was confirmed after the allocation.
//   - In a validation, the anchor's leader asks a partition that was only read whether its keys have
//     changed. Like a lock, it needs no round trip if one node leads both.
var counted = []request{
	{"get", trips{"2", "", "2"}, 0, 1, func(q *quiet, keys []kv.Key) { q.get(keys[0]) }},
	{"get of the past", trips{"1", "", "1"}, 0, 1, func(q *quiet, keys []kv.Key) { q.getPast(keys[0]) }},
	{"keys of 2 partitions", trips{"2", "2", "2"}, 0, 2, func(q *quiet, keys []kv.Key) { q.getMany(keys) }},
	{"keys of 3 partitions", trips{"2", "2", "2"}, 0, 3, func(q *quiet, keys []kv.Key) { q.getMany(keys) }},
	// Request to all partitions and to the oracle in parallel, confirmation.
	{
		"first read of a `View`, keys of 3 partitions",
		trips{"2", "2", "2"},
		0, 3,
		func(q *quiet, keys []kv.Key) { q.firstRead(keys) },
	},
	// Request to all partitions in parallel, if the limit is at most 1000; confirmation.
	{
		"scan of 3 partitions, scheme hash, with a limit",
		trips{"2", "2", "2"},
		0, 3,
		func(q *quiet, _ []kv.Key) { q.scanFew() },
	},
	// Request, timestamp and confirmation for the first partition. Then request, verification and
	// confirmation for the others: in parallel for the scheme hash, and in turn for the scheme range.
	{"scan of 3 partitions, scheme hash", trips{"3", "5", "6"}, 0, 3, func(q *quiet, _ []kv.Key) { q.scanHash() }},
	{"scan of 3 partitions, scheme range", trips{"4", "8", "7"}, 0, 3, func(q *quiet, _ []kv.Key) { q.scanRange() }},
	{"put", trips{"3", "", "3"}, 0, 1, func(q *quiet, keys []kv.Key) { q.put(keys[0], kv.Expect{}) }},
	{
		"put with a condition",
		trips{"3", "", "3"},
		0, 1,
		func(q *quiet, keys []kv.Key) { q.put(q.unused(keys[0]), kv.Expect{Kind: kv.ExpectAbsent}) },
	},
	{
		"transaction in 1 partition",
		trips{"5", "", "5"},
		0, 1,
		func(q *quiet, keys []kv.Key) { q.update([]kv.Key{keys[0], keys[0].Next()}) },
	},
	{"transaction over 2 partitions", trips{"5", "7", "7"}, 0, 2, (*quiet).update},
	// The steps of a get. Then request, lock, quorum for the lock, timestamp, quorum for the record.
	{
		"transaction over 2 partitions, `--commit two-phase`",
		trips{"6", "7", "7"},
		partition.TwoPhase, 2,
		(*quiet).update,
	},
	// The steps of a get. Then request, lock, timestamp, message to the other partition, and the
	// quorums for the lock and the record in parallel.
	{
		"transaction over 2 partitions, `--commit parallel`",
		trips{"5", "7", "7"},
		partition.Parallel, 2,
		(*quiet).update,
	},
	// The steps of a get. Then request, timestamp, validation, confirmation, quorum. In the column
	// "one", the written partition is on the oracle's node.
	{"transaction that reads 2 partitions and writes 1", trips{"5", "7", "7"}, 0, 2, (*quiet).consult},
	// Request, confirmation.
	{"range of a revisioned keyspace", trips{"2", "", "2"}, 0, 1, func(q *quiet, _ []kv.Key) {
		q.revise(&kv.RevisionedRequest{Range: &kv.Range{Keys: q.w.spaces.revisioned[0].all()}})
	}},
	// Request, quorum.
	{"transaction of a revisioned keyspace", trips{"2", "", "2"}, 0, 1, (*quiet).guarded},
	// Request, confirmation.
	{"renewal of a lease", trips{"2", "", "2"}, 0, 1, (*quiet).renew},
}

// TestRoundTrips counts the round trips of each request, and checks the rows of roundTripsPage. With
// -v it shows the messages of each.
func TestRoundTrips(t *testing.T) {
	skipIfShort(t)
	t.Run("default", func(t *testing.T) { countAll(t, 0) })
	t.Run("two-phase", func(t *testing.T) { countAll(t, partition.TwoPhase) })
	t.Run("parallel", func(t *testing.T) { countAll(t, partition.Parallel) })
	table := readTable(t)
	if len(table) == 0 {
		t.Errorf("%s has no table in the form that this test expects", roundTripsPage)
	}
	for name, row := range table {
		if !slices.ContainsFunc(counted, func(r request) bool { return r.name == name && r.want == row }) {
			t.Errorf("%s has %q with %q, which matches no counted request", roundTripsPage, name, row)
		}
	}
}

// countAll counts the round trips of the requests for one commit mode.
func countAll(t *testing.T, commit partition.CommitMode) {
	q := newQuiet(t, commit)
	there, a, b := q.oracle, q.oracle%3+1, (q.oracle+1)%3+1
	for column, leaders := range [][]kv.NodeID{{there, there, there}, {there, a, b}, {a, b, a}} {
		q.place(leaders)
		if column == 0 {
			q.revise(&kv.RevisionedRequest{Lease: &kv.LeaseRequest{Grant: &kv.LeaseGrant{ID: quietLease, TTL: time.Hour}}})
		}
		for _, r := range counted {
			if r.partitions == 1 && columns[column] == "one" || r.partitions > 1 && r.commit != commit {
				continue // for one partition, "one" equals "all", and the mode is irrelevant
			}
			t.Run(r.name+"/"+columns[column], func(t *testing.T) {
				q.t = t
				took, messages := q.count(r)
				text := fmt.Sprintf("%s round trips. The messages, by round trips since the first one:\n%s", took, messages)
				if took != r.want[column] {
					t.Fatalf("want %s round trips. It took %s", r.want[column], text)
				}
				t.Log(text)
			})
		}
	}
}

// readTable returns the counts of roundTripsPage by request name.
func readTable(t *testing.T) map[string]trips {
	page, err := os.ReadFile(roundTripsPage)
	if err != nil {
		t.Fatal(err)
	}
	table := map[string]trips{}
	for line := range strings.Lines(string(page)) {
		cells := strings.Split(line, "|") // the first and last cells are outside the table
		for i := range cells {
			cells[i] = strings.TrimSpace(cells[i])
		}
		if len(cells) < 2+len(columns) {
			continue
		}
		if _, err := strconv.ParseFloat(cells[2], 64); err == nil {
			table[cells[1]] = trips(cells[2:])
		}
	}
	return table
}

// count returns a request's round trips in the table's format, and its messages. It takes the
// maximum of several runs, because a background message sometimes saves the request a timestamp
// allocation or a confirmation.
func (q *quiet) count(r request) (took, messages string) {
	var keys []kv.Key
	for i := range r.partitions {
		keys = append(keys, q.w.key(i, "key", 0))
	}
	most := 0.0
	for range 48 {
		q.w.run(q.w.now + 200*ms + q.w.upTo(300*ms)) // let the previous request release its locks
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
	return fmt.Sprintf("%.2f", most), messages // the request also waited, probably for a timer
}

var (
	messageLine = regexp.MustCompile(`^(\S+) (?:send (\S+) due \S+|node (\d+) request \d+|node (\d+) answers \d+) (.*)`)
	background  = regexp.MustCompile(`^(heartbeat|support|report|closed|retain|p\d+ MsgHeartbeat)`)
)

// story formats the messages since its last call, each with its send time, sender and receiver.
func (q *quiet) story(began ns) string {
	_ = q.w.trace.flush() // writing to memory cannot fail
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
			at, who = at-float64(oneWay), "client>"+m[3] // the trace has the arrival time
		case m[4] != "":
			who = m[4] + ">client"
		}
		lines = append(lines, fmt.Sprintf("%6.2f  %-8s  %s", max(at, 0)/float64(2*oneWay), who, m[5]))
	}
	q.events.Reset()
	slices.SortStableFunc(lines, func(a, b string) int { return cmp.Compare(a[:6], b[:6]) })
	return strings.Join(lines, "\n")
}
