package ycsb

import (
	"fmt"
	"math/rand/v2"
	"sync/atomic"
)

// Op is one operation.
type Op struct {
	Kind   Kind
	Record uint64 // its key: AppendKey(nil, Record, mix.Order)
	Length int    // maximum number of records for a Scan
}

// Source creates the streams of one run, which share their Records.
type Source struct {
	mix     Mix
	records *Records
	seed    uint64
	zipfian *Zipfian      // prototype for ZipfianPlain and Latest, because zeta is expensive
	scatter *Scrambled    // immutable, so streams share it
	lengths *Zipfian      // scan lengths, also shared; nil means uniform
	drawn   atomic.Uint64 // position of the Sequential distribution
}

// NewSource returns a Source. expectedInserts estimates how many records the run will insert. As in
// YCSB, the scrambled Zipfian distribution extends its range by twice that number, and redraws
// records that do not exist yet.
func NewSource(mix Mix, records *Records, expectedInserts, seed uint64) (*Source, error) {
	if err := mix.Validate(); err != nil {
		return nil, err
	}
	if records.loaded == 0 {
		return nil, fmt.Errorf("workload %s needs at least one loaded record", mix.Name)
	}
	s := &Source{mix: mix, records: records, seed: seed}
	switch mix.Request {
	case ZipfianPlain, Latest:
		s.zipfian = NewZipfian(records.loaded, Theta)
	case ZipfianScatter:
		s.scatter = NewScrambled(records.loaded + 2*expectedInserts)
	}
	if mix.ScanZipfian && mix.Shares[Scan] > 0 {
		s.lengths = NewZipfian(uint64(mix.ScanMax-mix.ScanMin+1), Theta)
	}
	return s, nil
}

// Stream returns a new stream for the worker with the given number.
func (s *Source) Stream(number uint64) *Stream {
	st := &Stream{Source: s, rand: rand.New(rand.NewPCG(s.seed, number))}
	if s.zipfian != nil {
		own := *s.zipfian
		st.zipfian = &own
	}
	return st
}

// Stream is an endless sequence of operations for one worker. It is not safe for concurrent use.
type Stream struct {
	*Source
	rand    *rand.Rand
	zipfian *Zipfian // a private copy, because it grows with the records
}

// Next returns the next operation. After an Insert, the caller must call Records.Settle.
func (s *Stream) Next() Op {
	op := Op{Kind: s.kind()}
	if op.Kind == Insert {
		op.Record = s.records.Insert()
		return op
	}
	op.Record = s.existing()
	if op.Kind == Scan && s.lengths != nil {
		op.Length = s.mix.ScanMin + int(s.lengths.Next(s.rand))
	} else if op.Kind == Scan {
		op.Length = s.mix.ScanMin + s.rand.IntN(s.mix.ScanMax-s.mix.ScanMin+1)
	}
	return op
}

// kind draws an operation kind according to the shares. Any rounding remainder goes to the last
// kind with a nonzero share.
func (s *Stream) kind() Kind {
	u := s.rand.Float64()
	last := Read
	for k, share := range s.mix.Shares {
		if share == 0 {
			continue
		}
		last = Kind(k)
		if u < share {
			break
		}
		u -= share
	}
	return last
}

// existing draws until it finds a record that is known to exist. It terminates because loaded
// records always exist, and every distribution can choose them.
func (s *Stream) existing() uint64 {
	for {
		if n := s.draw(); s.records.Readable(n) {
			return n
		}
	}
}

func (s *Stream) draw() uint64 {
	switch s.mix.Request {
	case Uniform:
		return s.rand.Uint64N(s.records.loaded)
	case Sequential:
		return (s.drawn.Add(1) - 1) % s.records.loaded
	case Hotspot:
		hot := max(1, uint64(s.mix.HotRecords*float64(s.records.loaded)))
		if hot == s.records.loaded || s.rand.Float64() < s.mix.HotRequests {
			return s.rand.Uint64N(hot)
		}
		return hot + s.rand.Uint64N(s.records.loaded-hot)
	case ZipfianScatter:
		return s.scatter.Next(s.rand)
	case ZipfianPlain:
		return s.zipfian.Next(s.rand)
	}
	newest := s.records.Limit() - 1
	s.zipfian.Grow(newest + 1)
	return newest - min(newest, s.zipfian.Next(s.rand))
}
