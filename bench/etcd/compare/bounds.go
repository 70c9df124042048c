package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// The rows of -bounds that are not a single load.
const (
	rowAll     = "all"
	rowDelete  = "delete"
	rowGarbage = "garbage"
	rowQueue   = "queue"
)

func boundsRows() []string { return append(pressureNames(), rowAll, rowDelete, rowGarbage, rowQueue) }

// measures reports whether -rows selects a row.
func (s settings) measures(row string) bool { return len(s.rows) == 0 || slices.Contains(s.rows, row) }

// scaled applies -scale to a number of bytes or items.
func scaled(n int, scale float64) int { return max(1, int(float64(n)*scale)) }

func (m *modes) boundsFlags(f *flag.FlagSet) {
	m.limits, m.crowds = []int64{512 << 20, 1 << 30}, []int{1, 10}
	f.BoolVar(&m.bounds, "bounds", false, "mode: measure memory and latency under heavy loads, and the cost of deleted data")
	f.BoolVar(&m.growth, "growth", false, "mode: measure how the cost of counts, lists, watches and gets grows with the data")
	f.Func("limits", "with -bounds: the `SIZES` for --memory-limit (default 512MiB,1GiB)", func(text string) (err error) {
		m.limits, err = parsePositive(text, kv.ParseBytes)
		return err
	})
	f.Func("crowds", "with -bounds: the `FACTORS` for the number of clients of each load (default 1,10)", func(text string) (err error) {
		m.crowds, err = parsePositive(text, strconv.Atoi)
		return err
	})
}

func parsePositive[T int | int64](list string, parse func(string) (T, error)) (all []T, err error) {
	for text := range strings.SplitSeq(list, ",") {
		n, err := parse(text)
		if err != nil {
			return nil, err
		}
		if n <= 0 {
			return nil, fmt.Errorf("%s is not positive", text)
		}
		all = append(all, n)
	}
	return all, nil
}

// boundsRun collects the results of all rounds. A row that fails does not stop the others.
type boundsRun struct {
	out io.Writer

	mu      sync.Mutex
	results []boundsResult
	errs    []error
}

// record prints a result at once, so that an interrupted run still shows it.
func (b *boundsRun) record(ctx context.Context, r boundsResult, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if ctx.Err() != nil {
		if len(r.ratios) > 0 {
			fmt.Fprint(b.out, "  interrupted:", r)
		}
		return
	}
	if err != nil {
		r.notes = append(r.notes, "FAILED: "+oneLine(err.Error()))
		b.errs = append(b.errs, fmt.Errorf("%s: %w", r.row, err))
	}
	b.results = append(b.results, r)
	fmt.Fprint(b.out, r)
}

// runBounds measures all rounds of -bounds or -growth, prints the tables and returns their summary.
func runBounds(ctx context.Context, s settings, about string, out io.Writer) (table, error) {
	title, rows, summarize := "Bounds", boundsRows(), loadTable
	if s.growth {
		title, rows, summarize = "Growth", growthRowNames(), ratioTable
	}
	for _, name := range s.rows {
		if !slices.Contains(rows, name) {
			return table{}, fmt.Errorf("-rows: unknown row %q; the rows are %s", name, strings.Join(rows, ", "))
		}
	}
	s.etcdPort = true
	b := &boundsRun{out: out}
	if s.growth {
		b.growth(ctx, s)
	}
	for round := 1; s.bounds && round <= s.rounds && ctx.Err() == nil; round++ {
		began := time.Now()
		b.round(ctx, s, round)
		fmt.Fprintf(out, "round %d took %.0f s\n", round, time.Since(began).Seconds())
	}
	if ctx.Err() != nil {
		b.errs = append(b.errs, errInterrupted)
	}
	tables := boundsTables(b.results)
	if s.scale != 1 {
		tables = fmt.Sprintf("All amounts of data are scaled by %v.\n\n%s", s.scale, tables)
	}
	fmt.Fprintf(out, "\n%s", tables)
	return summarize(b.results), errors.Join(append(b.errs, writeFile(s.markdown, "# "+title+"\n\n"+about+"\n"+tables))...)
}

// round begins with the garbage, whose cluster then idles beside the other rows.
func (b *boundsRun) round(ctx context.Context, s settings, round int) {
	in := func(name string) settings {
		own := s
		own.dir = filepath.Join(s.dir, fmt.Sprint(name, ".", round))
		return own
	}
	var idling sync.WaitGroup
	defer idling.Wait()
	if s.measures(rowGarbage) {
		idle, markIdle := context.WithCancel(ctx)
		idling.Go(func() {
			defer markIdle()
			r, err := measureGarbage(ctx, in(rowGarbage), markIdle)
			b.record(ctx, r, err)
		})
		<-idle.Done()
	}
	if s.measures(rowQueue) {
		r, err := measureQueue(ctx, in(rowQueue))
		b.record(ctx, r, err)
	}
	if s.measures(rowDelete) {
		r, err := measureDelete(ctx, in(rowDelete))
		b.record(ctx, r, err)
	}
	rows := slices.DeleteFunc(append(pressureNames(), rowAll), func(row string) bool { return !s.measures(row) })
	if len(rows) > 0 {
		if err := b.measurePressures(ctx, in("memory"), rows); err != nil {
			b.record(ctx, boundsResult{row: "the rows with a memory limit"}, err)
		}
	}
}

// boundsCluster is a cluster with a connection of etcd's client to each node.
type boundsCluster struct {
	faultSide
	dir   string
	conns connections
	pool  *etcdPool
}

// startBounds starts a new cluster, whose directory it creates.
func startBounds(ctx context.Context, s settings, side string) (*boundsCluster, error) {
	if err := os.MkdirAll(s.dir, 0o755); err != nil {
		return nil, err
	}
	started, err := startSide(ctx, s, side, io.Discard)
	if err != nil {
		return nil, err
	}
	c := &boundsCluster{faultSide: started.(faultSide), dir: s.dir, conns: connections{}, pool: &etcdPool{}}
	if c.pool.clients, err = c.conns.to(c, nodes); err == nil {
		err = retry(ctx, "preparing the cluster", func(ctx context.Context) error {
			return errors.Join(c.prepareFaults(ctx), c.pool.Put(ctx, []byte(smallKey), nil))
		})
	}
	if err != nil {
		c.close()
		return nil, err
	}
	return c, nil
}

// kvd is the cluster as kvd's own client sees it. It must not be called on etcd.
func (c *boundsCluster) kvd() *kvdSide { return c.faultSide.(*kvdSide) }

// follower returns a process that does not lead, once another one leads all that is measured.
func (c *boundsCluster) follower(ctx context.Context) (process int, err error) {
	err = retry(ctx, "gathering the leaders", func(ctx context.Context) (err error) {
		process, err = c.gatherLeaders(ctx)
		return err
	})
	return (process + 1) % nodes, err
}

func (c *boundsCluster) kill() {
	for _, p := range c.processes().processes {
		p.child.Kill()
	}
}

// close ends the cluster and removes its data. The logs stay.
func (c *boundsCluster) close() {
	c.conns.close()
	c.kill()
	c.stop()
	removeData(c.dir)
}
