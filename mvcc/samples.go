package mvcc

import (
	"slices"

	"github.com/kvd-db/kvd/kv"
)

// Sample is a version that stands for a stretch of versions. Those samples that are still live
// estimate the size of the live data, and how it is spread over the keys.
type Sample struct {
	Key       kv.Key
	Timestamp kv.Timestamp
	Tally     // the versions that it stands for
}

// Sampler picks one version from every Stride bytes of keys and values that it sees. It ignores
// tombstones. The zero value picks none.
type Sampler struct {
	Stride int64

	passed int64  // bytes since the last point at which a version was picked
	points uint64 // number of such points
	taken  []Sample
}

// add offers a version of the given size to the sampler, which may be nil.
func (s *Sampler) add(k kv.Key, ts kv.Timestamp, size int64) {
	if s == nil || s.Stride <= 0 {
		return
	}
	var bytes int64
	s.passed += size
	for s.passed >= s.gap() {
		s.passed -= s.gap()
		s.points++
		bytes += s.Stride
	}
	if bytes > 0 {
		s.taken = append(s.taken, Sample{slices.Clone(k), ts, Tally{max(bytes/size, 1), bytes}})
	}
}

// gap returns the distance to the next point. It varies around Stride in steps of the golden ratio,
// so that a workload which repeats a pattern of writes is not always sampled at the same one.
func (s *Sampler) gap() int64 {
	const one, golden = 1 << 16, 40503
	return (s.Stride+1)/2 + s.Stride*int64(s.points*golden%one)/one
}

// Take returns the samples that were picked since the last call.
func (s *Sampler) Take() []Sample {
	taken := s.taken
	s.taken = nil
	return taken
}

// Standing is the position of a sample among the versions of its key.
type Standing uint8

// The standings of a sample.
const (
	SampleSuperseded Standing = iota // the key has been overwritten or deleted since
	SampleNewest                     // the sample is live, and has replaced an older version
	SampleOnly                       // the sample is live, and its key has no other version
)

// Standings looks up each sample. It reads no large value.
func (e *Engine) Standings(samples []Sample) ([]Standing, error) {
	r, err := e.newBackgroundReader()
	if err != nil {
		return nil, err
	}
	defer r.Close()
	all := make([]Standing, len(samples))
	for i, s := range samples {
		all[i], err = r.standing(s)
		if err != nil {
			return nil, wrapError("estimating the size of a partition", err)
		}
	}
	return all, nil
}

func (r *Reader) standing(s Sample) (Standing, error) {
	r.key = appendDataKey(r.key[:0], s.Key, MaxTimestamp)
	if !r.seekPrefix() {
		return SampleSuperseded, r.it.Error()
	}
	_, newest, err := splitDataKey(r.it.Key())
	if err != nil || newest != s.Timestamp {
		return SampleSuperseded, err
	}
	if r.it.Next() {
		return SampleNewest, nil
	}
	return SampleOnly, r.it.Error()
}
