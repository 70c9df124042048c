package conformance

import (
	"context"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"flag"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

var (
	onlyFeatures = flag.String("features", "", "BenchmarkInterfaces times only the features that match this expression")
	timePerInput = flag.Duration("per-input", 2*time.Second, "how long BenchmarkInterfaces repeats a feature on one input")
)

var timedInterfaces = []string{viaGo, viaGRPC, viaHTTP, viaPython, viaCLI}

// spellings selects the usual form of a call: Go keeps the handle of its lease, JSON has text, and kvcli runs a script.
var spellings = map[string]int{viaGo: 1 << 4, viaHTTP: 1 << 1, viaCLI: 1 << 0}

const (
	rowBytes   = 150
	valueBytes = 250_000
	batchKeys  = 1000 // in one commit of an import
	roundsMin  = 3
)

// features lists the rows of the table. prepare runs once for each input, and run uses the feature once.
var features = []struct {
	name         string // followed by the unit of the inputs
	small, large int
	prepare, run func(*trial)
}{
	{"Get, bytes", rowBytes, valueBytes, (*trial).storeValue, (*trial).getValue},
	{"Get of several, keys", 7, 3000, (*trial).storeRows, (*trial).getRows},
	{"Put, bytes", rowBytes, valueBytes, nil, func(t *trial) { t.putValue(call{}) }},
	{"Put with a condition, bytes", rowBytes, valueBytes, (*trial).storeValue, func(t *trial) { t.putValue(call{If: "version", IfVersion: t.stamp}) }},
	{"Put with a TTL, bytes", rowBytes, valueBytes, nil, func(t *trial) { t.putValue(call{TTL: hour}) }},
	{"Renewal of a TTL, bytes", rowBytes, valueBytes, (*trial).storeValue, (*trial).renewTTL},
	{"Query of a TTL, bytes", rowBytes, valueBytes, (*trial).storeValue, (*trial).queryTTL},
	{"Put with checks, checked keys", 1, 300, (*trial).storeRows, (*trial).putChecked},
	{"Append, values in a commit", 1, 300, nil, (*trial).appendRows},
	{"Addition, counters", 1, 300, nil, func(t *trial) { t.addToAll(call{}) }},
	{"Addition with a bound, counters", 1, 300, nil, func(t *trial) { t.addToAll(call{If: "between", Max: math.MaxInt64}) }},
	{"Scan, keys", 7, 30_000, (*trial).storeRows, func(t *trial) { t.checkRows(t.time(call{Op: "scan", Prefix: t.prefix})) }},
	{"Count, keys", 7, 30_000, (*trial).storeRows, func(t *trial) { t.same("the count", t.time(call{Op: "count", Prefix: t.prefix}).Number, t.n) }},
	{"Size, keys", 7, 400_000, (*trial).storeRows, (*trial).estimateRows},
	{"Range deletion, keys", 7, 3000, nil, func(t *trial) { t.deleteRows("delete_range") }},
	{"Deletion in batches, keys", 7, 50_000, nil, func(t *trial) { t.deleteRows("delete_in_batches") }},
	{"Listing, directories of 20 keys", 7, 1500, (*trial).storeTree, (*trial).listTree},
	{"History, versions", 7, 3000, func(t *trial) { t.commitEach(func(int) []byte { return t.key(0) }) }, (*trial).readHistory},
	{"Watch, past commits", 7, 3000, func(t *trial) { t.commitEach(t.key) }, (*trial).replay},
	{"Lease from grant to revocation, puts", 1, 30, nil, (*trial).useLease},
	{"Lock and unlock, other locks", 0, 1000, (*trial).holdLocks, (*trial).useLock},
	{"Import, keys", 7, 5000, nil, (*trial).importRows},
	{"Export, keys", 7, 30_000, (*trial).storeRows, (*trial).exportRows},
}

// BenchmarkInterfaces prints the table of docs/benchmarks.md that times every feature through every interface.
func BenchmarkInterfaces(b *testing.B) {
	c := cluster.New(b, 3)
	c.ClearFlags()
	c.Restart(b)
	p := &program{testbed: &testbed{t: b, cluster: c, admin: c.Client(b), python: []string{viaPython}}, timed: true}
	status, err := c.Status(b)
	if err != nil {
		b.Fatal(err)
	}
	leader := c.Nodes[slices.IndexFunc(c.Nodes, func(n *cluster.Node) bool { return n.ID == status.CoreLeader })]
	c.Entrance = c.Nodes[(leader.Index+1)%len(c.Nodes)].Address
	p.addresses, p.random = []string{c.Entrance}, rand.New(rand.NewPCG(0, 0))
	p.ctx, p.cancel = context.WithCancel(b.Context())
	defer p.disconnect()
	found := findingOf(func() {
		p.connect()
		p.gatherLeaders(leader)
		for _, via := range protocols {
			p.drivers[via].(*apiDriver).others = nil // all pages use one protocol
		}
		fmt.Println("| Feature | Inputs | Go | gRPC | HTTP | Python | kvcli |\n|---|--:|--:|--:|--:|--:|--:|")
		for _, f := range features {
			if !regexp.MustCompile(*onlyFeatures).MatchString(f.name) {
				continue
			}
			small, large := p.medians(f.small, f.prepare, f.run), p.medians(f.large, f.prepare, f.run)
			fmt.Printf("| %s | %d; %d |", f.name, f.small, f.large)
			for _, via := range timedInterfaces {
				if small[via] != "" {
					fmt.Printf(" %s; %s", small[via], large[via])
				}
				fmt.Print(" |")
			}
			fmt.Println()
		}
	})
	if found != nil {
		b.Fatal(found.text)
	}
}

// gatherLeaders creates the internal keyspaces, and moves all leaders to one node, as kvd would do after a while.
func (p *program) gatherLeaders(to *cluster.Node) {
	t := &trial{program: p, through: viaPython}
	t.time(call{Op: "put", Key: "first", Lease: t.time(call{Op: "grant", TTL: hour}).Lease})
	all, err := p.cluster.Partitions(p.t)
	p.must(err)
	for _, x := range all {
		if x.Leader != to.ID {
			p.cluster.MoveLeader(p.t, fmt.Sprint(x.ID), to)
		}
	}
}

// medians returns the milliseconds for each interface that has a feature. The interfaces take turns of one use, in
// random order, so that the machine's noise affects all alike.
func (p *program) medians(n int, prepare, run func(*trial)) map[string]string {
	t := &trial{program: p, n: n}
	if t.newPrefix(); prepare != nil {
		prepare(t)
	}
	times := map[string][]time.Duration{}
	for round, end := 0, time.Now().Add(*timePerInput); round <= roundsMin || time.Now().Before(end); round++ {
		for _, i := range p.random.Perm(len(timedInterfaces)) {
			t.through, t.elapsed = timedInterfaces[i], 0
			if run(t); round > 0 && t.elapsed > 0 { // the first round warms up
				times[t.through] = append(times[t.through], t.elapsed)
			}
		}
	}
	medians := map[string]string{}
	for via, all := range times {
		slices.Sort(all)
		millis := all[len(all)/2].Seconds() * 1000
		medians[via] = strconv.FormatFloat(millis, 'f', max(0, 1-int(math.Floor(math.Log10(millis)))), 64)
	}
	return medians
}

// trial is the state of one feature with one input.
type trial struct {
	*program
	n       int
	prefix  data
	stamp   uint64 // of the latest write of the value, or the start of a watch
	sum     int    // of each counter
	through string
	elapsed time.Duration
}

// clock adds the duration of an operation, which must succeed, to the time of the current use.
func (t *trial) clock(what string, operation func() result) result {
	start, overhead := time.Now(), t.overhead
	r := operation()
	t.elapsed += time.Since(start) - (t.overhead - overhead)
	if r.Err != ok {
		t.failf("%s through %s has failed: %s: %s", what, t.through, r.Err, r.Message)
	}
	return r
}

func (t *trial) time(c call) result {
	if c.Spelling = spellings[t.through]; c.Key+c.Prefix != "" || c.Keys != nil || c.Session != 0 {
		c.Keyspace = client.KeyspaceDefault
	}
	return t.clock(c.Op, func() result { return t.drivers[t.through].do(c) })
}

// timeTransaction commits n writes together.
func (t *trial) timeTransaction(n int, write func(i int) call) {
	session := t.handle()
	t.time(call{Op: "begin", Session: session})
	for i := range n {
		c := write(i)
		c.Session = session
		t.time(c)
	}
	t.time(call{Op: "commit", Session: session})
	t.drivers[t.through].do(call{Op: "end", Session: session})
}

// timeCommand runs kvcli as a process of its own.
func (t *trial) timeCommand(args ...string) result {
	d := t.drivers[viaCLI].(*cliDriver)
	return t.clock(args[0], func() result { return d.finish(d.start(args...), call{Op: "scan"}) })
}

func (t *trial) newPrefix()       { t.prefix = data(fmt.Sprintf("t%06d/", t.handle())) }
func (t *trial) key(i int) []byte { return fmt.Appendf(nil, "%s%06d", string(t.prefix), i) }

func document(bytes int) data {
	const record = `{"name": "Ada Lovelace", "born": 1815} `
	return data(strings.Repeat(record, bytes/len(record)+1)[:bytes])
}

var rowValue = document(rowBytes)

// inParallel calls f for the numbers below n.
func (t *trial) inParallel(n int, f func(i int) error) {
	var workers sync.WaitGroup
	var errs [16]error
	for w := range errs {
		workers.Go(func() {
			for i := w; i < n && errs[w] == nil; i += len(errs) {
				errs[w] = f(i)
			}
		})
	}
	workers.Wait()
	t.must(errors.Join(errs[:]...))
}

func (t *trial) storeAll(n int, key func(int) []byte) {
	t.inParallel((n+batchKeys-1)/batchKeys, func(batch int) error {
		_, err := t.admin.Update(t.ctx, func(_ context.Context, tx *client.Tx) error {
			for i := batch * batchKeys; i < min(n, (batch+1)*batchKeys); i++ {
				tx.Put(key(i), []byte(rowValue))
			}
			return nil
		})
		return err
	})
}

func (t *trial) storeRows() { t.storeAll(t.n, t.key) }

func (t *trial) storeTree() {
	t.storeAll(20*t.n, func(i int) []byte { return fmt.Appendf(t.key(i/20), "/%d", i) })
}

func (t *trial) storeValue() {
	done, err := t.admin.Put(t.ctx, t.key(0), []byte(document(t.n)), client.WithTTL(time.Hour))
	t.must(err)
	t.stamp = uint64(done.Timestamp)
}

// commitEach writes n keys in commits of their own, after t.stamp.
func (t *trial) commitEach(key func(int) []byte) {
	done, err := t.admin.Put(t.ctx, []byte("start"), nil)
	t.must(err)
	t.stamp = uint64(done.Timestamp)
	t.inParallel(t.n, func(i int) error {
		_, err := t.admin.Put(t.ctx, key(i), []byte(rowValue))
		return err
	})
}

func (t *trial) holdLocks() {
	t.inParallel(t.n, func(i int) error {
		_, err := t.admin.Group(fmt.Sprint("held", i)).TryLock(t.ctx, time.Hour)
		return err
	})
}

// stored returns a key as the cluster has it now.
func (t *trial) stored(i int) client.Pair {
	p, err := t.admin.Get(t.ctx, t.key(i), client.WithExpiry())
	t.must(err)
	return p
}

func (t *trial) checkCount(want int) {
	n, err := t.admin.Count(t.ctx, client.Prefix([]byte(t.prefix)))
	t.must(err)
	t.same("the number of stored keys", n, want)
}

// checkRows checks that a result has the rows of storeRows, in order.
func (t *trial) checkRows(r result) {
	t.same("the number of rows", len(r.Rows), t.n)
	for i, got := range r.Rows {
		if got.Key != data(t.key(i)) || got.Value != rowValue {
			t.failf("row %d through %s is %v", i, t.through, got)
		}
	}
}

func (t *trial) getValue() {
	rows := t.time(call{Op: "get", Keys: []data{data(t.key(0))}}).Rows
	t.same("the value is right", len(rows) == 1 && rows[0].Value == document(t.n), true)
}

func (t *trial) getRows() {
	keys := make([]data, t.n)
	for i := range keys {
		keys[i] = data(t.key(i))
	}
	t.checkRows(t.time(call{Op: "get", Keys: keys}))
}

func (t *trial) putValue(c call) {
	c.Op, c.Key, c.Value = "put", data(t.key(0)), document(t.n)
	t.stamp = t.time(c).Stamp
	p := t.stored(0)
	t.same("the version", uint64(p.Version), t.stamp)
	t.same("the value and the TTL are right", data(p.Value) == c.Value && p.Expires.IsZero() == (c.TTL == 0), true)
}

func (t *trial) renewTTL() {
	before := t.stored(0).Expires
	t.time(call{Op: "renew", Key: data(t.key(0)), TTL: hour + 1000*int64(t.handle())})
	t.same("the key expires later", t.stored(0).Expires.After(before), true)
}

func (t *trial) queryTTL() {
	t.same("the expiry time", t.time(call{Op: "ttl", Key: data(t.key(0))}).Number, t.stored(0).Expires.UnixMilli())
}

func (t *trial) addToAll(c call) {
	add := func(i int) call {
		c.Op, c.Key, c.Delta = "add", data(t.key(i)), 1
		return c
	}
	if t.sum++; t.n == 1 {
		t.same("the sum", t.time(add(0)).Number, t.sum)
	} else {
		t.timeTransaction(t.n, add)
	}
	t.same("the last counter", string(t.stored(t.n-1).Value), t.sum)
}

func (t *trial) putChecked() {
	t.sum++
	t.timeTransaction(t.n+1, func(i int) call {
		if i == t.n {
			return call{Op: "put", Key: data(t.key(i)), Value: data(fmt.Sprint(t.sum))}
		}
		return call{Op: "check", Key: data(t.key(i)), If: "exists"}
	})
	t.same("the value", string(t.stored(t.n).Value), t.sum)
}

func (t *trial) appendRows() {
	t.newPrefix()
	t.timeTransaction(t.n, func(int) call { return call{Op: "append", Key: t.prefix, Value: rowValue} })
	t.checkCount(t.n)
}

func (t *trial) estimateRows() {
	keys := int(t.time(call{Op: "estimate_size", Prefix: t.prefix}).Number)
	t.same("the estimate is within three standard errors", keys > t.n*46/100 && keys < t.n*154/100, true)
}

func (t *trial) deleteRows(op string) {
	t.newPrefix()
	t.storeRows()
	t.time(call{Op: op, Prefix: t.prefix})
	t.checkCount(0)
}

func (t *trial) listTree() {
	rows := t.time(call{Op: "list", Prefix: t.prefix}).Rows
	t.same("the number of directories", len(rows), t.n)
	t.same("the last directory", rows[t.n-1].Key, data(t.key(t.n-1))+"/")
}

func (t *trial) readHistory() {
	rows := t.time(call{Op: "history", Key: data(t.key(0))}).Rows
	t.same("the number of versions", len(rows), t.n)
	t.same("the newest version", rows[0].Version, uint64(t.stored(0).Version))
}

func (t *trial) replay() {
	var events result
	c := call{Op: "watch", Handle: t.handle(), Prefix: t.prefix, At: t.stamp}
	for ; len(events.Rows) < t.n; c.Op = "next" {
		c.Take = t.n - len(events.Rows)
		rows := t.time(c).Rows
		t.same("the watch continues", len(rows), c.Take)
		events.Rows = append(events.Rows, slices.DeleteFunc(rows, func(r row) bool { return r.Key == "" })...)
	}
	t.drivers[t.through].do(call{Op: "abandon", Handle: c.Handle})
	slices.SortFunc(events.Rows, func(a, b row) int { return strings.Compare(string(a.Key), string(b.Key)) })
	t.checkRows(events)
}

func (t *trial) useLease() {
	t.newPrefix()
	lease := t.time(call{Op: "grant", TTL: hour}).Lease
	for i := range t.n {
		t.time(call{Op: "put", Key: data(t.key(i)), Value: rowValue, Lease: lease})
	}
	t.checkCount(t.n)
	t.time(call{Op: "revoke", Lease: lease})
}

func (t *trial) useLock() {
	c := call{Op: "acquire", Name: "timed", Handle: t.handle(), TTL: hour}
	r := t.time(c)
	t.same("the token has grown", uint64(r.Number) > t.stamp, true)
	t.stamp = uint64(r.Number)
	c.Op, c.Lease, c.Fence = "release", r.Lease, t.stamp
	if t.time(c); stateless(t.through) { // the libraries revoke the lease of a lock themselves
		t.time(call{Op: "revoke", Lease: r.Lease})
	}
}

// importRows uses kvcli's command, and transactions in the other interfaces.
func (t *trial) importRows() {
	t.newPrefix()
	defer t.checkCount(t.n)
	if t.through != viaCLI {
		for first := 0; first < t.n; first += batchKeys {
			t.timeTransaction(min(batchKeys, t.n-first), func(i int) call {
				return call{Op: "put", Key: data(t.key(first + i)), Value: rowValue}
			})
		}
		return
	}
	var lines []byte
	for i := range t.n {
		lines = fmt.Appendf(lines, "{\"key\":%q,\"value\":%q}\n", t.key(i), string(rowValue))
	}
	file := filepath.Join(t.cluster.Dir, "import.jsonl")
	t.must(os.WriteFile(file, lines, 0o600))
	t.timeCommand("import", "--jsonl", file)
}

func (t *trial) exportRows() {
	if t.through == viaCLI {
		t.checkRows(t.timeCommand("export", string(t.prefix)))
	}
}

// decodeOnce fills a message in one pass over its JSON, as a program would. It fails for errors and base64.
func decodeOnce(body []byte, m any) error { return json.Unmarshal(body, m, apiJSON) }

var apiJSON = json.JoinOptions(json.RejectUnknownMembers(true), json.WithUnmarshalers(json.JoinUnmarshalers(
	fromString(func(s string) ([]byte, error) { return []byte(s), nil }),
	fromString(func(s string) (uint64, error) { return strconv.ParseUint(s, 10, 64) }),
	fromString(func(s string) (int64, error) { return strconv.ParseInt(s, 10, 64) }),
	wellKnown[*durationpb.Duration](), wellKnown[*timestamppb.Timestamp](),
)))

func fromString[T any](parse func(string) (T, error)) *json.Unmarshalers {
	return json.UnmarshalFromFunc(func(in *jsontext.Decoder, v *T) error {
		token, err := in.ReadToken()
		if err == nil {
			*v, err = parse(token.String())
		}
		return err
	})
}

func wellKnown[M proto.Message]() *json.Unmarshalers {
	return json.UnmarshalFunc(func(text []byte, m M) error { return protojson.Unmarshal(text, m) })
}
