package main

import (
	"cmp"
	"fmt"
	"math"
	"regexp"
	"slices"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// row identifies a row of the result table.
type row struct {
	situation    *situation
	side, client string
}

func (r row) String() string {
	return fmt.Sprintf("%s, %s through %s's client", r.situation.name, r.side, r.client)
}

// observation holds the results of one client, for one round or for all rounds combined. An unknown
// figure is NaN.
type observation struct {
	row
	failure error // if set, there are no figures

	writes, failedWrites int
	reads, failedReads   int
	twice, lost          int
	errors               map[string]int // counts by error text

	changes             float64   // leader changes per minute, in the worst partition
	throughput          float64   // acknowledged writes per second during the faults
	gaps                []float64 // longest write gap of each fault in seconds, ascending
	slowest             float64   // latency of the slowest write in seconds
	p99Before, p99After float64   // ms
	resumed             []float64 // seconds until each client of a crowd could write, ascending
}

// observe computes the figures. requests must be in completion order, and applied holds the number
// of times that each write was applied.
func observe(requests []request, applied map[int]int, calm span, faults []span) observation {
	o := observation{errors: map[string]int{}}
	var writes []request
	var acks []time.Time
	missed := map[int]bool{}
	for _, q := range requests {
		switch {
		case !q.read:
			writes = append(writes, q)
		case q.err != nil:
			o.failedReads++
			o.errors["read: "+errorText(q.err)]++
		case q.wrong:
			missed[q.number] = true
		}
	}
	o.writes, o.reads = len(writes), len(requests)-len(writes)
	for _, q := range writes {
		o.slowest = max(o.slowest, q.to.Sub(q.from).Seconds())
		if q.wrong || applied[q.number] > 1 {
			o.twice++
		}
		if q.err != nil { // it may have been applied once or not at all
			o.failedWrites++
			o.errors["write: "+errorText(q.err)]++
			continue
		}
		acks = append(acks, q.to)
		if applied[q.number] == 0 || missed[q.number] {
			o.lost++
		}
	}
	o.gaps, o.throughput = progressDuring(faults, acks)
	o.p99Before, o.p99After = p99Of(writes, calm), math.NaN()
	if len(faults) == 1 {
		o.p99After = p99Of(writes, span{faults[0].from.Add(recoveryAllowed), faults[0].to})
	}
	return o
}

// progressDuring returns the longest gap of each fault, and the acknowledgements per second over
// all faults. A gap that is still open when its fault ends counts up to that end.
func progressDuring(faults []span, acks []time.Time) (gaps []float64, perSecond float64) {
	var count, seconds float64
	for _, f := range faults {
		within := slices.DeleteFunc(slices.Clone(acks), func(t time.Time) bool { return !f.contains(t) })
		count, seconds = count+float64(len(within)), seconds+f.to.Sub(f.from).Seconds()
		gaps = append(gaps, longestGap(f.from, append(within, f.to)).Seconds())
	}
	slices.Sort(gaps)
	return gaps, ratio(count, seconds)
}

// longestGap returns the longest interval between consecutive times in the sequence of from and all
// later moments. moments must be ascending. The time after the last moment does not count, because
// it is not known to be a gap.
func longestGap(from time.Time, moments []time.Time) (longest time.Duration) {
	last := from
	for _, m := range moments {
		if m.After(last) {
			longest = max(longest, m.Sub(last))
			last = m
		}
	}
	return longest
}

// p99Of returns the p99 latency in ms of the requests that began in s, including failed requests.
func p99Of(requests []request, s span) float64 {
	var ms []float64
	for _, q := range requests {
		if s.contains(q.from) {
			ms = append(ms, q.to.Sub(q.from).Seconds()*1e3)
		}
	}
	slices.Sort(ms)
	return quantile(ms, 0.99)
}

// changesPerMinute returns the highest rate of leader changes of any partition. It counts each new
// term as a change. Both sides use pre-vote, so a term without a leader is rare, and such a term
// also interrupts service.
func changesPerMinute(before, after map[kv.PartitionID]uint64, elapsed time.Duration) float64 {
	most := 0.0
	for id, term := range before {
		most = max(most, float64(after[id])-float64(term))
	}
	return most / elapsed.Minutes()
}

// identifiers matches the words of an error message that vary between requests: words that start
// with a digit, and long hexadecimal numbers.
var identifiers = regexp.MustCompile(`\b([0-9a-f]{8,}|[0-9]([0-9a-zµ.:]*[0-9a-z])?)\b`)

func errorText(err error) string { return oneLine(identifiers.ReplaceAllString(err.Error(), "N")) }

// combine merges the rounds of one row. Counts are summed, bounds take the worst round, and rates
// and latencies take the median.
func combine(rounds []observation) observation {
	sum := observation{row: rounds[0].row, errors: map[string]int{}}
	var throughput, before, after []float64
	for _, o := range rounds {
		sum.failure = cmp.Or(sum.failure, o.failure)
		sum.writes, sum.failedWrites = sum.writes+o.writes, sum.failedWrites+o.failedWrites
		sum.reads, sum.failedReads = sum.reads+o.reads, sum.failedReads+o.failedReads
		sum.twice, sum.lost = sum.twice+o.twice, sum.lost+o.lost
		for text, n := range o.errors {
			sum.errors[text] += n
		}
		sum.changes, sum.slowest = max(sum.changes, o.changes), max(sum.slowest, o.slowest)
		sum.gaps, sum.resumed = append(sum.gaps, o.gaps...), append(sum.resumed, o.resumed...)
		throughput, before, after = append(throughput, o.throughput), append(before, o.p99Before), append(after, o.p99After)
	}
	slices.Sort(sum.gaps)
	slices.Sort(sum.resumed)
	sum.throughput, sum.p99Before, sum.p99After = median(throughput), median(before), median(after)
	return sum
}
