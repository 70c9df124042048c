package mvcc

import (
	"github.com/cockroachdb/pebble/v2"

	"github.com/kvd-db/kvd/kv"
)

// Extrapolation is the live data that samples stand for.
type Extrapolation struct {
	Keys, Bytes int64 // Bytes includes the full keys and the values
	// Weight is the number of equal samples that would determine Keys as precisely. It is lower than the
	// number of live samples if a few small ones stand for most of the keys.
	Weight float64
}

// Extrapolate looks up samples, and adds up those that are still live. It reads no large value.
func (r *Reader) Extrapolate(samples []Sample) (x Extrapolation, _ error) {
	var squares float64
	for _, s := range samples {
		r.key = appendDataKey(r.key[:0], s.Key, MaxTimestamp)
		if !r.seekPrefix() {
			if err := r.it.Error(); err != nil {
				return x, wrapError("estimating the size of a range", err)
			}
			continue
		}
		_, newest, err := splitDataKey(r.it.Key())
		if err != nil {
			return x, err
		}
		if newest != s.Timestamp {
			continue
		}
		size, _, err := valueSize(r.it)
		if err != nil {
			return x, err
		}
		stored := r.it.LazyValue()
		x.Keys += s.Versions
		x.Bytes += s.Bytes * int64(len(s.Key)+size) / int64(len(s.Key)+stored.Len())
		squares += float64(s.Versions * s.Versions)
	}
	if x.Keys > 0 {
		x.Weight = float64(x.Keys) * float64(x.Keys) / squares
	}
	return x, nil
}

// valueSize returns the length of the value at the iterator's position. A large value may be in a blob
// file, which is not read. Its length then includes the transaction ID and the lifetime, if it has them.
func valueSize(it *pebble.Iterator) (size int, tombstone bool, _ error) {
	if value := it.LazyValue(); value.Len() >= BlobValueBytesDefault {
		return value.Len() - 1, false, nil
	}
	stored, err := it.ValueAndErr()
	if err != nil {
		return 0, false, wrapError("reading a value", err)
	}
	v, err := splitStored(stored)
	return len(v.Value), v.Tombstone, err
}

// addSized is addCurrent for a count that also measures its keys and values.
func (s *scan) addSized(k kv.Key, ts kv.Timestamp) (more bool, _ error) {
	size, tombstone, err := valueSize(s.it)
	if err != nil {
		return false, err
	}
	if tombstone {
		return s.candidate(k, ts, []byte{flagTombstone})
	}
	more = s.row(k, ts, nil)
	if more {
		*s.a.Size += int64(len(k) + size)
	}
	return more, nil
}
