package conformance

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

var (
	onlySeed = flag.Uint64("seed", 0, "run only this seed, and print its program")
	seeds    = flag.Int("seeds", 1, "with -seed, run this many consecutive seeds")
	duration = flag.Duration("duration", 0, "run fresh seeds for this long")
	onePort  = flag.Bool("one-port", false, "reach the nodes only through one forwarded port; needs root on Linux")
)

const (
	// seedsAtOnce is the number of concurrent programs, which overlap their waits for expiries.
	seedsAtOnce = 4
	// seedsPerRound is the number of seeds after which a long run replaces its clusters.
	seedsPerRound = 60
)

// TestConformance runs the first seeds until they have covered everything, or as the flags say.
func TestConformance(t *testing.T) {
	s := newSuite(t)
	switch {
	case *onlySeed != 0 && *seeds > 1:
		s.round(t, *onlySeed, func(started int) bool { return started < *seeds })
		return
	case *onlySeed != 0:
		p, found := newTestbed(t, userOf(*onlySeed) != anonymous, s.python).runSeed(*onlySeed)
		if found != nil {
			t.Fatal(p.report(found))
		}
		t.Log("\n" + strings.Join(p.log, "\n"))
		return
	case *duration == 0:
		s.round(t, 1, func(started int) bool { return started < seedsPerRound && len(s.missing()) > 0 })
	}
	for end := time.Now().Add(*duration); time.Now().Before(end) && !t.Failed(); {
		from := 1 + rand.Uint64N(1e12)
		t.Run(fmt.Sprint(from), func(t *testing.T) {
			s.round(t, from, func(started int) bool {
				return started < seedsPerRound && (time.Now().Before(end) || len(s.missing()) > 0)
			})
		})
	}
	t.Logf("%d programs made %d calls", s.programs, s.calls)
	if missing := s.missing(); len(missing) > 0 && !t.Failed() {
		t.Errorf("no program has covered:\n%s", strings.Join(missing, "\n"))
	}
}

// suite adds up what the programs have covered.
type suite struct {
	python          []string // the Python clients that can run here
	mu              sync.Mutex
	covered         map[string]int
	programs, calls int
}

func newSuite(t *testing.T) *suite { return &suite{python: havePython(t), covered: map[string]int{}} }

// round runs consecutive seeds on new clusters, for as long as more returns true and none has a
// finding. It holds s.mu while it calls more.
func (s *suite) round(t *testing.T, from uint64, more func(started int) bool) {
	beds := map[bool]*testbed{false: newTestbed(t, false, s.python), true: newTestbed(t, true, s.python)}
	var workers sync.WaitGroup
	started := 0
	for range seedsAtOnce {
		workers.Go(func() {
			s.mu.Lock()
			for more(started) && !t.Failed() {
				seed := from + uint64(started)
				started++
				s.mu.Unlock()
				p, found := beds[userOf(seed) != anonymous].runSeed(seed)
				if found != nil {
					t.Error(p.report(found))
				}
				s.mu.Lock()
				s.programs, s.calls = s.programs+1, s.calls+len(p.log)
				for what, n := range p.covered {
					s.covered[what] += n
				}
			}
			s.mu.Unlock()
		})
	}
	workers.Wait()
}

func (s *suite) missing() (all []string) {
	for _, r := range required {
		for what := range strings.SplitSeq(r.what, ", ") {
			for _, via := range r.through {
				if name := via + ": " + what; s.covered[name] == 0 && (!python(via) || slices.Contains(s.python, via)) {
					all = append(all, name)
				}
			}
		}
	}
	slices.Sort(all)
	return all
}

// report puts the finding before the program, because a CI log may show only the first lines.
func (p *program) report(found *finding) string {
	return fmt.Sprintf("FINDING in seed %d, as %s: %s\nafter the call\n%s\nTo repeat it: test/checkers/soak.sh conformance -seed=%[1]d -one-port=%[6]t\nThe program:\n%[5]s",
		p.seed, userOf(p.seed), found.text, p.log[len(p.log)-1], strings.Join(p.log, "\n"), *onePort)
}
