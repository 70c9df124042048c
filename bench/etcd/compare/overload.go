package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
)

const (
	overloadSeconds    = 3
	overloadSecondsMax = 120
	multipleMax        = 100
)

// The cases of -overload, which -rows selects.
const (
	caseSteps   = "steps"
	casePause   = "pause"
	caseCommits = "commits"
	caseScans   = "scans"
)

var overloadCases = []string{caseSteps, casePause, caseCommits, caseScans}

func (s *settings) overloadFlags(f *flag.FlagSet) {
	f.StringVar(&s.overload, "overload", "", "mode: offer multiples of the capacity in an open loop, and write overload.md and overload.svg to `DIR`; needs Linux and root. "+
		"-sides selects among "+strings.Join(subjectNames(), ",")+", and -rows among "+strings.Join(overloadCases, ","))
	f.IntVar(&s.attempts, "attempts", attemptsMax, "with -overload: how often the application tries a request")
	f.Float64Var(&s.capacity, "capacity", 0, "with -overload: the capacity in requests per second, so that two builds get the same load (default: measured)")
	s.multiples = []float64{0.5, 0.7, 1, 2, 5, 10}
	f.Func("multiples", "with -overload: the `LIST` of offered loads, as multiples of the capacity (default 0.5,0.7,1,2,5,10)", func(list string) error {
		s.multiples = nil
		for _, word := range splitList(list) {
			m, err := strconv.ParseFloat(word, 64)
			if err != nil || !(m > 0 && m <= multipleMax) {
				return fmt.Errorf("%q is not a number above 0 and up to %d", word, multipleMax)
			}
			s.multiples = append(s.multiples, m)
		}
		slices.Sort(s.multiples)
		if s.multiples = slices.Compact(s.multiples); len(s.multiples) == 0 {
			return errors.New("the list is empty")
		}
		return nil
	})
}

// configureOverload applies the defaults of -overload and checks its flags. It turns the names in
// s.sides into s.subjects, and leaves the systems that they need.
func (s *settings) configureOverload(given map[string]bool) error {
	if !given["rounds"] {
		s.rounds = 1
	}
	if !given["sides"] {
		s.sides = subjectNames()
	}
	s.seconds = cmp.Or(s.seconds, overloadSeconds)
	names := s.sides
	s.sides = nil
	for _, name := range names {
		i := slices.Index(subjectNames(), name)
		if i < 0 {
			return fmt.Errorf("-sides: unknown side %q; with -overload, the sides are %s", name, strings.Join(subjectNames(), ","))
		}
		x := subjects[i]
		if given["quota"] {
			x.quota = s.quota
		}
		s.subjects, s.sides = append(s.subjects, x), append(s.sides, x.system)
	}
	switch {
	case slices.ContainsFunc(s.rows, func(row string) bool { return !slices.Contains(overloadCases, row) }):
		return fmt.Errorf("-rows is %q, but the cases of -overload are %s", s.rows, strings.Join(overloadCases, ","))
	case !slices.ContainsFunc(s.subjects, s.measuresSubject):
		return errors.New("none of the selected sides has a selected case: change -sides or -rows")
	case s.tls || s.delay > 0:
		return errors.New("-overload runs in plaintext on the loopback interface: omit -tls and -delay")
	case !(s.quota >= quotaMin):
		return fmt.Errorf("-quota is %v, but must be at least %v", s.quota, quotaMin)
	case s.attempts < 1 || s.attempts > attemptsMax:
		return fmt.Errorf("-attempts is %d, but must be between 1 and %d", s.attempts, attemptsMax)
	case !(s.capacity >= 0 && s.capacity <= arrivalRateMax):
		return fmt.Errorf("-capacity is %v, but must be between 0 and %d", s.capacity, arrivalRateMax)
	case !(s.seconds <= overloadSecondsMax):
		return fmt.Errorf("-seconds is %v, but must be at most %d with -overload", s.seconds, overloadSecondsMax)
	}
	return nil
}

func (s settings) measuresSubject(x subject) bool { return slices.ContainsFunc(x.cases, s.measures) }

// runOverload implements -overload. Each subject gets a new cluster in each round. If one fails, the
// others are still measured and published.
func runOverload(ctx context.Context, s settings, about string, out io.Writer) (err error) {
	if err := os.MkdirAll(s.overload, 0o755); err != nil {
		return err
	}
	if s.groups, err = openGroups(); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.groups.close()) }()
	// The generator's CPU time limits the offered load, so it trades memory for fewer collections.
	defer debug.SetGCPercent(debug.SetGCPercent(400))
	var all overloadResults
	for round := 1; round <= s.rounds; round++ {
		for _, x := range s.subjects {
			if !s.measuresSubject(x) || ctx.Err() != nil {
				continue
			}
			fmt.Fprintf(out, "round %d of %s\n", round, x.name)
			r := &overloadRun{subject: x, out: out}
			if failure := r.measure(ctx, s); failure != nil {
				err = errors.Join(err, fmt.Errorf("%s: %w", x.name, failure))
			}
			all = append(all, r.results...)
		}
	}
	return errors.Join(err, all.publish(s, about, out))
}
