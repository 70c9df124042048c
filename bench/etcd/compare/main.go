package main

import (
	"cmp"
	"context"
	"debug/buildinfo"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/kvd-db/kvd/bench/lab"
	"github.com/kvd-db/kvd/internal/load"
	"github.com/kvd-db/kvd/internal/load/machine"
	"github.com/kvd-db/kvd/kv"
)

func main() {
	lab.Main()
	// Servers are started by this thread, which lives as long as the process: see child.EndWithParent.
	runtime.LockOSThread()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	defer stop()
	if err := run(ctx, os.Args[1:], os.Stdout); err != nil {
		if errors.Is(err, flag.ErrHelp) {
			return
		}
		fmt.Fprintln(os.Stderr, "compare:", err)
		os.Exit(1)
	}
}

// parse reads the flags.
func parse(args []string) (settings, error) {
	var s settings
	var sides, rows, clients, only string
	f := flag.NewFlagSet("compare", flag.ContinueOnError)
	f.StringVar(&s.kvd, "kvd", "../../bin/kvd", "the kvd binary")
	f.StringVar(&s.baseline, "baseline", "", "mode: compare kvd with the `BINARY` of another build, in short turns. With -bad-day or -failover: also measure that build's failovers")
	f.BoolVar(&s.snapshotCost, "snapshot-cost", false, "mode, alone or with -baseline: compare the default snapshots of kvd's client with lazy ones, in short turns")
	f.StringVar(&s.etcdnode, "etcdnode", "", "the etcdnode binary (default: built by go build)")
	f.StringVar(&s.postgres, "postgres", "postgres", "the server binary of PostgreSQL 15 or newer; that side is skipped if it is missing")
	f.StringVar(&s.dir, "dir", os.TempDir(), "parent of the temporary directory for the servers' data")
	f.StringVar(&s.points, "points", "", "comma-separated points or groups to measure (default "+groupSpeed+", with -delay "+groupCloud+"): "+describeGroups())
	f.StringVar(&sides, "sides", "etcd,kvd,postgres", "the systems to measure, if the points use them")
	f.IntVar(&s.rounds, "rounds", 3, "rounds of each contender")
	f.Float64Var(&s.seconds, "seconds", 0, "measured length of a round (default 10), after a warm-up of a quarter of that, at most 3. With -bad-day: length of a sustained fault (default 15 to 60). With -contention, -orders and -overload, the default is 3")
	f.IntVar(&s.keys, "keys", 100_000, "number of keys to load")
	f.DurationVar(&s.rest, "rest", time.Second, "pause before each turn")
	f.StringVar(&s.markdown, "markdown", "", "write the tables to `FILE`")
	f.Float64Var(&s.scale, "scale", 1, "factor for the data size of the large points and -orders, such as 0.01 for a quick run")
	f.StringVar(&s.kvdFlags, "kvd-flags", "", "additional flags of kvd start, such as \"--memory-limit 512MiB\"; kvd etcd receives them as KVD_* variables")
	f.StringVar(&s.profile, "profile", "", "with -stages: write the sum of all CPU profiles to `FILE`")
	f.BoolVar(&s.stages, "stages", false, "profile kvd's nodes in each round of a workload, and print the CPU time per operation of the event loop, the applier and the log")
	f.BoolVar(&s.tls, "tls", false, "use TLS with client certificates on all connections of etcd and kvd, and skip PostgreSQL")
	f.BoolVar(&s.keep, "keep", false, "keep the directory with data and logs; with -bad-day, only the logs")
	f.DurationVar(&s.delay, "delay", 0, "run the client and each server on its own simulated host, with this one-way link delay, such as 0.5ms; needs Linux and root")
	f.IntVar(&s.failovers, "failover", 0, "mode: run the row kill of -bad-day with `N` kills, by default in one round")
	f.IntVar(&s.partitions, "partitions", 300, "with -failover: hash partitions of the keyspace of kvd's client")
	f.BoolVar(&s.badDay, "bad-day", false, "mode: inject slow disks, busy CPUs, lost leaders and restarts; slow disks need strace")
	f.StringVar(&rows, "rows", "", "with -bad-day: the situations to measure (default all): "+strings.Join(situationNames(), ",")+
		". With -contention: "+strings.Join(contestNames(contentionRows), ",")+". With -orders: "+strings.Join(contestNames(orderRows), ","))
	f.StringVar(&clients, "clients", "etcd,kvd", "with -bad-day: the client libraries that send the requests")
	f.IntVar(&s.stops, "stops", 10, "with -bad-day: how often the leader is killed, and how often it is frozen")
	f.BoolVar(&s.parallel, "parallel", false, "with -bad-day: run clusters side by side in the situations that need little CPU")
	f.StringVar(&s.tables, "tables", "", "mode: measure with fixed settings, and rewrite the marked tables in the Markdown `FILE`")
	f.StringVar(&only, "only", "", "with -tables: the tables to regenerate (default all): "+strings.Join(publishedNames(), ","))
	f.BoolVar(&s.contention, "contention", false, "mode: measure transactions on hot keys, on six kvd nodes with spread leaders")
	f.BoolVar(&s.orders, "orders", false, "mode: compare order entry, modeled on TPC-C, with PostgreSQL and two standbys")
	s.scalingFlags(f)
	s.overloadFlags(f)
	if err := f.Parse(args); err != nil {
		return s, err
	}
	s.sides, s.rows, s.clients = splitList(sides), splitList(rows), splitList(clients)
	s.only = splitList(only)
	if err := s.validateTables(f); err != nil {
		return s, err
	}
	if s.overload != "" {
		if err := s.configureOverload(givenFlags(f)); err != nil {
			return s, err
		}
	}
	if s.points == "" && s.delay > 0 {
		s.points = groupCloud
	}
	if s.paired() {
		s.pairedDefaults(f)
	}
	if s.contests() != nil {
		s.seconds = cmp.Or(s.seconds, contestSeconds)
	}
	if s.scaling != "" {
		s.seconds = cmp.Or(s.seconds, scalingSeconds)
	}
	if s.seconds == 0 && !s.badDay {
		s.seconds = 10
	}
	err := s.validate(f.Args())
	if s.failovers > 0 {
		s.selectKillRow(f)
	}
	return s, err
}

// selectKillRow turns -failover into the settings of -bad-day.
func (s *settings) selectKillRow(f *flag.FlagSet) {
	s.badDay, s.rows, s.stops = true, []string{"kill"}, s.failovers
	if !givenFlags(f)["rounds"] {
		s.rounds = 1
	}
}

// givenFlags returns the names of the flags on the command line.
func givenFlags(f *flag.FlagSet) map[string]bool {
	given := map[string]bool{}
	f.Visit(func(x *flag.Flag) { given[x.Name] = true })
	return given
}

// pairedDefaults replaces the defaults of the flags that were not given.
func (s *settings) pairedDefaults(f *flag.FlagSet) {
	given := givenFlags(f)
	if !given["rounds"] {
		s.rounds = pairedRounds
	}
	if !given["scale"] {
		s.scale = pairedScale
	}
	if !given["rest"] {
		s.rest = pairedRest
	}
	s.seconds = cmp.Or(s.seconds, pairedSeconds)
	s.points = cmp.Or(s.points, strings.Join([]string{groupSpeed, groupTransactions, groupEtcd}, ","))
}

// describeGroups names the points of each group.
func describeGroups() string {
	var all []string
	for _, g := range groups {
		all = append(all, g+" is "+strings.Join(namesOf(g), ","))
	}
	return strings.Join(all, "; ")
}

// given returns the number of selected modes.
func (m modes) given() (n int) {
	for _, is := range []bool{m.failovers > 0, m.badDay, m.contention, m.orders, m.scaling != "", m.overload != ""} {
		if is {
			n++
		}
	}
	return n
}

func (s settings) validate(rest []string) error {
	switch {
	case len(rest) > 0:
		return fmt.Errorf("unexpected argument %q: compare takes only flags", rest[0])
	case s.rounds < 1 || s.rounds > load.RoundsMax:
		return fmt.Errorf("-rounds is %d, but must be between 1 and %d", s.rounds, load.RoundsMax)
	case s.seconds < 0.1 && s.seconds != 0:
		return fmt.Errorf("-seconds is %v, but must be 0.1 or more", s.seconds)
	case s.profile != "" && !s.stages:
		return errors.New("-profile needs -stages")
	case s.stages && s.seconds < 1:
		return errors.New("-stages needs rounds of at least a second: raise -seconds")
	case s.scale <= 0 || s.scale > 1:
		return fmt.Errorf("-scale is %v, but must be more than 0 and at most 1", s.scale)
	case s.keys < 100:
		return fmt.Errorf("-keys is %d, but must be 100 or more", s.keys)
	case s.partitions < 1 || s.partitions > kv.HashPartitionsMax:
		return fmt.Errorf("-partitions is %d, but must be between 1 and %d", s.partitions, kv.HashPartitionsMax)
	case s.modes.given() > 1:
		return errors.New("-failover, -bad-day, -scaling, -overload, -contention and -orders are separate modes: choose one")
	case s.paired() && s.modes.given() > 0:
		return errors.New("-baseline and -snapshot-cost compare points, and cannot be combined with another mode, except -baseline with -bad-day or -failover")
	case s.failovers < 0:
		return errors.New("-failover must not be negative")
	case s.delay < 0 || s.delay > delayMax:
		return fmt.Errorf("-delay is %v, but must be between 0s and %v", s.delay, delayMax)
	case s.contests() != nil && (s.tls || !slices.Contains(s.sides, "kvd")):
		return errors.New("-contention and -orders measure kvd, without TLS: omit -tls and -sides")
	case s.delay > 0 && s.badDay:
		return errors.New("-bad-day runs on the loopback interface: omit -delay")
	case s.scaling != "" && (s.tls || s.delay > 0 || s.markdown != "" || !slices.Contains(s.sides, "kvd") || !slices.Contains(s.sides, "etcd")):
		return errors.New("-scaling selects its systems with -rows, and prints its tables: omit -sides, -tls, -delay and -markdown")
	case s.scaling != "" && !(s.quota >= quotaMin && scalingNodes*s.quota <= 0.75*float64(runtime.NumCPU())):
		return fmt.Errorf("-quota is %v, but must be at least %v, and %d nodes must leave a quarter of the CPUs to the client", s.quota, quotaMin, scalingNodes)
	case s.scaling != "" && (s.hot < 1 || s.hot > 100 || s.workers < 1 || s.workers > scalingKeys/2):
		return fmt.Errorf("-hot must be between 1 and 100, and -workers between 1 and %d", scalingKeys/2)
	case s.stops < 1:
		return fmt.Errorf("-stops is %d, but must be 1 or more", s.stops)
	case len(s.rows) > 0 && !s.badDay && s.scaling == "" && s.overload == "" && s.contests() == nil:
		return errors.New("-rows selects rows of -bad-day, -scaling, -overload, -contention or -orders: add one of them, or select with -points")
	case slices.ContainsFunc(s.clients, func(c string) bool { return c != clientEtcd && c != clientKvd }):
		return fmt.Errorf("-clients is %q: the clients are etcd and kvd", s.clients)
	}
	for _, side := range s.sides {
		if side != "etcd" && side != "kvd" && side != "postgres" {
			return fmt.Errorf("-sides: unknown side %q; the sides are etcd, kvd and postgres", side)
		}
	}
	if len(s.sides) == 0 {
		return errors.New("-sides is empty: choose among etcd, kvd and postgres")
	}
	return nil
}

// run parses the flags and runs the selected mode.
func run(ctx context.Context, args []string, out io.Writer) error {
	s, err := parse(args)
	if err != nil {
		return err
	}
	if s.tables != "" {
		return runTables(ctx, s, out)
	}
	return s.withEnvironment(ctx, out, func(about string, chosen []point) error {
		_, err := runMode(ctx, s, about, chosen, out)
		return err
	})
}

// withEnvironment completes s with the network, the directory and the binaries of a run, and calls
// measure with the report's header and the selected points. It then removes what it has created.
func (s *settings) withEnvironment(ctx context.Context, out io.Writer, measure func(about string, chosen []point) error) error {
	chosen, err := s.selectSides(out)
	if err != nil {
		return err
	}
	servers := nodes
	if s.contention {
		servers = contentionNodes
	}
	if s.network, err = newNetwork(servers, s.delay); err != nil {
		return err
	}
	defer s.network.close()
	dir, err := os.MkdirTemp(s.dir, "kvd-compare-")
	if err != nil {
		return err
	}
	if s.keep {
		fmt.Fprintf(out, "data and logs are kept in %s\n", dir)
	} else {
		defer os.RemoveAll(dir)
	}
	s.dir = dir
	if s.tls {
		if s.network.certs, err = makeCertificates(dir, s.network); err != nil {
			return err
		}
	}
	if err := s.binaries(ctx); err != nil {
		return err
	}
	about := s.about(ctx)
	links, err := s.network.enter()
	if err != nil {
		return err
	}
	about += links
	fmt.Fprint(out, about)
	return measure(about, chosen)
}

// runMode runs the selected mode. The modes that -tables uses also return a summary.
func runMode(ctx context.Context, s settings, about string, chosen []point, out io.Writer) (summary table, err error) {
	switch {
	case s.paired():
		err = runPaired(ctx, s, about, chosen, out)
	case s.badDay:
		summary, err = runBadDay(ctx, s, about, out)
	case s.contests() != nil:
		summary, err = runContests(ctx, s, about, out)
	case s.scaling != "":
		err = runScaling(ctx, s, out)
	case s.overload != "":
		err = runOverload(ctx, s, about, out)
	default:
		summary, err = runPoints(ctx, s, about, chosen, out)
	}
	return summary, err
}

// selectSides reduces s.sides to the sides that the run needs, and drops PostgreSQL if it is not
// installed. It returns the points that the remaining sides can measure.
func (s *settings) selectSides(out io.Writer) ([]point, error) {
	without := func(name string) []string {
		return slices.DeleteFunc(slices.Clone(s.sides), func(side string) bool { return side == name })
	}
	if s.scaling != "" && !s.measures("etcd") {
		s.sides = without("etcd")
	}
	if s.badDay || s.scaling != "" || s.overload != "" {
		s.sides = without("postgres")
		return nil, nil
	}
	if s.orders {
		var err error
		if s.sides = without("etcd"); slices.Contains(s.sides, "postgres") {
			if s.postgres, err = exec.LookPath(s.postgres); err != nil {
				err = fmt.Errorf("%w: name PostgreSQL's server with -postgres, or pass -sides kvd", err)
			}
		}
		return nil, err
	}
	if s.contention {
		s.sides = []string{"kvd"}
		return nil, nil
	}
	if s.paired() {
		chosen, err := choose(s.points, []string{"etcd", "kvd", "postgres"}) // keep all comparisons, which select the metrics
		s.sides = []string{"kvd"}
		return chosen, err
	}
	if s.tls {
		s.sides = without("postgres")
	}
	chosen, err := choose(s.points, s.sides)
	if err != nil {
		return nil, err
	}
	s.sides = s.needed(chosen)
	if !slices.Contains(s.sides, "postgres") {
		return chosen, nil
	}
	if s.postgres, err = exec.LookPath(s.postgres); err == nil {
		return chosen, nil
	}
	fmt.Fprintf(out, "postgres is skipped: %v: install PostgreSQL 15 or newer, or name its server with -postgres\n", err)
	s.sides = without("postgres")
	return choose(s.points, s.sides)
}

func runPoints(ctx context.Context, s settings, about string, chosen []point, out io.Writer) (table, error) {
	d := &benchmark{settings: s, out: out}
	defer d.stop()
	all, err := d.run(ctx, chosen)
	if len(all) > 0 {
		d.writeEnd(all)
		err = errors.Join(err, writeFile(s.markdown, d.markdownText(about, all)))
	}
	return d.summary(all), err
}

// needed returns the sides that the points use.
func (s settings) needed(chosen []point) []string {
	var names []string
	for _, name := range s.sides {
		if slices.ContainsFunc(chosen, func(p point) bool {
			return slices.ContainsFunc(p.contenders, func(c contender) bool { return c.side == name })
		}) {
			names = append(names, name)
		}
	}
	return names
}

// binaries checks that the server binaries exist, and builds etcdnode unless -etcdnode is given.
func (s *settings) binaries(ctx context.Context) error {
	var err error
	if slices.Contains(s.sides, "kvd") {
		if s.kvd, err = exec.LookPath(s.kvd); err != nil {
			return fmt.Errorf("the kvd binary: %w: build it with make build, or name it with -kvd", err)
		}
	}
	if s.baseline != "" {
		if s.baseline, err = exec.LookPath(s.baseline); err != nil {
			return fmt.Errorf("-baseline: %w", err)
		}
	}
	if !slices.Contains(s.sides, "etcd") {
		return nil
	}
	if s.etcdnode == "" {
		s.etcdnode = filepath.Join(s.dir, "etcdnode")
		c := exec.CommandContext(ctx, "go", "build", "-o", s.etcdnode, "github.com/kvd-db/kvd/bench/etcd/etcdnode")
		if output, err := c.CombinedOutput(); err != nil {
			return fmt.Errorf("building etcdnode: %w: %s: run compare in bench/etcd, or name the binary with -etcdnode", err, strings.TrimSpace(string(output)))
		}
	}
	if s.etcdnode, err = exec.LookPath(s.etcdnode); err != nil {
		return fmt.Errorf("the etcdnode binary: %w", err)
	}
	return nil
}

// about returns the report header: the date, the hardware and the server versions.
func (s settings) about(ctx context.Context) string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s; %s; %s\n", time.Now().UTC().Format("2006-01-02 15:04 UTC"), hardware(), runtime.Version())
	if s.tls {
		b.WriteString("TLS on all connections, with certificates of clients and peers\n")
	}
	if slices.Contains(s.sides, "kvd") {
		fmt.Fprintf(&b, "kvd: %s\n", kvdVersion(ctx, s.kvd))
	}
	if s.baseline != "" {
		fmt.Fprintf(&b, "baseline: %s\n", kvdVersion(ctx, s.baseline))
	}
	if slices.Contains(s.sides, "etcd") {
		fmt.Fprintf(&b, "etcd: %s\n", moduleVersions(s.etcdnode, "go.etcd.io/etcd/server/v3", "go.etcd.io/raft/v3", "go.etcd.io/bbolt", "google.golang.org/grpc"))
	}
	if slices.Contains(s.sides, "postgres") {
		version, err := exec.CommandContext(ctx, s.postgres, "--version").Output()
		if err != nil {
			version = []byte(err.Error())
		}
		fmt.Fprintf(&b, "postgres: %s\n", strings.TrimPrefix(strings.TrimSpace(string(version)), "postgres "))
	}
	return b.String()
}

func kvdVersion(ctx context.Context, binary string) string {
	version, err := exec.CommandContext(ctx, binary, "version").Output()
	if err != nil {
		return err.Error()
	}
	first, _, _ := strings.Cut(strings.TrimSpace(string(version)), "\n")
	return strings.TrimPrefix(first, "kvd ")
}

// hardware describes this machine in one line.
func hardware() string {
	h := machine.ReadHardware()
	return fmt.Sprintf("%d CPUs (%s), %d MiB, kernel %s", h.CPUs, h.CPUModel, h.MemoryBytes>>20, h.Kernel)
}

// moduleVersions returns the versions of the given modules in a binary's build information.
func moduleVersions(binary string, paths ...string) string {
	info, err := buildinfo.ReadFile(binary)
	if err != nil {
		return err.Error()
	}
	var parts []string
	for _, m := range info.Deps {
		if slices.Contains(paths, m.Path) {
			parts = append(parts, m.Path+" "+m.Version)
		}
	}
	return strings.Join(parts, ", ")
}
