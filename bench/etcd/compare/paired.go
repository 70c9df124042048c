package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/kvd-db/kvd/internal/load"
	"github.com/kvd-db/kvd/kv"
)

// Defaults of a paired comparison. The machine's speed changes within seconds, so many short turns
// are more accurate than a few long turns.
const (
	pairedRounds  = 12
	pairedSeconds = 0.4
	pairedScale   = 0.1
	pairedRest    = 100 * time.Millisecond
)

// pairing compares two variants of one contender in alternating turns.
type pairing struct {
	point    point
	variants [2]contender // the reference, then the candidate
	metrics  []metric
	// ofBuilds is true if the variants are two builds, each with its own cluster. Otherwise they are
	// two clients of one cluster.
	ofBuilds bool
}

// pairingsOf returns the pairings for each kvd contender that has a comparison in p.
func pairingsOf(p point, s settings) (all []pairing) {
	for i, c := range p.contenders {
		var metrics []metric
		for _, v := range p.comparisons {
			if v.of == i && c.side == "kvd" {
				metrics = append(metrics, v.metric)
			}
		}
		if len(metrics) == 0 {
			continue
		}
		if s.stages && p.trial == nil {
			metrics = append(metrics, stageMicros)
		}
		lazy := c
		lazy.lazy = c.connections == 0
		if s.baseline != "" {
			old := lazy
			old.side = sideBaseline
			all = append(all, pairing{p, [2]contender{old, lazy}, metrics, true})
		}
		if s.snapshotCost && (c.snapshots > 0 || slices.Contains([]string{"tx", workloadBank, "ycsb-f"}, p.workload)) {
			all = append(all, pairing{p, [2]contender{lazy, c}, metrics, false})
		}
	}
	return all
}

func (p pairing) name() string {
	if _, variant, ok := strings.Cut(p.variants[1].label, ", "); ok {
		return p.point.name + ", " + variant
	}
	return p.point.name
}

func (p pairing) subject() string {
	if p.ofBuilds {
		return "builds"
	}
	return "snapshots"
}

// schedule returns the number of pairs and the length of a turn. Pairings with a slow setup, or
// with background work that takes seconds, get fewer and longer turns.
func (p pairing) schedule(s settings) (pairs int, seconds float64) {
	const longer = 2
	if c := p.variants[1]; p.point.dedicated || c.snapshots+c.leases > 0 {
		return (s.rounds + longer - 1) / longer, s.seconds * longer
	}
	return s.rounds, s.seconds
}

// runPaired implements -baseline and -snapshot-cost.
func runPaired(ctx context.Context, s settings, about string, chosen []point, out io.Writer) error {
	groups := [][]pairing{nil} // the pairings of a group share clusters
	for _, p := range chosen {
		if p.dedicated {
			groups = append(groups, pairingsOf(p, s))
		} else {
			groups[0] = append(groups[0], pairingsOf(p, s)...)
		}
	}
	if len(slices.Concat(groups...)) == 0 {
		return errors.New("none of these points uses snapshots of kvd's client: try -points transactions")
	}
	var all []pairedResult
	var errs []error
	for i, group := range groups {
		if len(group) == 0 || ctx.Err() != nil {
			continue
		}
		own := s
		own.dir = filepath.Join(s.dir, fmt.Sprint("clusters", i+1))
		results, err := comparePairings(ctx, own, group, out)
		all, errs = append(all, results...), append(errs, err)
	}
	tables := pairedTables(all)
	fmt.Fprintf(out, "\n%s", tables)
	return errors.Join(append(errs, writeFile(s.markdown, "# Paired comparison\n\n"+about+"\n"+tables))...)
}

// comparePairings measures pairings on clusters that it starts and removes. It suspends no cluster,
// because a resumed cluster takes longer than a turn to elect leaders, and elects different
// leaders.
func comparePairings(ctx context.Context, s settings, pairings []pairing, out io.Writer) (all []pairedResult, err error) {
	if err := os.Mkdir(s.dir, 0o755); err != nil {
		return nil, err
	}
	if !s.keep {
		defer os.RemoveAll(s.dir)
	}
	d := &benchmark{settings: s, out: out, loaded: map[string]time.Time{}, errors: errorCounts{}, etcds: connections{}}
	defer d.stop()
	var errs []error
	for _, p := range pairings {
		began := time.Now()
		r := pairedResult{pairing: p}
		r.failure = d.comparePairing(ctx, &r)
		if ctx.Err() != nil {
			return all, errInterrupted
		}
		all = append(all, r)
		for _, cells := range r.rows() {
			fmt.Fprintf(out, "%s  %s  (%.0f s)\n", p.subject(), strings.Join(cells, "  "), time.Since(began).Seconds())
		}
		if r.failure != nil {
			errs = append(errs, fmt.Errorf("%s: %w", p.name(), r.failure))
		}
		for _, side := range d.order {
			if err := side.processes().checkAlive(); err != nil {
				return all, errors.Join(append(errs, err)...)
			}
		}
	}
	if t := errorTable(d.errors); len(t.rows) > 0 {
		t.writeText(out)
	}
	return all, errors.Join(errs...)
}

// turnFunc measures one turn, and also returns the numbers of completed and failed operations.
type turnFunc func(number int) (f figures, ops, failed int64, err error)

// comparePairing takes the turns in the order AB BA AB BA, so that neither variant always follows
// the other and a drift of the machine's speed cancels.
func (d *benchmark) comparePairing(ctx context.Context, r *pairedResult) error {
	defer func(seconds float64) { d.seconds = seconds }(d.seconds)
	var pairs int
	pairs, d.seconds = r.schedule(d.settings)
	var turns [2]turnFunc
	var err error
	for i, c := range r.variants {
		if turns[i], err = d.prepareTurns(ctx, r.point, c); err != nil {
			return fmt.Errorf("%s: %w", c.side, err)
		}
	}
	var ops [2]int64
	before, err := d.cpuOf(r.variants)
	if err != nil {
		return err
	}
	for pair := range pairs {
		for _, i := range [2]int{pair % 2, 1 - pair%2} {
			f, done, failed, err := turns[i](pair)
			if err != nil {
				return fmt.Errorf("%s, turn %d: %w", r.variants[i].side, pair+1, err)
			}
			r.turns[i], ops[i], r.errors[i] = append(r.turns[i], f), ops[i]+done, r.errors[i]+failed
		}
	}
	after, err := d.cpuOf(r.variants)
	for i := range ops {
		r.wholeCPU[i] = ratio((after[i] - before[i]).Seconds(), float64(ops[i]))
	}
	return err
}

func (d *benchmark) cpuOf(variants [2]contender) (used [2]time.Duration, err error) {
	for i, c := range variants {
		if used[i], err = serverCPU(d.side(c.cluster()).processes()); err != nil {
			break
		}
	}
	return used, err
}

// prepareTurns warms the contender up. It runs the setup only once, whereas the default comparison
// repeats it before every turn.
func (d *benchmark) prepareTurns(ctx context.Context, p point, c contender) (turnFunc, error) {
	if err := d.load(ctx, p, c); err != nil {
		return nil, err
	}
	s := d.side(c.cluster()).(*kvdSide)
	if !d.network.delayed() { // with delayed links, kvd places the leaders by latency
		if err := retry(ctx, "placing the leaders", s.placeLeaders); err != nil {
			return nil, err
		}
	}
	if p.trial != nil {
		return func(int) (figures, int64, int64, error) {
			f, err := d.runTrial(ctx, p, c)
			return f, 0, 0, err
		}, nil
	}
	_, t, err := d.ready(ctx, c)
	if err != nil {
		return nil, err
	}
	p.longer = 0
	turn := func(c contender, number int) (figures, int64, int64, error) {
		o := d.options(p, c, number, s)
		o.Warmup = -1
		work := d.work
		if p.group == groupLarge {
			work = d.workLarge
		}
		r, f, err := work(ctx, p, c, t, o)
		if err != nil {
			return f, 0, 0, err
		}
		return f, r.Total.Ops, r.Total.Errors, nil
	}
	warm := c
	warm.leases = 0
	_, _, _, err = turn(warm, load.RoundsMax)
	return func(number int) (figures, int64, int64, error) { return turn(c, number) }, err
}

// placeLeaders spreads the leaders over the nodes by partition number. Both clusters need the same
// placement, because it affects throughput more than the difference between two builds does.
func (s *kvdSide) placeLeaders(ctx context.Context) error {
	return s.moveLeaders(ctx, func(id kv.PartitionID, _ kv.NodeID) (kv.NodeID, bool) { return s.members[id%nodes].Node, true })
}
