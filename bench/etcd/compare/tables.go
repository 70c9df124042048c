package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/kvd-db/kvd/internal/load/machine"
)

// publishedTable is a table of docs/benchmarks.md. Its flags are fixed, so that the number of
// rounds cannot depend on the results.
type publishedTable struct{ name, flags string }

const publishedTurns = "-rounds 3 -seconds 1.5 -rest 0s -keys 10000 "

// published lists the tables in the order of measurement. Those with a delay come last, because
// this process cannot return from a simulated host.
var published = []publishedTable{
	{"large", "-rounds 3 -seconds 20 -rest 0s -keys 10000000 -points large-get,large-scan,large-ycsb-a,large-tx"},
	{"native", publishedTurns + "-points put64,put1,onekey,get64,scan100,tx2one,tx2cross,view10,follower64,ycsb-a,ycsb-b,ycsb-c,ycsb-d,ycsb-e,ycsb-f"},
	{"postgres", publishedTurns + "-points bank100,bank5"},
	{"etcd", publishedTurns + "-scale 0.05 -points etcd-put64,etcd-put256,etcd-get64,etcd-update64,etcd-watched64,etcd-put1,etcd-scan100,etcd-watch,etcd-put64-16k,etcd-list,etcd-store"},
	{"bad-day", "-bad-day -parallel -rounds 1 -seconds 20 -stops 5"},
	{"contention", "-contention -rounds 3 -seconds 3"},
	{"orders", "-orders -rounds 3 -seconds 30 -rows one,four,one-spread,four-spread"},
	{"orders-network", "-orders -rounds 3 -seconds 30 -rows one-spread,four-spread -delay 0.5ms"},
	{"network", publishedTurns + "-delay 0.5ms -points put64,put1,get64,tx2cross,etcd-put64,etcd-get64,etcd-update64,etcd-put1"},
}

func publishedNames() (names []string) {
	for _, t := range published {
		names = append(names, t.name)
	}
	return names
}

// validateTables checks -only, and rejects the flags that -tables would ignore.
func (s settings) validateTables(f *flag.FlagSet) (err error) {
	for _, name := range s.only {
		if s.tables == "" {
			return errors.New("-only needs -tables")
		}
		if !slices.Contains(publishedNames(), name) {
			return fmt.Errorf("-only: unknown table %q; the tables are %s", name, strings.Join(publishedNames(), ", "))
		}
	}
	f.Visit(func(x *flag.Flag) {
		if s.tables != "" && !slices.Contains([]string{"tables", "only", "kvd", "etcdnode", "postgres", "dir", "keep"}, x.Name) {
			err = fmt.Errorf("-tables measures with fixed settings: omit -%s", x.Name)
		}
	})
	return err
}

// runTables implements -tables. A table that fails does not stop the others.
func runTables(ctx context.Context, s settings, out io.Writer) error {
	var errs []error
	for _, t := range published {
		if len(s.only) > 0 && !slices.Contains(s.only, t.name) {
			continue
		}
		began := time.Now()
		if err := t.regenerate(ctx, s, out); err != nil {
			errs = append(errs, fmt.Errorf("table %s: %w", t.name, err))
		}
		fmt.Fprintf(out, "\ntable %s took %.0f s\n\n", t.name, time.Since(began).Seconds())
		if ctx.Err() != nil {
			return errors.Join(append(errs, ctx.Err())...)
		}
	}
	return errors.Join(errs...)
}

// regenerate measures the table and writes it, including its failed rows. It keeps the old table
// if the run is interrupted or yields no rows.
func (t publishedTable) regenerate(ctx context.Context, given settings, out io.Writer) error {
	s, err := parse(strings.Fields(t.flags))
	if err != nil {
		return err
	}
	s.tables, s.dir, s.keep = given.tables, given.dir, given.keep
	s.kvd, s.etcdnode, s.postgres = given.kvd, given.etcdnode, given.postgres
	if _, _, err := readAround(s.tables, t.name); err != nil { // fail before minutes of measurement
		return err
	}
	return s.withEnvironment(ctx, out, func(about string, chosen []point) error {
		summary, err := runMode(ctx, s, about, againstOtherSystems(chosen), out)
		if ctx.Err() != nil || len(summary.rows) == 0 {
			return cmp.Or(err, ctx.Err(), errors.New("no row could be measured"))
		}
		return errors.Join(err, writeTable(s.tables, t.name, summary, s.conditions(about)))
	})
}

// againstOtherSystems drops the contenders that serve only to compare kvd with itself, and the
// longer rounds that such comparisons need. It keeps the comparison of large data with small data.
func againstOtherSystems(chosen []point) (kept []point) {
	for _, p := range chosen {
		p = p.only(func(i int) bool {
			return slices.ContainsFunc(p.comparisons, func(v comparison) bool {
				return (p.contenders[v.to].side != "kvd" || p.group == groupLarge) && (v.of == i || v.to == i)
			})
		})
		if p.longer = 0; len(p.contenders) > 0 {
			kept = append(kept, p)
		}
	}
	return kept
}

// versionPatterns find version numbers in a report's header. They omit commit hashes and the
// suffixes of local builds.
var versionPatterns = []struct {
	name    string
	pattern *regexp.Regexp
}{
	{"Linux", regexp.MustCompile(`kernel (\d+\.\d+)`)},
	{"kvd", regexp.MustCompile(`kvd: v?(\d+\.\d+\.\d+(?:-dev)?)`)},
	{"etcd", regexp.MustCompile(`etcd/server/v3 v([\d.]+)`)},
	{"PostgreSQL", regexp.MustCompile(`\(PostgreSQL\) ([\d.]+)`)},
}

// conditions returns the line below a published table. about is the header of the run's report.
func (s settings) conditions(about string) string {
	h := machine.ReadHardware()
	text := fmt.Sprintf("%d CPUs (%s), %.0f GiB, %s", h.CPUs, h.CPUModel, float64(h.MemoryBytes)/(1<<30), runtime.Version())
	for _, v := range versionPatterns {
		if m := v.pattern.FindStringSubmatch(about); m != nil {
			text += fmt.Sprintf(", %s %s", v.name, m[1])
		}
	}
	rounds := fmt.Sprint(s.rounds, " rounds")
	if s.rounds == 1 {
		rounds = "1 round"
	}
	text += fmt.Sprintf("; %s of %v s", rounds, s.seconds)
	if s.badDay {
		text += fmt.Sprintf(", or of %d kills or freezes", s.stops)
	}
	return text + "."
}

// readAround returns the text of a file up to and including a table's first marker, and from its
// second marker on.
func readAround(file, name string) (before, after string, err error) {
	data, err := os.ReadFile(file)
	if err != nil {
		return "", "", err
	}
	begin, end := "<!-- begin "+name+" -->", "<!-- end "+name+" -->"
	before, rest, _ := strings.Cut(string(data), begin)
	_, after, ok := strings.Cut(rest, end)
	if !ok {
		return "", "", fmt.Errorf("%s needs the marker %s, followed by %s", file, begin, end)
	}
	return before + begin, end + after, nil
}

// writeTable replaces the text between a table's markers. It omits the last column if that is empty.
func writeTable(file, name string, t table, conditions string) error {
	before, after, err := readAround(file, name)
	if err != nil {
		return err
	}
	if last := len(t.head) - 1; !slices.ContainsFunc(t.rows, func(row []string) bool { return row[last] != "" }) {
		t = table{t.head[:last], slices.Clone(t.rows)}
		for i, row := range t.rows {
			t.rows[i] = row[:last]
		}
	}
	var b strings.Builder
	t.writeMarkdown(&b)
	return writeFile(file, fmt.Sprintf("%s\n\n%s*%s*\n\n%s", before, &b, conditions, after))
}
