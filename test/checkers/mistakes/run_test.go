package mistakes

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/child"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

// run is the execution of one seed. The workload's goroutines use only the ledger, the IDs, the
// atomic fields and report.
type run struct {
	t        *testing.T
	binaries cluster.Binaries
	seed     uint64
	rounds   int
	rng      *rand.Rand
	dir      string
	names    map[string]int // the last number that each prefix of a name was given
	journal  []string
	findings sync.Map // the text of the first finding with each format

	asEtcd, movedFromEtcd bool
	origin                origin
	ending                ending
	degraded              bool // a minority is down before each image, and each reboot is an outage
	size                  int  // the number of members on which the operator may rely
	machines              []*machine
	clusterID, etcdID     uint64 // etcdID is the cluster ID in the headers of etcd's API
	foreign               *image // a node of another cluster; nil until it is needed
	round

	ledger    ledger
	client    atomic.Pointer[client.Client]
	endpoints atomic.Pointer[[]*address]
	target    string // of the client
	writers   []*writer
	workload  sync.WaitGroup
	stopped   atomic.Bool // ends the workload early
	follower  follower
	backups   []backup
}

// round records the mistakes since the cluster was last known to be healthy.
type round struct {
	disturbed   bool    // the operator has no reason to believe that the cluster is healthy
	ran         []*disk // the disks that had a process
	crashes     []crash
	substitutes []*disk // empty, foreign and restored directories that were started
	lostDisks   int     // destroyed, rolled back or cloned
	forks       []fork
	detour      *detour
}

func newRun(t *testing.T, binaries cluster.Binaries, seed uint64, rounds int) *run {
	dir, err := os.MkdirTemp(os.Getenv(cluster.KeepVariable), fmt.Sprintf("kvd-mistakes-%d-", seed))
	if err != nil {
		t.Fatal(err)
	}
	// Any six consecutive seeds cover both commands with every size.
	r := &run{t: t, binaries: binaries, seed: seed, rounds: rounds, dir: dir, names: map[string]int{}, asEtcd: seed%2 == 0, size: []int{1, 3, 5}[seed%3]}
	r.degraded = seed%5 == 0 // otherwise a rollback would almost always meet a witness
	r.origin, r.ending = r.chooseLife()
	r.reseed(-1, 0)
	t.Cleanup(r.conclude) // runs last, when all processes have ended
	return r
}

// chooseLife returns how the cluster begins and ends. The moduli are coprime with each other and
// with those of newRun, so every combination occurs.
func (r *run) chooseLife() (origin, ending) {
	if r.size == 1 {
		return foundedWhole, abandoned
	}
	o := cmp.Or(map[uint64]origin{0: grownFromNode, 3: grownEmbedded, 4: grownFromNode, 5: grownEmbedded}[r.seed%7], foundedWhole)
	e := cmp.Or(map[uint64]ending{2: restored, 3: recovered, 5: restored, 7: recovered, 9: restored, 10: restored}[r.seed%11], abandoned)
	if o == grownEmbedded && r.asEtcd {
		o = grownFromNode
	}
	if e == restored && !r.asEtcd {
		e = recovered
	}
	return o, e
}

var panicLine = regexp.MustCompile(`(?m)^(panic|fatal error): .*`)

// conclude prints the finding, or else deletes the run's files.
func (r *run) conclude() {
	r.workload.Wait()
	logs, _ := filepath.Glob(filepath.Join(r.dir, "*.log")) // the pattern is valid
	for _, path := range logs {
		if text, _ := os.ReadFile(path); panicLine.Match(text) {
			r.report("%s shows a crash: %s", filepath.Base(path), panicLine.Find(text))
		}
	}
	journal := strings.Join(r.journal, "\n")
	var found []string
	for _, text := range r.findings.Range {
		found = append(found, fmt.Sprintf("FINDING in seed %d %s\n", r.seed, text))
	}
	if slices.Sort(found); len(found) > 0 {
		r.t.Errorf("%sThe logs and directories are in %s\nTo repeat it: test/checkers/soak.sh mistakes -seed=%d -rounds=%d\n%s", strings.Join(found, ""), r.dir, r.seed, r.rounds, journal)
		return
	}
	if *firstSeed != 0 {
		r.t.Log("\n" + journal)
	}
	if !r.t.Failed() && os.Getenv(cluster.KeepVariable) == "" {
		r.must(os.RemoveAll(r.dir))
	}
}

// clock is the time of day as the nodes log it.
const clock = "15:04:05.000"

func (r *run) note(format string, args ...any) {
	r.journal = append(r.journal, time.Now().Format(clock)+" "+fmt.Sprintf(format, args...))
}

// report records a finding. The run continues, so that one fault does not hide another.
func (r *run) report(format string, args ...any) {
	r.findings.LoadOrStore(format, "at "+time.Now().Format(clock)+": "+fmt.Sprintf(format, args...))
}

// fail ends the run with a finding, and keeps the cluster's own view beside the logs.
func (r *run) fail(format string, args ...any) {
	r.report(format, args...)
	for _, view := range []string{"status", "nodes", "partitions", "operators", "events"} {
		out, _ := r.cli(r.peers(), view, "--timeout=2s") // an outage is part of the view
		r.must(os.WriteFile(filepath.Join(r.dir, view+".jsonl"), out, 0o600))
	}
	r.t.FailNow()
}

// must ends the run on an error of the test's environment.
func (r *run) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

// await repeats try until it succeeds. An attempt gets a part of the timeout, so that one request
// to a stopped process does not use it up.
func (r *run) await(what string, try func(context.Context) error) {
	for end := time.Now().Add(*stepTimeout); ; time.Sleep(200 * time.Millisecond) {
		ctx, cancel := context.WithTimeout(r.t.Context(), *stepTimeout/8)
		err := try(ctx)
		cancel()
		if err == nil {
			return
		}
		if time.Now().After(end) {
			r.fail("waited in vain for %s: %v", what, err)
		}
	}
}

func (r *run) newName(prefix string) string {
	r.names[prefix]++
	return fmt.Sprint(prefix, r.names[prefix])
}

func (r *run) newPath(prefix string) string { return filepath.Join(r.dir, r.newName(prefix)) }

// process is a child process whose standard error goes to a log in the run's directory.
type process struct {
	*child.Process
	log string
	out bytes.Buffer // may be read once the process has ended
}

func (r *run) spawn(log string, env []string, program string, args ...string) *process {
	p := &process{log: filepath.Join(r.dir, log+".log")}
	cmd := exec.Command(program, args...)
	cmd.Env, cmd.Stdout = append(cluster.Environment(), env...), &p.out
	var err error
	p.Process, err = child.Start(cmd, child.Options{Log: p.log})
	r.must(err)
	r.t.Cleanup(p.Kill)
	return p
}

func (p *process) running() bool { return p != nil && p.Running() }

// exit describes how a process has ended.
func (p *process) exit() error {
	text, err := os.ReadFile(p.log)
	text = bytes.TrimSpace(text)
	return errors.Join(err, fmt.Errorf("%v: %s", p.State(), text[bytes.LastIndexByte(text, '\n')+1:]))
}

// end sends a signal and returns the exit code.
func (r *run) end(p *process, s syscall.Signal) int {
	r.must(p.Signal(s))
	code, err := p.Wait(*stepTimeout)
	if err != nil {
		_ = p.Signal(syscall.SIGQUIT) // for a dump of the goroutines
		r.fail("the process of %s got signal %d and %v", p.log, s, err)
	}
	return code
}

func (r *run) spawnCLI(log, target string, args ...string) *process {
	return r.spawn(log, nil, r.binaries.KVCLI, append([]string{"--target", target}, args...)...)
}

// cli runs kvcli to its end, and returns its output.
func (r *run) cli(target string, args ...string) ([]byte, error) {
	p := r.spawnCLI("kvcli", target, args...)
	if code, err := p.Wait(*stepTimeout); err != nil || code != 0 {
		p.Kill()
		return p.out.Bytes(), p.exit()
	}
	return p.out.Bytes(), nil
}

// awaitCLI repeats a command until it succeeds.
func (r *run) awaitCLI(target string, args ...string) (out []byte) {
	r.await("kvcli "+strings.Join(args, " "), func(context.Context) (err error) {
		out, err = r.cli(target, args...)
		return err
	})
	return out
}

// interruptCLI runs kvcli, and interrupts or kills it unless it is done by a random moment.
func (r *run) interruptCLI(target string, args ...string) (out []byte) {
	after, signal := r.moment(), pick(r, []syscall.Signal{syscall.SIGINT, syscall.SIGKILL})
	p := r.spawnCLI("kvcli", target, args...)
	_, _ = p.Wait(after) // end collects the result
	r.note("kvcli %s, with signal %d after %v: exit code %d", strings.Join(args, " "), signal, after, r.end(p, signal))
	return p.out.Bytes()
}

// moment returns a delay between the start of a fast command and the middle of a slow one.
func (r *run) moment() time.Duration { return 15 * time.Millisecond << r.rng.IntN(7) }
