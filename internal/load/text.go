package load

import (
	"fmt"
	"io"
	"strconv"
	"strings"
	"text/tabwriter"

	"github.com/kvd-db/kvd/internal/load/ycsb"
)

// String formats a progress line with the elapsed time, throughput, latencies and error count.
func (p Progress) String() string {
	s := fmt.Sprintf("%4.0fs %9.0f op/s  p50 %s  p99 %s  max %s ms  err %d", p.Elapsed.Seconds(), p.OpsPerSecond,
		latencyText(millis(p.P50)), latencyText(millis(p.P99)), latencyText(millis(p.Max)), p.Errors)
	if p.Transactions > 0 {
		s += fmt.Sprintf("  aborts %d  attempts/tx %.2f", p.Aborts, float64(p.Attempts)/float64(p.Transactions))
	}
	if p.Warmup {
		s += "  (warm-up)"
	}
	return s
}

// Title describes a run with the given options in one line.
func Title(o Options) string { return o.WithDefaults().title() }

// notMeasured stands for a figure that was not measured.
const notMeasured = "-"

// latencyText formats milliseconds. A measured latency is never 0.
func latencyText(ms float64) string {
	if ms == 0 {
		return notMeasured
	}
	return fmt.Sprintf("%.3f", ms)
}

// WriteText writes a human-readable summary.
func (res *Result) WriteText(w io.Writer) error {
	var b strings.Builder
	s, t := &res.Settings, &res.Total
	fmt.Fprintf(&b, "%s on %s: %d workers, %s, %s loop, seed %d\n", s.Workload,
		res.Target.Name, s.Workers, s.Subject, s.Mode, s.Seed)
	fmt.Fprintf(&b, "measured %.1f s after %.1f s of warm-up; longest gap without a success %.0f ms\n\n", t.ElapsedS, s.WarmupS, t.LongestGapMS)
	rows := append([][]string{columns}, res.rows()...)
	for _, o := range res.Beside {
		rows = append(rows, o.row(o.Kind+", beside", o.Latency))
	}
	writeTable(&b, rows)
	b.WriteString("\n")
	for _, e := range res.Errors {
		fmt.Fprintf(&b, "error: %s: %s, %d times, such as %q\n", e.Operation, e.Kind, e.Count, e.Example)
	}
	for _, n := range res.notes() {
		fmt.Fprintln(&b, n)
	}
	for _, v := range res.ViolationExamples {
		fmt.Fprintf(&b, "violation: %s\n", v)
	}
	for _, w := range res.Warnings {
		fmt.Fprintf(&b, "warning: %s\n", w)
	}
	fmt.Fprintf(&b, "verdict: %s\n", res.Verdict)
	_, err := io.WriteString(w, b.String())
	return err
}

func writeTable(b *strings.Builder, rows [][]string) {
	tw := tabwriter.NewWriter(b, 0, 0, 2, ' ', tabwriter.AlignRight)
	for _, row := range rows {
		fmt.Fprintln(tw, strings.Join(row, "\t")+"\t")
	}
	_ = tw.Flush() // a Builder cannot fail
}

// columns heads the table of operations, in text and in HTML.
var columns = []string{
	"operation", "ops", "op/s", "errors", "retries", "aborts", "attempts/tx",
	"mean ms", "p50", "p95", "p99", "p99.9", "max",
}

// rows returns the table of the workers' operations.
func (res *Result) rows() (rows [][]string) {
	for _, o := range res.Operations {
		rows = append(rows, o.row(o.Kind, o.Latency))
		if o.Service != nil {
			rows = append(rows, o.row("("+o.Kind+", from sending)", *o.Service))
		}
	}
	if t := &res.Total; len(res.Operations) != 1 {
		sum := Operation{Ops: t.Ops, OpsPerSecond: t.OpsPerSecond, Errors: t.Errors, Effort: t.Effort}
		rows = append(rows, sum.row("total", t.Latency))
	}
	return rows
}

func (o Operation) row(name string, l Latency) []string {
	row := []string{name, count(o.Ops), figure(o.OpsPerSecond), count(o.Errors)}
	if o.Attempts > 0 {
		row = append(row, count(o.Retries), count(o.Aborts), fmt.Sprintf("%.2f", o.AttemptsPerTx))
	} else { // a client repeats single requests without telling its caller
		row = append(row, notMeasured, notMeasured, notMeasured)
	}
	for _, ms := range []float64{l.MeanMS, l.P50MS, l.P95MS, l.P99MS, l.P999MS, l.MaxMS} {
		row = append(row, latencyText(ms))
	}
	return row
}

func count(n int64) string { return strconv.FormatInt(n, 10) }

// notes returns the lines below the table, in text and in HTML.
func (res *Result) notes() (notes []string) {
	note := func(format string, args ...any) { notes = append(notes, fmt.Sprintf(format, args...)) }
	if res.Load != nil {
		note("%v", res.Load)
	}
	if g := &res.Generator; g.PlannedOps > 0 {
		note("scheduled %d operations (%s/s), and sent %d",
			g.PlannedOps, figure(g.PlannedPerSecond), g.PlannedOps-g.NotSent)
	}
	if s := res.Total.Read; s.Count > 0 {
		note("read %d records with %v", s.Count, s)
	}
	if s := res.Total.Written; s.Count > 0 {
		note("wrote %d records with %v", s.Count, s)
	}
	for _, o := range res.Operations {
		if o.Kind == kind(ycsb.Scan).String() && o.Ops > 0 {
			note("a scan returned %.1f records on average", float64(o.Read.Count)/float64(o.Ops))
		}
	}
	note("%s", res.usageText())
	if a := res.Audit; a != nil {
		note("read back %d acknowledged keys (%d could not be read)", a.Checked, a.Errors)
	}
	if h := res.History; h != nil {
		note("checked a history of %d transactions (%d committed, %d aborted, %d unknown) over %d lists (%d not read at the end) in %.1f s: %d findings",
			h.Transactions, h.Committed, h.Aborted, h.Unknown, h.Lists, h.Unread, h.CheckS, h.Findings)
	}
	return notes
}

func (res *Result) usageText() string {
	r := res.Resources
	if r == nil {
		return "CPU: not measured"
	}
	perOp := func(micros float64) string {
		if micros == 0 {
			return "not measured"
		}
		return fmt.Sprintf("%.1f us/op", micros)
	}
	s := fmt.Sprintf("CPU: client %s, servers %s", perOp(r.ClientCPUMicrosOp), perOp(r.ServerCPUMicrosOp))
	if r.MachineBusyPercent > 0 {
		s += fmt.Sprintf(", machine %.0f %% busy, others %.0f %%", r.MachineBusyPercent, r.OthersPercent)
	}
	if r.DeviceBytesPerOp > 0 {
		s += fmt.Sprintf("; device %.0f bytes/op, %.2f flushes/op", r.DeviceBytesPerOp, r.DeviceFlushesPerOp)
	}
	if len(res.Beside) > 0 {
		s += "; these figures include the background operations"
	}
	return s
}
