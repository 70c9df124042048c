package load

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"math"
	"strings"
)

// Comparison compares result B with result A.
type Comparison struct {
	Rows  []CompareRow `json:"rows"`
	Notes []string     `json:"notes"`
	// Differences lists the settings that differ between the runs. If there are any, the ratios do
	// not compare like with like.
	Differences []string `json:"differences"`
}

// CompareRow holds one metric of both runs. A figure that was not measured is NaN, and null in JSON.
type CompareRow struct {
	Metric string
	A, B   float64
	Ratio  float64 // B/A; NaN if A is 0, or if either run is FAILED or INVALID
	// Noise estimates how far the ratio may deviate from 1 by chance, given the variance between the
	// intervals of each run. It is 0 if unknown. It is a rule of thumb, not a statistical test.
	Noise float64
}

// MarshalJSON implements json.Marshaler.
func (r CompareRow) MarshalJSON() ([]byte, error) {
	orNull := func(x float64) *float64 {
		if math.IsNaN(x) {
			return nil
		}
		return &x
	}
	return json.Marshal(struct {
		Metric string   `json:"metric"`
		A      *float64 `json:"a"`
		B      *float64 `json:"b"`
		Ratio  *float64 `json:"ratio"`
		Noise  float64  `json:"noise,omitempty"`
	}{r.Metric, orNull(r.A), orNull(r.B), orNull(r.Ratio), r.Noise})
}

// Significant reports whether the ratio differs from 1 by more than the noise, or the noise is
// unknown.
func (r CompareRow) Significant() bool { return r.Noise == 0 || math.Abs(r.Ratio-1) > r.Noise }

// Compare compares result b with the reference a.
func Compare(a, b *Result) *Comparison {
	c := &Comparison{Notes: []string{}, Differences: differences(a, b)}
	c.row("ops/s", a.Total.OpsPerSecond, b.Total.OpsPerSecond, noise(a, b))
	c.latency("", a.Total.Latency, b.Total.Latency)
	if len(a.Operations) > 1 || len(b.Operations) > 1 {
		for _, oa := range a.Operations {
			for _, ob := range b.Operations {
				if oa.Kind == ob.Kind {
					c.latency(oa.Kind+" ", oa.Latency, ob.Latency)
				}
			}
		}
	}
	c.measured("attempts/tx", a.Total.AttemptsPerTx, b.Total.AttemptsPerTx)
	c.row("aborts/tx", abortsPerTx(a), abortsPerTx(b), 0)
	c.row("errors", float64(a.Total.Errors), float64(b.Total.Errors), 0)
	c.row("longest gap ms", a.Total.LongestGapMS, b.Total.LongestGapMS, 0)
	ra, rb := cmp.Or(a.Resources, &Resources{}), cmp.Or(b.Resources, &Resources{})
	c.measured("server CPU us/op", ra.ServerCPUMicrosOp, rb.ServerCPUMicrosOp)
	c.measured("client CPU us/op", ra.ClientCPUMicrosOp, rb.ClientCPUMicrosOp)
	c.measured("device bytes/op", ra.DeviceBytesPerOp, rb.DeviceBytesPerOp)
	for i, r := range []*Result{a, b} {
		name := "AB"[i : i+1]
		switch r.Verdict {
		case VerdictOK:
		case VerdictSaturated:
			c.Notes = append(c.Notes, fmt.Sprintf("%s is %s", name, r.Verdict))
		default:
			c.Notes = append(c.Notes, fmt.Sprintf("%s is %s, so there are no ratios", name, r.Verdict))
			for i := range c.Rows {
				c.Rows[i].Ratio = math.NaN()
			}
		}
		for _, w := range r.Warnings {
			c.Notes = append(c.Notes, name+": "+w)
		}
	}
	return c
}

func (c *Comparison) latency(prefix string, a, b Latency) {
	c.measured(prefix+"p50 ms", a.P50MS, b.P50MS)
	c.measured(prefix+"p99 ms", a.P99MS, b.P99MS)
	c.measured(prefix+"p99.9 ms", a.P999MS, b.P999MS)
}

// measured adds a metric that is 0 if it was not measured.
func (c *Comparison) measured(metric string, a, b float64) {
	c.row(metric, cmp.Or(a, math.NaN()), cmp.Or(b, math.NaN()), 0)
}

func (c *Comparison) row(metric string, a, b, noise float64) {
	if !math.IsNaN(a) || !math.IsNaN(b) {
		c.Rows = append(c.Rows, CompareRow{Metric: metric, A: a, B: b, Ratio: b / cmp.Or(a, math.NaN()), Noise: noise})
	}
}

// abortsPerTx is NaN without transactions.
func abortsPerTx(r *Result) float64 {
	return float64(r.Total.Aborts) / cmp.Or(float64(r.Total.Transactions), math.NaN())
}

// differences lists the settings that affect the figures and differ between the runs.
func differences(a, b *Result) []string {
	var ds []string
	diff := func(name string, x, y any) {
		if x != y {
			ds = append(ds, fmt.Sprintf("%s: %v vs. %v", name, x, y))
		}
	}
	s, t := a.Settings, b.Settings
	diff("workload", s.Workload, t.Workload)
	if s.Workload == WorkloadCustom {
		diff("mix", s.Subject, t.Subject)
	}
	if s.Workload == workloadOrders {
		diff("size", s.Subject, t.Subject)
	}
	diff("mode", s.Mode, t.Mode)
	diff("keys", s.Keys, t.Keys)
	if s.ValueBytes > 0 && t.ValueBytes > 0 {
		diff("value bytes", s.ValueBytes, t.ValueBytes)
	}
	diff("workers", s.Workers, t.Workers)
	diff("rate", s.Rate, t.Rate)
	diff("distribution", s.Distribution, t.Distribution)
	diff("ordered keys", s.Ordered, t.Ordered)
	x, y := dialsOf(s), dialsOf(t)
	diff("accounts", x.Accounts, y.Accounts)
	diff("keys a transaction", x.TxKeys, y.TxKeys)
	diff("share of reads", x.TxReads, y.TxReads)
	diff("share across partitions", x.TxCross, y.TxCross)
	diff("hot records", x.TxHot, y.TxHot)
	diff("staleness of audits in seconds", x.StaleByS, y.StaleByS)
	for _, name := range []string{"scheme", "nodes", "partitions", "replicas"} {
		diff(name, a.Target.Facts[name], b.Target.Facts[name])
	}
	diff("CPUs", a.Provenance.Hardware.CPUs, b.Provenance.Hardware.CPUs)
	diff("CPU model", a.Provenance.Hardware.CPUModel, b.Provenance.Hardware.CPUModel)
	return ds
}

func dialsOf(s Settings) Dials {
	if s.Dials == nil {
		return Dials{}
	}
	return *s.Dials
}

// noise returns twice the standard error of the ratio of the two mean throughputs, estimated from
// the variance of the measured intervals.
func noise(a, b *Result) float64 {
	va, vb := relativeVariance(a), relativeVariance(b)
	if va < 0 || vb < 0 {
		return 0
	}
	return 2 * math.Sqrt(va+vb)
}

// relativeVariance returns the variance of the mean throughput, divided by the squared mean. It
// returns -1 if there are too few intervals or no operations.
func relativeVariance(r *Result) float64 {
	var xs []float64
	for _, p := range r.Series {
		if !p.Warmup {
			xs = append(xs, p.OpsPerSecond)
		}
	}
	m := mean(xs)
	if len(xs) < 3 || m == 0 {
		return -1
	}
	sum := 0.0
	for _, x := range xs {
		sum += (x - m) * (x - m)
	}
	n := float64(len(xs))
	return sum / (n - 1) / n / (m * m)
}

// WriteText writes the comparison as a human-readable table.
func (c *Comparison) WriteText(w io.Writer) error {
	var b strings.Builder
	rows := [][]string{{"", "A", "B", "B/A", ""}}
	for _, r := range c.Rows {
		ratio, note := notMeasured, ""
		if !math.IsNaN(r.Ratio) {
			ratio = fmt.Sprintf("%.2f", r.Ratio)
			if !r.Significant() {
				note = fmt.Sprintf("within the noise of %.0f %%", 100*r.Noise)
			}
		}
		rows = append(rows, []string{r.Metric, figure(r.A), figure(r.B), ratio, note})
	}
	writeTable(&b, rows)
	for _, d := range c.Differences {
		fmt.Fprintf(&b, "not alike: %s\n", d)
	}
	for _, n := range c.Notes {
		fmt.Fprintf(&b, "note: %s\n", n)
	}
	_, err := io.WriteString(w, b.String())
	return err
}

// figure formats a number, with fewer decimals the larger it is.
func figure(x float64) string {
	switch a := math.Abs(x); {
	case math.IsNaN(x):
		return notMeasured
	case a == math.Trunc(a) && a < 1e15 || a >= 1000:
		return fmt.Sprintf("%.0f", x)
	case a >= 10:
		return fmt.Sprintf("%.1f", x)
	}
	return fmt.Sprintf("%.3f", x)
}
