package load

import (
	"cmp"
	"encoding/base64"
	"fmt"
	"slices"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"github.com/kvd-db/kvd/internal/load/ycsb"
)

// resultFormat is the Format of new results. Releases up to 0.6.0 wrote none.
const resultFormat = 1

// Result is the complete report of a run, as written by --json. A figure that was not measured is
// zero, and absent from the JSON.
type Result struct {
	Format int `json:"format"`
	Outcome
	Settings   Settings    `json:"settings"`
	Target     Description `json:"target"`
	Provenance Provenance  `json:"provenance"`
	Load       *LoadResult `json:"load,omitempty"`
	Total      Total       `json:"total"`
	Operations []Operation `json:"operations"`
	// Beside holds background operations, such as bank audits. Total does not include them.
	Beside  []Operation    `json:"beside,omitempty"`
	Errors  []ErrorCount   `json:"errors"`
	Audit   *AuditResult   `json:"audit,omitempty"`
	History *HistoryResult `json:"history,omitempty"`
	// Stored counts the keys in the records' range after the run, including those of earlier runs.
	Stored    *int64     `json:"stored_records,omitempty"`
	Generator Generator  `json:"generator"`
	Resources *Resources `json:"resources,omitempty"`
	Series    []Point    `json:"series"`
}

// Outcome reports whether the figures are valid.
type Outcome struct {
	Verdict           string   `json:"verdict"`
	Interrupted       bool     `json:"interrupted,omitempty"`
	Warnings          []string `json:"warnings"`
	Violations        int64    `json:"violations"`
	ViolationExamples []string `json:"violation_examples,omitempty"`
}

// Settings describes the run as it took place, which may differ from its options.
type Settings struct {
	Workload     string  `json:"workload"`
	Mode         string  `json:"mode"`
	Keys         int     `json:"keys,omitempty"`        // records or lists to choose from, without inserts
	ValueBytes   int     `json:"value_bytes,omitempty"` // mean of the records read and written
	Workers      int     `json:"workers"`               // those that sent a measured operation
	DurationS    float64 `json:"duration_s"`
	WarmupS      float64 `json:"warmup_s"`
	Rate         float64 `json:"rate_per_second,omitempty"` // from which the schedule was drawn
	Seed         uint64  `json:"seed"`
	OpTimeoutS   float64 `json:"op_timeout_s"`
	Distribution string  `json:"distribution"`
	Loaded       bool    `json:"loaded"`
	Ordered      bool    `json:"ordered_keys,omitempty"`
	Subject      string  `json:"subject"` // description of the data and parameters
	*Dials
}

// Dials holds the parameters of the transactional workloads.
type Dials struct {
	Accounts int     `json:"accounts,omitempty"`
	StaleByS float64 `json:"audit_stale_s,omitempty"`
	TxKeys   int     `json:"tx_keys,omitempty"`
	TxReads  float64 `json:"tx_reads"`
	TxCross  float64 `json:"tx_cross"` // -1 is CrossAny
	TxHot    string  `json:"tx_hot,omitempty"`
}

// dials returns nil for a workload without such parameters.
func (o Options) dials() *Dials {
	switch o.Workload {
	case workloadBank:
		return &Dials{Accounts: o.Bank.Accounts, StaleByS: max(0, o.Bank.StaleBy.Seconds())}
	case workloadTx, workloadLists:
		return &Dials{TxKeys: o.Tx.Keys, TxReads: o.Tx.Reads, TxCross: o.Tx.Cross, TxHot: o.Tx.Hot}
	}
	return nil
}

// Effort counts the attempts and aborts of transactions, and is zero for other operations. Retries
// do not count toward throughput.
type Effort struct {
	Retries       int64   `json:"retries"` // attempts after the first
	Aborts        int64   `json:"aborts"`  // attempts aborted by a conflict
	Transactions  int64   `json:"transactions,omitempty"`
	Attempts      int64   `json:"attempts,omitempty"`
	AttemptsPerTx float64 `json:"attempts_per_transaction,omitempty"`
}

func (e effort) result() Effort {
	return Effort{
		Retries: max(0, e.attempts-e.transactions), Aborts: e.aborts, Transactions: e.transactions,
		Attempts: e.attempts, AttemptsPerTx: e.perTransaction(),
	}
}

// Total is the sum over all kinds of operation.
type Total struct {
	Ops          int64   `json:"ops"` // successes
	OpsPerSecond float64 `json:"ops_per_second"`
	Errors       int64   `json:"errors"`
	Effort
	Values
	ElapsedS     float64 `json:"elapsed_s"` // until the last measured operation ended
	LongestGapMS float64 `json:"longest_gap_ms"`
	Latency      Latency `json:"latency"`
}

// Operation holds the figures for one kind of operation.
type Operation struct {
	Kind         string  `json:"kind"`
	Ops          int64   `json:"ops"`
	OpsPerSecond float64 `json:"ops_per_second"`
	Errors       int64   `json:"errors"`
	Effort
	Values
	Latency Latency  `json:"latency"`           // in an open loop, from the scheduled start
	Service *Latency `json:"service,omitempty"` // open loop only, from the actual start
}

// Latency is a distribution, in milliseconds. Only successes count, so it may be empty.
type Latency struct {
	Count  int64   `json:"count"`
	MeanMS float64 `json:"mean_ms,omitempty"`
	MinMS  float64 `json:"min_ms,omitempty"`
	P50MS  float64 `json:"p50_ms,omitempty"`
	P90MS  float64 `json:"p90_ms,omitempty"`
	P95MS  float64 `json:"p95_ms,omitempty"`
	P99MS  float64 `json:"p99_ms,omitempty"`
	P999MS float64 `json:"p99_9_ms,omitempty"`
	MaxMS  float64 `json:"max_ms,omitempty"`
	// HDR is the whole histogram in microseconds: HdrHistogram V2, compressed, base64.
	HDR string `json:"hdr,omitempty"`
}

// ErrorCount counts the errors of one kind for one kind of operation.
type ErrorCount struct {
	Operation string `json:"operation"`
	Kind      string `json:"kind"`
	Count     int64  `json:"count"`
	Example   string `json:"example,omitempty"` // the message of one of them
}

// Generator holds statistics about the load generator itself.
type Generator struct {
	CPUSeconds       float64 `json:"cpu_s,omitempty"`
	GCPauseMS        float64 `json:"gc_pause_ms"`
	LatenessP50MS    float64 `json:"lateness_p50_ms,omitempty"` // wake-up delay in an open loop
	LatenessP99MS    float64 `json:"lateness_p99_ms,omitempty"`
	PlannedOps       int64   `json:"planned_ops,omitempty"` // without the warm-up
	PlannedPerSecond float64 `json:"planned_per_second,omitempty"`
	// BacklogMS is how far an open loop stayed behind its schedule at the end.
	BacklogMS       float64 `json:"backlog_ms,omitempty"`
	NotSent         int64   `json:"not_sent,omitempty"`
	NotSentOldestMS float64 `json:"not_sent_oldest_ms,omitempty"`
	Overflow        int64   `json:"overflow,omitempty"` // latencies beyond the histogram's range
}

// Point is one interval of a run.
type Point struct {
	AtS          float64 `json:"at_s"` // end of the interval, from the start of the warm-up
	Warmup       bool    `json:"warmup,omitempty"`
	OpsPerSecond float64 `json:"ops_per_second"`
	Errors       int64   `json:"errors"`
	Transactions int64   `json:"transactions,omitempty"`
	Attempts     int64   `json:"attempts,omitempty"`
	Aborts       int64   `json:"aborts,omitempty"`
	P50MS        float64 `json:"p50_ms,omitempty"`
	P99MS        float64 `json:"p99_ms,omitempty"`
	MaxMS        float64 `json:"max_ms,omitempty"`
}

func pointOf(p Progress) Point {
	return Point{
		AtS: p.Elapsed.Seconds(), Warmup: p.Warmup, OpsPerSecond: p.OpsPerSecond, Errors: p.Errors,
		Transactions: p.Transactions, Attempts: p.Attempts, Aborts: p.Aborts,
		P50MS: millis(p.P50), P99MS: millis(p.P99), MaxMS: millis(p.Max),
	}
}

func millis(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }

// result summarizes the run.
func (r *run) result(loaded *LoadResult, audited *AuditResult, interrupted bool) *Result {
	t := mergeTallies(r.recorders())
	// Operations that end after the window still count, so their time must count too. A backlog
	// would otherwise raise the throughput.
	elapsed := max(r.window.length(), t.lastDone.Sub(r.window.start))
	res := &Result{
		Format: resultFormat, Target: describe(r.target), Provenance: provenance(r.options.Observe.Command, r.began),
		Load: loaded, Audit: audited, History: r.history, Stored: r.stored, Series: r.series,
	}
	res.Outcome = Outcome{Interrupted: interrupted, Violations: r.bad.count.Load(), ViolationExamples: r.bad.examples}
	res.Operations, res.Errors = operations(t, elapsed)
	res.Total = total(t, res.Operations, elapsed, max(t.gap, r.pulse.beat(elapsed)))
	res.Settings = r.settings(res.Total.Values)
	res.Settings.Loaded = loaded != nil
	res.Generator = r.generator(t, &res.Total)
	res.Resources = r.usage.resources(res.Total.Ops)
	if r.beside != nil {
		var counts []ErrorCount
		res.Beside, counts = operations(&r.beside.recorder.tally, elapsed)
		res.Errors = append(res.Errors, counts...)
	}
	res.judge()
	r.warnOfOptions(res)
	res.Warnings = append(res.Warnings, r.warnings...)
	return res
}

func (r *run) settings(v Values) Settings {
	o, sizes := r.options, v.Read
	sizes.merge(v.Written)
	s := Settings{
		Workload: o.Workload, Mode: o.Mode(), Rate: o.Rate, Seed: o.Seed, OpTimeoutS: o.OpTimeout.Seconds(),
		ValueBytes: sizes.mean(), Subject: o.subject(sizes), Distribution: r.workload.distribution(), Dials: o.dials(),
		DurationS: r.window.length().Seconds(),
		WarmupS:   (o.Warmup - max(0, r.window.start.Sub(r.stopped))).Seconds(),
	}
	for _, w := range r.workers {
		if !w.recorder.tally.lastDone.IsZero() {
			s.Workers++
		}
	}
	switch w := r.workload.(type) {
	case *recordWorkload:
		s.Keys = o.Keys
		s.Ordered = w.mix.Order == ycsb.Ordered
	case *txWorkload:
		s.Keys = o.Keys
		s.Ordered = true
	case *lists:
		s.Keys = len(w.live)
	}
	return s
}

func operations(t *tally, elapsed time.Duration) ([]Operation, []ErrorCount) {
	var ops []Operation
	counts := errorCounts(t)
	for k := range kind(kindCount) {
		op := Operation{
			Kind: k.String(), Values: t.values[k], Effort: t.effort[k].result(), Latency: latencyOf(t.response[k]),
		}
		for _, e := range counts {
			if e.Operation == op.Kind {
				op.Errors += e.Count
			}
		}
		op.Ops = op.Latency.Count
		if op.Ops == 0 && op.Errors == 0 {
			continue
		}
		op.OpsPerSecond = perSecond(op.Ops, elapsed)
		if t.service[k] != nil {
			s := latencyOf(t.service[k])
			op.Service = &s
		}
		ops = append(ops, op)
	}
	return ops, counts
}

func errorCounts(t *tally) []ErrorCount {
	counts := make([]ErrorCount, 0, len(t.errors))
	for k, f := range t.errors {
		counts = append(counts, ErrorCount{
			Operation: k.kind.String(), Kind: k.err, Count: f.count, Example: f.example.Error(),
		})
	}
	slices.SortFunc(counts, func(a, b ErrorCount) int {
		return cmp.Or(cmp.Compare(b.Count, a.Count), cmp.Compare(a.Operation, b.Operation), cmp.Compare(a.Kind, b.Kind))
	})
	return counts
}

func total(t *tally, ops []Operation, elapsed, gap time.Duration) Total {
	var all *hdrhistogram.Histogram
	for _, h := range t.response {
		all = mergeHistogram(all, h)
	}
	sum := Total{Ops: t.successes(), ElapsedS: elapsed.Seconds(), LongestGapMS: millis(gap), Latency: latencyOf(all)}
	for _, o := range ops {
		sum.Errors += o.Errors
		sum.Values.merge(o.Values)
	}
	var e effort
	for _, of := range t.effort {
		e.merge(of)
	}
	sum.Effort = e.result()
	sum.OpsPerSecond = perSecond(sum.Ops, elapsed)
	return sum
}

// perSecond returns 0 if no time has passed.
func perSecond(n int64, d time.Duration) float64 {
	if d <= 0 {
		return 0
	}
	return float64(n) / d.Seconds()
}

func latencyOf(h *hdrhistogram.Histogram) Latency {
	if h == nil || h.TotalCount() == 0 {
		return Latency{}
	}
	at := func(q float64) float64 { return millis(micros(h.ValueAtQuantile(q))) }
	l := Latency{
		Count: h.TotalCount(), MeanMS: h.Mean() / 1000, MinMS: millis(micros(h.Min())), MaxMS: millis(micros(h.Max())),
		P50MS: at(50), P90MS: at(90), P95MS: at(95), P99MS: at(99), P999MS: at(99.9),
	}
	if b, err := h.EncodeV2(); err == nil {
		l.HDR = string(b)
	}
	return l
}

// Histogram decodes the full distribution from l.HDR.
func (l Latency) Histogram() (*hdrhistogram.Histogram, error) {
	if _, err := base64.StdEncoding.DecodeString(l.HDR); err != nil || l.HDR == "" {
		return nil, fmt.Errorf("the result contains no histogram")
	}
	return hdrhistogram.Decode([]byte(l.HDR))
}

func (r *run) generator(t *tally, sum *Total) Generator {
	g := Generator{Overflow: t.overflow, GCPauseMS: millis(r.usage.gcPause()), CPUSeconds: r.usage.ownCPU().Seconds()}
	s := r.schedule
	if s == nil {
		return g
	}
	n, oldest := s.leftOver(r.stopped)
	g.NotSent = n
	g.NotSentOldestMS = millis(oldest)
	g.PlannedOps = sum.Ops + sum.Errors + n
	g.PlannedPerSecond = perSecond(g.PlannedOps, r.window.length())
	// Even without a backlog, an operation takes the shortest latency of its kind.
	g.BacklogMS = max(millis(oldest), millis(t.lag.latency)-latencyOf(t.response[t.lag.kind]).MinMS)
	if s.waits > 0 {
		g.LatenessP50MS = millis(micros(s.lateness.ValueAtQuantile(50)))
		g.LatenessP99MS = millis(micros(s.lateness.ValueAtQuantile(99)))
	}
	return g
}
