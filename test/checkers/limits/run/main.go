// Command run builds kvd with limits that a seed can shrink, and runs checkers on it. Run it from
// the module's root:
//
//	go run ./test/checkers/limits/run -duration 15m sim conformance
//	go run ./test/checkers/limits/run -seed 7 -reduce sim
//
// Each seed runs in processes of its own, and chooses both the limits and the checker's workload.
package main

import (
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/kvd-db/kvd/test/checkers/limits"
	"github.com/kvd-db/kvd/test/checkers/limits/chosen"
)

var (
	firstSeed = flag.Uint64("seed", 0, "the first seed (default: a fresh one)")
	seeds     = flag.Uint64("seeds", 1, "run at least this many seeds of each checker")
	duration  = flag.Duration("duration", 0, "start further seeds of each checker for this long")
	scenario  = flag.String("scenario", "", "the simulator's scenario (default: the seed chooses)")
	reduce    = flag.Bool("reduce", false, "repeat a finding to learn which of the limits it needs; reliable only in the simulator")
	mutant    = flag.String("mutant", "", "enable this planted bug, and succeed only if a seed finds it")
	folder    = flag.String("bin", "bin/_limits", "the directory of the test build")
	prebuilt  = flag.Bool("prebuilt", false, "use the test build of an earlier run")
)

func main() {
	flag.Parse()
	if err := run(flag.Args()); err != nil {
		fmt.Fprintln(os.Stderr, "limits:", err)
		os.Exit(1)
	}
}

func run(names []string) error {
	selected, err := findCheckers(names)
	if err != nil {
		return err
	}
	table, err := limits.Load()
	if err != nil {
		return err
	}
	if err := build(table, selected); err != nil {
		return err
	}
	if *firstSeed == 0 {
		*firstSeed = 1 + rand.Uint64N(1e9)
	}
	for _, c := range selected {
		err = errors.Join(err, check(table, c))
	}
	return err
}

// check runs the seeds of one checker. It continues after a finding.
func check(table *limits.Table, c checker) error {
	start := time.Now()
	var count, findings uint64
	for ; count < *seeds || time.Since(start) < *duration; count++ {
		seed := *firstSeed + count
		j, err := c.job(seed)
		if err != nil {
			return err
		}
		values, began := j.legal(table.Choose(seed, max(c.scale, 1))), time.Now()
		output, err := j.run(values, *mutant)
		if err == nil {
			fmt.Printf("ok   %s seed %d with %d limits in %.0f s\n", j.name, seed, len(values), time.Since(began).Seconds())
			continue
		}
		if *reduce {
			values, output = reduced(j, values, output)
		}
		fmt.Printf("%sFAIL %s seed %d: %v\nrun it again: %s='%s' %s\n", output, j.name, seed, err, chosen.Variable, strings.Join(values, " "), j)
		if *mutant != "" {
			if _, err := j.run(values, ""); err != nil {
				return fmt.Errorf("seed %d also fails without %s", seed, *mutant)
			}
			fmt.Printf("%s is caught after %d seeds\n", *mutant, count+1)
			return nil
		}
		findings++
	}
	fmt.Printf("%s: %d seeds from %d in %v, %d findings\n", c.name, count, *firstSeed, time.Since(start).Round(time.Second), findings)
	switch {
	case *mutant != "" && count > 0:
		return fmt.Errorf("%s has missed %s", c.name, *mutant)
	case findings > 0:
		return fmt.Errorf("%s has findings: see the reports above", c.name)
	}
	return nil
}

// reduced drops ever smaller parts of the values, for as long as the job still fails.
func reduced(j job, values []string, output []byte) ([]string, []byte) {
	for size := len(values); size > 0; size /= 2 {
		for i := 0; i < len(values); {
			rest := slices.Concat(values[:i], values[min(i+size, len(values)):])
			if out, err := j.run(rest, *mutant); err != nil {
				values, output = rest, out
			} else {
				i += size
			}
		}
	}
	return values, output
}
