package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/kvd-db/kvd/client"
)

// contest is a row of -contention or -orders.
type contest struct {
	name, title string
	// spread selects a cluster that spreads its leaders, and spreads them again before each turn. Otherwise
	// the cluster has its default settings, and places the leaders itself.
	spread bool
	// prepare loads the data. It returns the measured entrant, followed by its reference, if any.
	prepare func(ctx context.Context, r *contestRun) ([]entrant, error)
}

// entrant is a closed loop of transactions. The entrants of a contest take turns.
type entrant struct {
	label   string
	space   string // kvd's keyspace; empty for PostgreSQL
	workers int
	beside  int // further workers, numbered after the others, of which only the failures count
	worker  func(round, number int) transaction
	check   func(ctx context.Context) error // verifies the data after the last round
}

// transaction runs a worker's next transaction.
type transaction func(ctx context.Context) (attempts int, err error)

// contests returns the rows of the selected mode, or nil if it is neither -contention nor -orders.
func (m modes) contests() []contest {
	switch {
	case m.contention:
		return contentionRows
	case m.orders:
		return orderRows
	}
	return nil
}

// contestSeconds is the default length of a turn's measured window.
const contestSeconds = 3

func contestNames(all []contest) (names []string) {
	for _, c := range all {
		names = append(names, c.name)
	}
	return names
}

// clientHandles is the number of kvd clients that the workers share. Each has its own connections,
// and learns of hot keys on its own, as a separate process would.
const clientHandles = 4

// contestRun holds the clusters of -contention or -orders.
type contestRun struct {
	*benchmark
	native  *kvdSide      // that of the current row
	sql     *postgresSide // nil unless PostgreSQL is measured
	handles []*client.Client
}

// runContests implements -contention and -orders. A row that fails does not stop the others.
func runContests(ctx context.Context, s settings, about string, out io.Writer) (table, error) {
	all := s.contests()
	for _, name := range s.rows {
		if !slices.Contains(contestNames(all), name) {
			return table{}, fmt.Errorf("-rows: unknown row %q; the rows are %s", name, strings.Join(contestNames(all), ", "))
		}
	}
	r := &contestRun{benchmark: &benchmark{settings: s, out: out}}
	defer r.close()
	if err := r.open(ctx); err != nil {
		return table{}, err
	}
	t := table{head: []string{"Workload", "Commits/s", "Ratio", "Range", "Attempts per commit", "Most attempts", "Failures"}}
	var errs []error
	for _, c := range all {
		if !s.measures(c.name) {
			continue
		}
		fmt.Fprintf(out, "\n%s: %s\n", c.name, c.title)
		cells, err := r.measureContest(ctx, c)
		if ctx.Err() != nil {
			return t, errInterrupted
		}
		if err != nil {
			fmt.Fprintf(out, "%s FAILED: %v\n", c.name, err)
			cells, errs = []string{"-", "-", "-", "-", "-", "FAILED"}, append(errs, fmt.Errorf("%s: %w", c.name, err))
		}
		t.rows = append(t.rows, append([]string{c.title}, cells...))
	}
	fmt.Fprintf(out, "\nmedians of %d rounds of %v s\n", s.rounds, s.seconds)
	t.writeText(out)
	var b strings.Builder
	t.writeMarkdown(&b)
	return t, errors.Join(append(errs, writeFile(s.markdown, about+"\n"+b.String()))...)
}

// open starts PostgreSQL, if it is measured.
func (r *contestRun) open(ctx context.Context) (err error) {
	if !slices.Contains(r.sides, "postgres") {
		return nil
	}
	if r.sql, err = startReplicatedPostgres(ctx, r.network, r.postgres, r.dir); err != nil {
		return fmt.Errorf("starting postgres: %w", err)
	}
	r.order = append(r.order, r.sql)
	return nil
}

// connect selects the kvd cluster of a row, and starts it if necessary.
func (r *contestRun) connect(ctx context.Context, c contest) error {
	kvd := kvdHash
	if c.spread {
		kvd = kvd.spread()
	}
	started, err := r.start(ctx, kvd)
	if err != nil {
		return err
	}
	r.disconnect()
	r.native = started.(*kvdSide)
	for range clientHandles {
		c, err := r.native.newClient(ctx, "")
		if err != nil {
			return err
		}
		r.handles = append(r.handles, c)
	}
	return nil
}

func (r *contestRun) disconnect() {
	for _, c := range r.handles {
		_ = c.Close()
	}
	r.handles = nil
}

func (r *contestRun) close() {
	r.disconnect()
	r.stop()
}

// measureContest runs all rounds of a contest and verifies its data. It returns the row's figures.
func (r *contestRun) measureContest(ctx context.Context, c contest) ([]string, error) {
	if err := r.connect(ctx, c); err != nil {
		return nil, err
	}
	entrants, err := c.prepare(ctx, r)
	if err != nil {
		return nil, err
	}
	turns := make([][]turnCounts, len(entrants))
	for round := range r.rounds {
		for i, e := range entrants {
			t, err := r.takeTurn(ctx, e, round, c.spread && e.space != "")
			if err != nil {
				return nil, fmt.Errorf("%s, round %d: %w", e.label, round+1, err)
			}
			turns[i] = append(turns[i], t)
		}
	}
	ctx, cancel := context.WithTimeout(ctx, checkMax)
	defer cancel()
	for _, e := range entrants {
		if err := e.check(ctx); err != nil {
			return nil, fmt.Errorf("checking the data of %s: %w", e.label, err)
		}
	}
	return contestCells(turns), nil
}

// checkMax bounds the checks of a contest, which read all its data.
const checkMax = 5 * time.Minute

func (r *contestRun) takeTurn(ctx context.Context, e entrant, round int, spread bool) (t turnCounts, err error) {
	if spread {
		err = retry(ctx, "spreading the leaders", func(ctx context.Context) error { return r.native.spreadSpace(ctx, e.space) })
	}
	writeBack()
	if err := cmp.Or(err, r.awaitIdle(ctx)); err != nil {
		return t, err
	}
	t = e.run(ctx, round, time.Duration(r.seconds*float64(time.Second)))
	fmt.Fprintf(r.out, "  round %d  %-13s %s", round+1, e.label, t)
	if e.space != "" {
		fmt.Fprintf(r.out, "  leaders %s", r.native.leaders(ctx, e.space))
		if m, err := r.native.client.Admin().Topology(ctx, e.space); err == nil {
			fmt.Fprintf(r.out, ", the core's on node %d", r.native.memberOf(m.CoreLeader)+1)
		}
	}
	if spread {
		err = r.native.checkSpread(ctx, e.space)
	}
	fmt.Fprintln(r.out)
	if t.firstErr != nil {
		fmt.Fprintf(r.out, "           first failure: %v\n", t.firstErr)
	}
	for _, s := range r.order {
		err = errors.Join(err, s.processes().checkAlive())
	}
	return t, errors.Join(err, t.corruption)
}

// contestCells summarizes the turns of each entrant. The most attempts and the failures cover all
// rounds, and the other figures are medians.
func contestCells(turns [][]turnCounts) []string {
	var o outcome
	var rates, attempts, most, failures []string
	for _, own := range turns {
		var rounds []figures
		worst, failed := 0, 0
		for _, t := range own {
			rounds = append(rounds, figures{opsPerSecond: t.rate, attemptsPerTx: t.attemptsPerCommit()})
			worst, failed = max(worst, t.most), failed+t.failures
		}
		m := medians(rounds)
		o.rounds, o.medians = append(o.rounds, rounds), append(o.medians, m)
		rates, attempts = append(rates, format(m[opsPerSecond])), append(attempts, format(m[attemptsPerTx]))
		most, failures = append(most, fmt.Sprint(worst)), append(failures, fmt.Sprint(failed))
	}
	quotient, span := "-", "-"
	if len(turns) > 1 {
		quotient = format(ratio(o.medians[0][opsPerSecond], o.medians[1][opsPerSecond]))
		span = formatRange(comparison{metric: opsPerSecond, to: 1}.ratioRange(o))
	}
	both := func(cells []string) string { return strings.Join(cells, " against ") }
	return []string{both(rates), quotient, span, both(attempts), both(most), both(failures)}
}
