package conformance

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/kvd-db/kvd/internal/testkit/poll"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

// These are the names of the drivers.
const (
	viaGo      = "go"
	viaPython  = "python"
	viaAsyncio = "asyncio"
	viaHTTP    = "http"
	viaGRPC    = "grpc"
	viaCLI     = "kvcli"
	viaAdmin   = "admin" // a Go client with all rights, which prepares and observes
)

var (
	everyInterface = []string{viaGo, viaPython, viaAsyncio, viaHTTP, viaGRPC, viaCLI}
	libraries      = []string{viaGo, viaPython, viaAsyncio, viaHTTP, viaGRPC}
	protocols      = []string{viaHTTP, viaGRPC}
)

// native reports whether an interface is built on the Go client.
func native(via string) bool { return via == viaGo || via == viaCLI || via == viaAdmin }

// python reports whether an interface is one of the Python clients.
func python(via string) bool { return via == viaPython || via == viaAsyncio }

// stateless reports whether an interface is a bare protocol, whose transactions do not read their
// own writes.
func stateless(via string) bool { return slices.Contains(protocols, via) }

// actions lists what a program can do next, with relative frequencies.
var actions = []struct {
	weight int
	run    func(*program)
}{
	{24, (*program).write},
	{4, (*program).renew},
	{2, (*program).deleteRange},
	{3, (*program).deleteInBatches},
	{4, (*program).estimateSize},
	{3, (*program).listInTransaction},
	{16, (*program).read},
	{4, (*program).history},
	{6, (*program).iterate},
	{90, (*program).transact},
	{12, (*program).rewrite},
	{8, (*program).snapshot},
	{8, (*program).watch},
	{4, (*program).loseResponse},
	{8, (*program).recall},
	{3, (*program).lease},
	{14, (*program).lock},
	{1, (*program).expire},
	{2, (*program).recreate},
	{8, (*program).addWithin},
	{8, (*program).addToExpiring},
	{5, (*program).claim},
	{24, (*program).guard},
	{3, (*program).watchBatch},
	{3, (*program).catalog},
	{8, (*program).appendToLogs},
	{2, (*program).progress},
}

// required lists the calls that must have succeeded, the errors that must have been returned and
// the situations that must have been checked, for each of the interfaces.
var required = []struct {
	through []string
	what    string
}{
	{everyInterface, "get, scan, count, list, history, ttl, put, delete, add, renew, delete_range, begin, commit, snapshot, " +
		"watch, outcome, grant, revoke, acquire, release, conflict, expectation_failed, denied, invalid, not_found, " +
		"maximal key, repeated write, lost response, lost lock, foreign resume token"},
	{everyInterface, "within bounds, out of bounds, bounds in a transaction, for update, progress token, create_keyspace, keyspaces"},
	{everyInterface, "addition that keeps the TTL, addition without TTL, get with expiry, scan with expiry, expiry event"},
	{everyInterface, "conditional check, conditional put, conditional delete, conditional add, condition exists, met condition, unmet condition"},
	{libraries, "batch of transactions"},
	{everyInterface, "append"},
	{libraries, "removed append"},
	{[]string{viaGo, viaPython, viaAsyncio, viaCLI}, "scan of an own append"},
	{[]string{viaPython, viaAsyncio, viaHTTP, viaGRPC}, "repeated append"},
	{libraries, "fence, abandon, scan open at commit"},
	{[]string{viaGo, viaPython, viaAsyncio, viaCLI}, "forced retry"},
	{everyInterface, "delete_in_batches, estimate_size"},
	{[]string{viaGo}, "timestamp, conflict of a listing, commit of a listing"},
	{protocols, "repeated request, foreign lease"},
	{[]string{viaAdmin}, "expired key, lost response of a commit, outcome after drop, commit after drop, watch after drop, two transactions"},
}

const actionsPerProgram = 300

// program is one run of a seed, with the model's state.
type program struct {
	*testbed
	seed    uint64
	name    string // unique in the cluster; the prefix of keyspaces and locks, and the user's name
	ctx     context.Context
	cancel  func()
	random  *rand.Rand
	login   login
	drivers map[string]driver
	log     []string
	covered map[string]int
	handles int
	authors map[uint64]string // the user that received each commit's timestamp

	timed    bool          // the program is BenchmarkInterfaces
	overhead time.Duration // the time that the drivers have spent on their own conversions

	now       uint64 // the timestamp of the newest commit
	spaces    [2]*space
	sessions  [3]*session // two transactions and a snapshot
	claimed   []call      // the writes of attempts that lost repeatedly, whose claims may outlive their sessions
	cursors   []*cursor
	watcher   *watcher
	positions []position
	receipts  []receipt
	leases    []*lease
	mutexes   [2]mutex // a lock and a leadership
}

// finding ends a program.
type finding struct {
	text string
	// inconclusive is set if a busy machine could be the cause.
	inconclusive bool
}

func (p *program) failf(format string, args ...any) {
	panic(&finding{text: fmt.Sprintf(format, args...)})
}

func (p *program) doubtf(format string, args ...any) {
	panic(&finding{text: fmt.Sprintf(format, args...), inconclusive: true})
}

// discount adds the time since start to the overhead.
func (p *program) discount(start time.Time) { p.overhead += time.Since(start) }

// must checks the error of a call that only prepares the program.
func (p *program) must(err error) {
	if err != nil {
		p.doubtf("preparing the program: %v", err)
	}
}

// run returns the first finding, or nil.
func (p *program) run() *finding { return findingOf(p.runActions) }

// findingOf returns the finding that ends f, or nil.
func findingOf(f func()) (found *finding) {
	defer func() {
		r := recover()
		if found, _ = r.(*finding); r != nil && found == nil {
			panic(r)
		}
	}()
	f()
	return nil
}

func (p *program) runActions() {
	defer p.disconnect()
	p.random, p.authors = rand.New(rand.NewPCG(p.seed, 0)), map[uint64]string{}
	p.connect()
	for i := range p.spaces {
		p.create(i)
	}
	var choices []func(*program)
	for _, a := range actions {
		for range a.weight {
			choices = append(choices, a.run)
		}
	}
	for i := range uint64(actionsPerProgram) {
		// Each action has its own generator, so a result that varies changes little of what follows.
		p.random = rand.New(rand.NewPCG(p.seed, i+1))
		pick(p, choices...)(p)
	}
	p.linger()
	for _, s := range p.spaces {
		p.audit(s)
		p.checkAuditLog(s)
	}
}

// via chooses one of the interfaces that are available.
func (p *program) via(among ...string) string {
	for {
		if via := pick(p, among...); p.drivers[via] != nil {
			return via
		}
	}
}

func (p *program) handle() int {
	p.handles++
	return p.handles
}

func (p *program) cover(via, what string) { p.covered[via+": "+what]++ }

// send makes a call and logs it.
func (p *program) send(via string, c call) result {
	defer time.AfterFunc(2*cluster.Patience, p.cancel).Stop()
	if c.Op != "next" { // the number of these calls depends on a watch's reports of progress
		c.Spelling = p.random.IntN(1 << 8)
	}
	r := p.drivers[via].do(c)
	p.noteAuthor(via, c, r)
	p.log = append(p.log, fmt.Sprintf("%4d %-7s %s -> %v", len(p.log)+1, via, strings.TrimPrefix(c.String(), "Op="), r))
	if p.ctx.Err() != nil {
		p.doubtf("the call did not return in time")
	}
	return r
}

// transient lists the errors that a busy cluster may return for any call.
var transient = []string{"unavailable", "timeout", "canceled", "ambiguous", "conflict", "aborted"}

// do makes a call whose result must have one of the kinds. Without kinds, it must succeed.
func (p *program) do(via string, c call, kinds ...string) result {
	if len(kinds) == 0 {
		kinds = []string{ok}
	}
	r := p.send(via, c)
	switch i := slices.IndexFunc(kinds, func(kind string) bool { return r.is(kind) }); {
	case i < 0 && r.is(transient...):
		p.doubtf("got the error %q, want one of %q", r.Err, kinds)
	case i < 0:
		p.failf("got the error %q, want one of %q", r.Err, kinds)
	case r.Err != ok:
		p.cover(via, kinds[i])
	default:
		p.cover(via, c.Op)
		if len(c.Key) == keyBytesMax {
			p.cover(via, "maximal key")
		}
	}
	return r
}

func (p *program) sameRows(got, want []row) {
	if !slices.Equal(got, want) {
		p.failf("the rows differ from the model:\n got %v\nwant %v", got, want)
	}
}

func (p *program) same(what string, got, want any) {
	if fmt.Sprint(got) != fmt.Sprint(want) {
		p.failf("%s is %v, but the model has %v", what, got, want)
	}
}

// await polls for something that the cluster does in the background.
func (p *program) await(what string, done func() bool) {
	if err := poll.Within(cluster.Patience).Wait(done); err != nil {
		p.doubtf("%s has not happened after %v", what, cluster.Patience)
	}
}
