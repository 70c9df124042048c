package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/kvd-db/kvd/internal/load/machine"
)

// The client libraries that -bad-day can use.
const (
	clientEtcd = "etcd"
	clientKvd  = "kvd"
)

// plannedRun is one situation on one cluster, which all of the given clients load at once.
type plannedRun struct {
	situation *situation
	side      string
	clients   []string
}

// planBadDay returns the runs of one round. The runs of a batch take place at the same time.
func planBadDay(s settings) (batches [][]plannedRun, err error) {
	chosen, err := chooseSituations(s.rows)
	if err != nil {
		return nil, err
	}
	previous := ""
	for _, sit := range chosen {
		for _, run := range runsOf(sit, s) {
			if s.parallel && sit.batch != "" && sit.batch == previous {
				batches[len(batches)-1] = append(batches[len(batches)-1], run)
			} else {
				batches = append(batches, []plannedRun{run})
			}
			previous = sit.batch
		}
	}
	if len(batches) == 0 {
		return nil, errors.New("-sides and -clients leave nothing to measure: only etcd's client can connect to etcd")
	}
	return batches, nil
}

// runsOf returns the runs of one situation. The baseline runs only in failovers.
func runsOf(sit *situation, s settings) (runs []plannedRun) {
	sides := slices.Clone(s.sides)
	if s.baseline != "" && sit.failover {
		sides = append(sides, sideBaseline)
	}
	for _, side := range sides {
		clients := slices.DeleteFunc(slices.Clone(s.clients), func(c string) bool { return side == "etcd" && c != clientEtcd })
		perRun := max(1, len(clients))
		if sit.crowd > 0 {
			perRun = 1 // two crowds at once would double the load
		}
		for some := range slices.Chunk(clients, perRun) {
			runs = append(runs, plannedRun{sit, side, some})
		}
	}
	return runs
}

// runBadDay measures all rounds and prints the tables, and returns their summary. A run that fails
// does not stop the others.
func runBadDay(ctx context.Context, s settings, about string, out io.Writer) (table, error) {
	batches, err := planBadDay(s)
	if err != nil {
		return table{}, err
	}
	if slices.ContainsFunc(slices.Concat(batches...), func(p plannedRun) bool { return p.situation.syncs.delay > 0 }) {
		if _, err := exec.LookPath("strace"); err != nil {
			return table{}, fmt.Errorf("slow disks need strace: %w: install strace 5.3 or newer, or select other rows with -rows", err)
		}
	}
	var all []observation
	var errs []error
	for round := 1; round <= s.rounds && ctx.Err() == nil; round++ {
		for _, batch := range batches {
			seen := runBatch(ctx, s, batch, round, out)
			if ctx.Err() != nil {
				errs = append(errs, errInterrupted)
				break
			}
			for _, o := range seen {
				fmt.Fprintf(out, "round %d  %v\n", round, o)
				if err := o.check(); err != nil {
					errs = append(errs, fmt.Errorf("%v: %w", o.row, err))
				}
			}
			all = append(all, seen...)
		}
	}
	tables := badDayTables(all)
	fmt.Fprintf(out, "\n%s", tables)
	return badDaySummary(all), errors.Join(append(errs, writeFile(s.markdown, "# A bad day\n\n"+about+"\n"+tables))...)
}

// runBatch takes all its runs through each phase together, so that no cluster starts or stops
// while another one is measured.
func runBatch(ctx context.Context, s settings, batch []plannedRun, round int, out io.Writer) (seen []observation) {
	runs := make([]*faultRun, len(batch))
	for i, p := range batch {
		runs[i] = &faultRun{plannedRun: p, settings: s}
		runs[i].settings.dir = filepath.Join(s.dir, fmt.Sprintf("%s.%s.%s.%d", p.situation.name, p.side, strings.Join(p.clients, "+"), round))
	}
	each := func(phase func(*faultRun, context.Context) error) {
		var group sync.WaitGroup
		for _, r := range runs {
			if r.failure == nil {
				group.Go(func() { r.failure = phase(r, ctx) })
			}
		}
		group.Wait()
	}
	began := time.Now()
	each((*faultRun).start)
	writeBack()
	busyBefore, totalBefore, _ := machine.CPUTime() // zero if the system does not report it
	each((*faultRun).perform)
	busy, total, _ := machine.CPUTime()
	each((*faultRun).audit)
	for _, r := range runs {
		seen = append(seen, r.observations()...)
		r.close()
	}
	fmt.Fprintf(out, "round %d  %d clusters in %.0f s; the CPUs were %s %% busy under load\n", round, len(runs), time.Since(began).Seconds(),
		format(100*ratio((busy-busyBefore).Seconds(), (total-totalBefore).Seconds())))
	return seen
}

// removeData leaves only the logs in the directory of a run: a round writes gigabytes of data.
func removeData(dir string) {
	entries, _ := os.ReadDir(dir) // the run may have failed before it had a directory
	for _, e := range entries {
		if e.IsDir() {
			_ = os.RemoveAll(filepath.Join(dir, e.Name()))
		}
	}
}
