package load

import (
	"fmt"
	"html/template"
	"iter"
	"maps"
	"math"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/HdrHistogram/hdrhistogram-go"
)

// WriteHTML writes a self-contained report with the figures, charts of throughput and latency over
// time, and the latency distribution.
func (res *Result) WriteHTML(path string) error {
	f, err := os.Create(path)
	if err != nil {
		return err
	}
	if err := reportTemplate.Execute(f, res.view()); err != nil {
		_ = f.Close()
		return err
	}
	return f.Close()
}

// view is the data for reportTemplate.
type view struct {
	*Result
	Title            string
	Throughput       string
	Columns          []string
	Rows, BesideRows [][]string
	Notes            []string
	Facts            [][2]string
	Charts           []template.HTML
}

func (res *Result) view() view {
	s, p := &res.Settings, &res.Provenance
	v := view{Result: res, Title: fmt.Sprintf("%s on %s", s.Workload, res.Target.Name)}
	v.Throughput = figure(res.Total.OpsPerSecond)
	v.Columns = columns
	v.Rows = res.rows()
	for _, o := range res.Beside {
		v.BesideRows = append(v.BesideRows, o.row(o.Kind, o.Latency))
	}
	v.Notes = res.notes()
	fact := func(name, format string, args ...any) {
		v.Facts = append(v.Facts, [2]string{name, fmt.Sprintf(format, args...)})
	}
	fact("workers", "%d", s.Workers)
	fact("on", "%s", s.Subject)
	fact("loop", "%s", s.Mode)
	fact("measured", "%.1f s after %.1f s of warm-up", res.Total.ElapsedS, s.WarmupS)
	fact("longest gap without a success", "%.0f ms", res.Total.LongestGapMS)
	if e := res.Total.Effort; e.Attempts > 0 {
		fact("transactions", "%d in %d attempts, %.3f each; %d attempts were aborted by conflicts", e.Transactions, e.Attempts, e.AttemptsPerTx, e.Aborts)
	}
	for _, name := range slices.Sorted(maps.Keys(res.Target.Facts)) {
		fact(name, "%s", res.Target.Facts[name])
	}
	fact("seed", "%d", s.Seed)
	fact("command", "%s", strings.Join(p.Command, " "))
	fact("revision", "%s (modified: %v), %s", p.Revision, p.Modified, p.Go)
	fact("hardware", "%d CPUs, %s, %s %s", p.Hardware.CPUs, p.Hardware.CPUModel, p.Platform, p.Hardware.Kernel)
	fact("started", "%s", p.Started.Format("2006-01-02 15:04:05 MST"))
	v.Charts = append(v.Charts, res.throughputChart(), res.latencyChart())
	if res.Total.Attempts > 0 {
		v.Charts = append(v.Charts, res.attemptsChart())
	}
	if h, err := res.Total.Latency.Histogram(); err == nil {
		v.Charts = append(v.Charts, spectrumChart(h))
	}
	return v
}

func (res *Result) throughputChart() template.HTML {
	c := chart{title: "operations per second", series: []line{{name: "op/s"}}}
	for _, p := range res.Series {
		c.series[0].add(p.AtS, p.OpsPerSecond)
	}
	c.mark(res.Settings.WarmupS)
	return c.svg()
}

// attemptsChart plots attempts per transaction over time, which shows the cost of conflicts.
func (res *Result) attemptsChart() template.HTML {
	c := chart{title: "attempts per transaction", gaps: true, series: []line{{name: "attempts"}}}
	for _, p := range res.Series {
		c.series[0].add(p.AtS, float64(p.Attempts)/float64(max(1, p.Transactions)))
	}
	c.mark(res.Settings.WarmupS)
	return c.svg()
}

func (res *Result) latencyChart() template.HTML {
	c := chart{
		title: "latency over time, ms", logY: true, gaps: true,
		series: []line{{name: "p50"}, {name: "p99"}, {name: "max"}},
	}
	for _, p := range res.Series {
		for i, y := range []float64{p.P50MS, p.P99MS, p.MaxMS} {
			c.series[i].add(p.AtS, y)
		}
	}
	c.mark(res.Settings.WarmupS)
	return c.svg()
}

// spectrumChart plots latency by percentile. Each step to the right adds a nine: p90, p99, p99.9.
func spectrumChart(h *hdrhistogram.Histogram) template.HTML {
	c := chart{title: "latency by percentile, ms", logY: true, percentiles: true, series: []line{{name: "latency"}}}
	decades := math.Log10(float64(max(10, h.TotalCount())))
	const steps = 200
	for i := range steps + 1 {
		x := decades * float64(i) / steps
		q := 100 * (1 - math.Pow(10, -x))
		c.series[0].add(x, float64(h.ValueAtQuantile(q))/1000)
	}
	return c.svg()
}

// chart is a line chart.
type chart struct {
	title string
	logY  bool
	gaps  bool // a y of 0 was not measured, and interrupts its line
	// percentiles means that x is the number of nines of a percentile. Otherwise x is in seconds.
	percentiles bool
	marks       []float64 // vertical lines
	series      []line
}

type line struct {
	name   string
	xs, ys []float64
}

func (l *line) add(x, y float64) {
	l.xs = append(l.xs, x)
	l.ys = append(l.ys, y)
}

func (c *chart) mark(x float64) {
	if x > 0 {
		c.marks = append(c.marks, x)
	}
}

// The size and margins of a chart, in pixels.
const (
	chartWidth, chartHeight = 860, 240
	chartLeft, chartBottom  = 70, 24
	chartRight              = 36 // room for half of the last label
)

var lineColors = []string{"#2563eb", "#d97706", "#dc2626"}

// scaleY maps a value to a fraction of the chart's height, from 0 to 1.
func (c *chart) scaleY(y, low, high float64) float64 {
	if c.logY {
		y, low, high = math.Log10(max(y, low)), math.Log10(low), math.Log10(high)
	}
	return (y - low) / max(high-low, 1e-9)
}

// bounds returns the upper limit of the x axis and both limits of the y axis.
func (c *chart) bounds() (xMax, low, high float64) {
	low = math.Inf(1)
	for _, s := range c.series {
		for i, y := range s.ys {
			xMax, high = max(xMax, s.xs[i]), max(high, y)
			if y > 0 {
				low = min(low, y)
			}
		}
	}
	switch {
	case high == 0:
		return max(xMax, 1), 0.1, 1
	case c.logY:
		return max(xMax, 1e-9), math.Pow(10, math.Floor(math.Log10(low))), math.Pow(10,
			math.Ceil(math.Log10(high)+1e-9))
	}
	return max(xMax, 1e-9), 0, high * 1.05
}

func (c *chart) svg() template.HTML {
	xMax, low, high := c.bounds()
	x := func(v float64) float64 { return chartLeft + (chartWidth-chartLeft-chartRight)*v/xMax }
	y := func(v float64) float64 { return 20 + (chartHeight-20-chartBottom)*(1-c.scaleY(v, low, high)) }
	var b strings.Builder
	fmt.Fprintf(&b, `<svg viewBox="0 0 %d %d" role="img" aria-label="%s">`, chartWidth,
		chartHeight, template.HTMLEscapeString(c.title))
	fmt.Fprintf(&b, `<text x="%d" y="13" class="t">%s</text>`, chartLeft, template.HTMLEscapeString(c.title))
	for _, tick := range c.ticks(low, high) {
		fmt.Fprintf(&b, `<path d="M%d %.1fH%d" class="g"/><text x="%d" y="%.1f" class="y">%s</text>`, chartLeft, y(tick), chartWidth-chartRight, chartLeft-6, y(tick)+4, tickText(tick))
	}
	for v, label := range c.labels(xMax) {
		fmt.Fprintf(&b, `<text x="%.1f" y="%d" class="x">%s</text>`, x(v), chartHeight-6, label)
	}
	for _, m := range c.marks {
		fmt.Fprintf(&b, `<path d="M%.1f 20V%d" class="m"/>`, x(m), chartHeight-chartBottom)
	}
	for i, s := range c.series {
		color := lineColors[i%len(lineColors)]
		for first, end := range c.stretches(s) {
			// The repeated first point makes a dot of a stretch that has no other.
			fmt.Fprintf(&b, `<polyline fill="none" stroke="%s" stroke-width="1.5" stroke-linecap="round" points="%.1f,%.1f`, color, x(s.xs[first]), y(s.ys[first]))
			for j := first; j < end; j++ {
				fmt.Fprintf(&b, " %.1f,%.1f", x(s.xs[j]), y(s.ys[j]))
			}
			b.WriteString(`"/>`)
		}
		fmt.Fprintf(&b, `<text x="%d" y="13" fill="%s">%s</text>`, chartWidth-200+65*i,
			color, template.HTMLEscapeString(s.name))
	}
	b.WriteString("</svg>")
	return template.HTML(b.String())
}

// stretches yields the indexes of the points of each uninterrupted part of a line.
func (c *chart) stretches(l line) iter.Seq2[int, int] {
	return func(yield func(first, end int) bool) {
		first := 0
		for i := range len(l.ys) + 1 {
			if i < len(l.ys) && (!c.gaps || l.ys[i] != 0) {
				continue
			}
			if i > first && !yield(first, i) {
				return
			}
			first = i + 1
		}
	}
}

// labels yields the positions and texts of the labels on the x axis.
func (c *chart) labels(xMax float64) iter.Seq2[float64, string] {
	return func(yield func(float64, string) bool) {
		if c.percentiles {
			for nines := 0; float64(nines) <= xMax; nines++ {
				if !yield(float64(nines), fmt.Sprintf("p%.*f", max(nines-2, 0), 100-100*math.Pow10(-nines))) {
					return
				}
			}
			return
		}
		for _, v := range evenTicks(xMax) {
			if !yield(v, tickText(v)+" s") {
				return
			}
		}
	}
}

// tickText formats a round number without trailing zeros or rounding errors.
func tickText(v float64) string { return strconv.FormatFloat(math.Round(v*1e9)/1e9, 'f', -1, 64) }

// ticks returns the y values of the horizontal grid lines.
func (c *chart) ticks(low, high float64) []float64 {
	if !c.logY {
		return evenTicks(high)
	}
	var ts []float64
	for t := low; t <= high*1.0001; t *= 10 {
		ts = append(ts, t)
	}
	return ts
}

// evenTicks returns a few round numbers from 0 to high.
func evenTicks(high float64) (ts []float64) {
	step := math.Pow(10, math.Floor(math.Log10(high/2)))
	for high/step > 6 {
		step *= 2
	}
	for t := 0.0; t <= high; t += step {
		ts = append(ts, t)
	}
	return ts
}

var reportTemplate = template.Must(template.New("report").Parse(`{{define "row"}}<tr>{{range .}}<td>{{.}}{{end}}</tr>
{{end}}<!DOCTYPE html>
<html lang="en"><head><meta charset="utf-8"><meta name="viewport" content="width=device-width, initial-scale=1"><title>{{.Title}}</title><style>
body{font:14px system-ui,sans-serif;max-width:1000px;margin:2em auto;padding:0 1em;overflow-wrap:anywhere;color:#1f2937;background:#fff}
table{border-collapse:collapse;margin:1em 0}td,th{padding:.2em .5em;text-align:right;border-bottom:1px solid #e5e7eb}
td:first-child,th:first-child,.facts td{text-align:left}svg{width:100%;min-width:640px;margin:.5em 0;font:11px system-ui,sans-serif}
.wide{overflow-x:auto;white-space:nowrap}.wide table{width:100%;font-size:12px}.facts td:first-child{min-width:6em}
.g{stroke:#e5e7eb}.m{stroke:#9ca3af;stroke-dasharray:4}.y{text-anchor:end;fill:#6b7280}.x{text-anchor:middle;fill:#6b7280}.t{font-weight:600;fill:currentColor}
.warn{background:#fef3c7;padding:.5em 1em;margin:.3em 0}.INVALID,.FAILED{color:#dc2626}.OK{color:#15803d}
@media(prefers-color-scheme:dark){body{color:#e5e7eb;background:#111827}td,th{border-color:#374151}.g{stroke:#374151}.warn{background:#78350f}}
</style></head><body>
<h1>{{.Title}}: {{.Throughput}} op/s <span class="{{.Verdict}}">{{.Verdict}}</span></h1>
{{range .Warnings}}<p class="warn">{{.}}</p>{{end}}{{range .ViolationExamples}}<p class="warn">{{.}}</p>{{end}}
<div class="wide"><table><tr>{{range .Columns}}<th>{{.}}{{end}}</tr>
{{range .Rows}}{{template "row" .}}{{end}}{{if .BesideRows}}<tr><th>beside the workload</tr>{{end}}{{range .BesideRows}}{{template "row" .}}{{end}}</table></div>
<ul>{{range .Notes}}<li>{{.}}{{end}}</ul>
{{range .Charts}}<div class="wide">{{.}}</div>{{end}}
{{if .Errors}}<h2>Errors</h2><table>{{range .Errors}}<tr><td>{{.Operation}}<td>{{.Kind}}<td>{{.Count}}<td>{{.Example}}</tr>{{end}}</table>{{end}}
<h2>How it was made</h2><table class="facts">{{range .Facts}}<tr><td>{{index . 0}}<td>{{index . 1}}</tr>{{end}}</table>
</body></html>
`))
