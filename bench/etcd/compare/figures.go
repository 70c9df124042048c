package main

import (
	"math"
	"slices"

	"github.com/kvd-db/kvd/internal/load"
)

// metric identifies one figure of a round.
type metric int

// The metrics, in column order.
const (
	opsPerSecond metric = iota
	p50MS
	p99MS
	serverCPUMicros
	clientCPUMicros
	deviceBytes
	deviceFlushes
	othersPercent
	besidePerSecond // background scans or lease renewals
	attemptsPerTx   // 0 without transactions
	stageMicros     // CPU time of the busiest serial stage; only with -stages
	scanMS          // median time of a background scan
	deviceReadBytes // only for large data
	wholeCPUMicros  // the same; serverCPUMicros with the background work that follows the round
	residentMiB     // only trials measure this and the following metrics
	startSeconds
	stallMS
	metricCount
)

// metricNames holds the column headings.
var metricNames = [metricCount]string{
	"ops/s", "p50 ms", "p99 ms", "server CPU µs/op", "client CPU µs/op",
	"dev bytes/op", "flushes/op", "others %", "background ops/s", "attempts/tx", "busiest stage µs/op",
	"scan p50 ms", "dev bytes read/op", "whole server CPU µs/op", "peak MiB", "start s", "longest put ms",
}

// figures holds the metrics of one round, or their medians over rounds. An unavailable metric is
// NaN.
type figures [metricCount]float64

func figuresOf(r *load.Result, beside float64) figures {
	f := figures{opsPerSecond: r.Total.OpsPerSecond, p50MS: r.Total.Latency.P50MS, p99MS: r.Total.Latency.P99MS, besidePerSecond: beside, attemptsPerTx: r.Total.AttemptsPerTx}
	if r.Total.Ops == 0 {
		f[p50MS], f[p99MS] = math.NaN(), math.NaN()
	}
	for _, m := range []metric{serverCPUMicros, clientCPUMicros, deviceBytes, deviceFlushes, othersPercent, stageMicros, scanMS, deviceReadBytes, wholeCPUMicros} {
		f[m] = math.NaN()
	}
	if u := r.Resources; u != nil && r.Total.Ops > 0 {
		f[serverCPUMicros], f[clientCPUMicros] = u.ServerCPUMicrosOp, u.ClientCPUMicrosOp
		f[deviceBytes], f[deviceFlushes] = u.DeviceBytesPerOp, u.DeviceFlushesPerOp
		f[othersPercent] = u.OthersPercent
	}
	return f
}

// medians computes the median of each metric independently.
func medians(rounds []figures) figures {
	var f figures
	for m := range metricCount {
		xs := make([]float64, len(rounds))
		for i, r := range rounds {
			xs[i] = r[m]
		}
		f[m] = median(xs)
	}
	return f
}

// median ignores NaNs, and returns NaN if no values remain.
func median(xs []float64) float64 {
	known := slices.DeleteFunc(slices.Clone(xs), math.IsNaN)
	slices.Sort(known)
	n := len(known)
	switch {
	case n == 0:
		return math.NaN()
	case n%2 == 1:
		return known[n/2]
	}
	return (known[n/2-1] + known[n/2]) / 2
}

// ratio returns x/base, or NaN if base is 0.
func ratio(x, base float64) float64 {
	if base == 0 {
		return math.NaN()
	}
	return x / base
}

// quantile returns the q-quantile of sorted by the nearest-rank method, or NaN if sorted is empty.
func quantile(sorted []float64, q float64) float64 {
	if len(sorted) == 0 {
		return math.NaN()
	}
	i := int(math.Ceil(q*float64(len(sorted)))) - 1
	return sorted[min(max(i, 0), len(sorted)-1)]
}
