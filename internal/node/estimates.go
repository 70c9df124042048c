package node

import (
	"bytes"
	"cmp"
	"slices"
	"time"

	"github.com/kvd-db/kvd/internal/core"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
)

// These constants govern the estimates that stand in for the counts of large replicas (rule S24).
const (
	// A partition at the size limit has this many samples, which place its middle to within about
	// 5% of its bytes.
	samplesPerPartition = 128
	// strideMax keeps enough samples in a part of a large partition to estimate its size (rule S27).
	strideMax = 1 << 20
	// middleSamplesMin is the number of live samples below which the middle is searched for instead.
	middleSamplesMin = 32
	// Samples are probed once the new ones stand for 1/probeShare of the replica. That is the
	// precision of the reported size, and the number of lookups for each sample.
	probeShare = 32
	// An estimate is given up once the live samples differ from it by 1/driftShare.
	driftShare = 8
	// A pass is postponed until no sample has been taken for quietFor, but at most for postponeMax.
	quietFor    = kv.Instant(5 * time.Second)
	postponeMax = 10 * time.Minute
)

// estimate follows the size of a replica between two passes, from samples of its versions. It only
// ever adds new keys to the last count, so overwrites alone cannot make a partition split. The
// samples also reveal when deletions or values of other sizes have made that sum wrong.
type estimate struct {
	valid   bool          // the samples cover the whole replica, and agree with its counters
	probed  []mvcc.Sample // the live versions that the counters include
	pending []mvcc.Sample // the versions that were written since
	probe   *probe        // nil if none is running

	firstAt, lastAt kv.Instant // of the samples since the last pass began; 0 if there are none
}

// probe is a lookup of all of a replica's samples.
type probe struct {
	samples   []mvcc.Sample // the probed ones, and then the pending ones
	probed    int
	standings []mvcc.Standing
}

// portion is the account with which one half of a split starts.
type portion struct {
	counters mvcc.Counters
	stored   int64
	estimate estimate
	// recount is set if stored must be counted at once. Samples do not tell where the garbage is, which
	// matters if there is much of it, or for quotas.
	recount bool
}

// estimateAbove returns the number of versions above which a replica is worth estimating.
func (m *sizes) estimateAbove() int64 { return cmp.Or(m.loop.cfg.EstimateAbove, smallVersions) }

// sampler returns a sampler for a replica. The lower bound on its stride keeps the samples few if
// partitions are configured to be tiny.
func (m *sizes) sampler(r *replica) mvcc.Sampler {
	if r.timestamped == nil {
		return mvcc.Sampler{}
	}
	limit := m.loop.cfg.Core.PartitionBytes
	if limit <= 0 {
		limit = core.PartitionBytesDefault
	}
	return mvcc.Sampler{Stride: max(min(limit/samplesPerPartition, strideMax), m.estimateAbove())}
}

// estimates reports whether a replica's samples stand in for passes.
func (m *sizes) estimates(r *replica) bool {
	return r.sizing.estimate.valid && r.versions()+r.sizing.written.Versions > m.estimateAbove()
}

// sampled records the samples of an apply.
func (m *sizes) sampled(r *replica, samples []mvcc.Sample) {
	e := &r.sizing.estimate
	for _, s := range samples {
		if e.valid {
			e.pending = append(e.pending, s)
		}
		if p := r.sizing.pass; p != nil && bytes.Compare(s.Key, p.reached) < 0 {
			p.missed = append(p.missed, s)
		}
		e.firstAt = cmp.Or(e.firstAt, m.loop.now)
		e.lastAt = m.loop.now
	}
}

// postponed reports whether a replica is written so fast that a count would soon be outdated, and
// nothing depends on one. Garbage must be counted before its retention ends, because only counted
// garbage raises the GC threshold.
func (m *sizes) postponed(r *replica) bool {
	// Samples can stand in for a count, but they neither delete garbage nor measure the expiry
	// index for quotas.
	if !m.estimates(r) || r.garbage.threshold > r.garbage.done || m.retention.charges(r) {
		return false
	}
	e, keep := &r.sizing.estimate, m.retention.of(r.group.Descriptor().Keyspace, m.loop.cfg.Retention)
	return e.lastAt != 0 && m.loop.now < min(e.lastAt+quietFor, e.firstAt.Add(min(postponeMax, keep/2)))
}

// beginProbe starts a probe if enough has been written since the last one.
func (m *sizes) beginProbe(r *replica) {
	e := &r.sizing.estimate
	if !m.estimates(r) || e.probe != nil || total(e.pending).Bytes <= r.applied.Bytes/probeShare {
		return
	}
	e.probe = e.newProbe()
	m.loop.out.Collects = append(m.loop.out.Collects, &CollectTask{
		partition: r.group.Partition(),
		rep:       r,
		probe:     e.probe,
	})
}

func (e *estimate) newProbe() *probe {
	return &probe{samples: slices.Concat(e.probed, e.pending), probed: len(e.probed)}
}

func (p *probe) run(e *mvcc.Engine) (err error) {
	p.standings, err = e.Standings(p.samples)
	return err
}

// live returns the samples that the probe has found to be live.
func (p *probe) live() (live []mvcc.Sample) {
	for i, standing := range p.standings {
		if standing != mvcc.SampleSuperseded {
			live = append(live, p.samples[i])
		}
	}
	return live
}

// probed adds the pending samples to a replica's counters, or gives up the estimate.
func (m *sizes) probed(r *replica, t *CollectTask) {
	e, p := &r.sizing.estimate, t.probe
	if e.probe != p {
		return
	}
	if t.err != nil {
		e.giveUp()
		return
	}
	c, live := r.applied.Counters, p.live()
	for i := p.probed; i < len(p.samples); i++ {
		if s := p.samples[i]; p.standings[i] == mvcc.SampleOnly {
			c.Keys += s.Versions
			c.Bytes += s.Bytes
		} else {
			c.Garbage += s.Versions
		}
	}
	// The live samples and the counters are two estimates of the same size. A sample stands for a
	// whole stride, so two strides are tolerated however small the replica is.
	drift := total(live).Bytes - c.Bytes
	if max(drift, -drift) > c.Bytes/driftShare+2*m.sampler(r).Stride {
		e.giveUp()
		return
	}
	e.probe = nil
	e.probed = live
	// The samples that were taken while the probe ran stay pending.
	e.pending = slices.Clone(e.pending[len(p.samples)-p.probed:])
	r.applied.Counters = c
	r.sizing.known = false // one small write may stand for a whole stride, and would cause no pass
	m.reports.changed(r)
}

// samplesIn returns a copy of the samples in a span, or nil if they may not cover it.
func (e *estimate) samplesIn(span kv.Span) []mvcc.Sample {
	if !e.valid {
		return nil
	}
	return append(within(span, e.probed), within(span, e.pending)...)
}

// giveUp leaves a replica's size to its passes, until the next one has ended.
func (e *estimate) giveUp() { *e = estimate{firstAt: e.firstAt, lastAt: e.lastAt} }

// portion returns the part of a replica's account that belongs to a span, or nil if its samples
// cannot tell.
func (m *sizes) portion(r *replica, span kv.Span) *portion {
	e, c := &r.sizing.estimate, r.applied.Counters
	probed, pending := total(e.probed).Bytes, total(e.pending).Bytes
	if !m.estimates(r) || probed == 0 {
		return nil
	}
	x := estimate{
		valid:   true,
		probed:  within(span, e.probed),
		pending: within(span, e.pending),
		firstAt: e.firstAt,
		lastAt:  e.lastAt,
	}
	share := float64(total(x.probed).Bytes) / float64(probed)
	storedShare := float64(total(x.probed).Bytes+total(x.pending).Bytes) / float64(probed+pending)
	return &portion{
		counters: mvcc.Counters{
			Keys:    int64(share * float64(c.Keys)),
			Bytes:   int64(share * float64(c.Bytes)),
			Garbage: int64(share * float64(c.Garbage)),
		},
		stored:   int64(storedShare * float64(r.sizing.stored)),
		estimate: x,
		recount:  m.retention.quotas || r.sizing.stored > c.Bytes+c.Bytes/driftShare+pending,
	}
}

// inherit starts the account of one half of a split.
func (m *sizes) inherit(r *replica, p *portion) {
	r.applied.Counters = p.counters
	m.reset(r)
	r.sizing.stored = p.stored
	r.sizing.estimate = p.estimate
	r.sizing.urgent = p.recount
}

// middleOf returns the key that halves the bytes of live samples, or nil if they are too few or too
// uneven to tell.
func middleOf(live []mvcc.Sample) kv.Key {
	if len(live) < middleSamplesMin {
		return nil
	}
	slices.SortFunc(live, func(a, b mvcc.Sample) int { return bytes.Compare(a.Key, b.Key) })
	all, before := total(live).Bytes, int64(0)
	for _, s := range live {
		if 2*before+s.Bytes >= all {
			// One heavy sample may span the middle. Neither half may get less than a quarter.
			if 4*before < all || 4*before > 3*all {
				return nil
			}
			return s.Key
		}
		before += s.Bytes
	}
	return nil
}

func total(samples []mvcc.Sample) (sum mvcc.Tally) {
	for _, s := range samples {
		sum = sum.Plus(s.Tally)
	}
	return sum
}

func within(span kv.Span, samples []mvcc.Sample) []mvcc.Sample {
	return slices.DeleteFunc(slices.Clone(samples), func(s mvcc.Sample) bool { return !span.Contains(s.Key) })
}
