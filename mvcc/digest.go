package mvcc

import (
	"encoding/binary"

	"github.com/cespare/xxhash/v2"

	"github.com/kvd-db/kvd/kv"
)

// Digest is a fingerprint of a replica's contents.
type Digest struct {
	Hash     uint64 // xxHash64 over versions, locks, records and rows, in key order
	Keys     int64
	Versions int64
	Locks    int64
	Records  int64
	Rows     int64
}

// digester is a hash that also paces the reads which feed it.
type digester struct {
	*xxhash.Digest
	pace    func(bytes int) error // may be nil
	unpaced int
}

const (
	// digestStepBytes is about a millisecond of work. In smaller steps, waking up costs more than that.
	digestStepBytes = 1 << 20
	// digestEntryBytes is added to the size of each entry, because small entries cost CPU time.
	digestEntryBytes = 64
)

// read accounts for bytes that were read, whether or not they are hashed.
func (h *digester) read(bytes int) error {
	h.unpaced += bytes
	if h.pace == nil || h.unpaced < digestStepBytes {
		return nil
	}
	bytes = h.unpaced
	h.unpaced = 0
	return h.pace(bytes)
}

// DigestSystem computes a fingerprint of the system records whose keys start with prefix. It calls
// pace as Digest does.
func (r *Reader) DigestSystem(prefix string, pace func(bytes int) error) (Digest, error) {
	var d Digest
	var buf []byte
	h := &digester{Digest: xxhash.New(), pace: pace}
	err := r.SystemScan(prefix, func(key string, value []byte) error {
		d.Keys++
		buf = kv.AppendBytes(kv.AppendString(buf[:0], key), value)
		_, _ = h.Write(buf) // never fails
		return h.read(digestEntryBytes + len(buf))
	})
	d.Hash = h.Sum64()
	return d, err
}

// Digest computes a fingerprint of the versions in s at or below ts, and of all locks, records and
// rows in s. It ignores versions that garbage collection with threshold gc would remove. Two
// replicas at the same applied index therefore have the same digest, regardless of how much garbage
// each has collected.
//
// Digest calls pace, unless that is nil, with the number of bytes read since the last call.
// pace may sleep, and ends the computation by returning an error.
func (r *Reader) Digest(s kv.Span, gc, ts kv.Timestamp, pace func(bytes int) error) (Digest, error) {
	var d Digest
	if s.IsEmpty() {
		return d, nil
	}
	h := &digester{Digest: xxhash.New(), pace: pace}
	err := r.digestVersions(s, gc, ts, &d, h)
	if err == nil {
		d.Locks, err = r.digestKind(kindLock, s, h)
	}
	if err == nil {
		d.Records, err = r.digestKind(kindRecord, s, h)
	}
	if err == nil {
		d.Rows, err = r.digestKind(kindRow, s, h)
	}
	d.Hash = h.Sum64()
	return d, err
}

// digestKind hashes all entries of one kind in s in their stored form and returns their number.
func (r *Reader) digestKind(kind byte, s kv.Span, h *digester) (n int64, err error) {
	r.setBounds(spanBounds(kind, s))
	var buf []byte
	for ok := r.it.First(); ok; ok = r.it.Next() {
		v, err := r.it.ValueAndErr()
		if err != nil {
			return n, wrapError("computing a digest", err)
		}
		if err := checkEntry(kind, r.it.Key(), v); err != nil {
			return n, err
		}
		if err := h.read(digestEntryBytes + len(r.it.Key()) + len(v)); err != nil {
			return n, err
		}
		n++
		buf = kv.AppendBytes(kv.AppendBytes(buf[:0], r.it.Key()), v)
		_, _ = h.Write(buf) // never fails
	}
	return n, wrapError("computing a digest", r.it.Error())
}

func (r *Reader) digestVersions(s kv.Span, gc, ts kv.Timestamp, d *Digest, h *digester) error {
	r.background = true
	r.setBounds(spanBounds(kindData, s))
	var prefix, buf []byte
	counted, shadowed := false, false
	for ok := r.it.First(); ok; ok = r.it.Next() {
		if !samePrefix(r.it.Key(), prefix) {
			ek := r.it.Key()
			prefix = append(prefix[:0], ek[:splitKey(ek)]...)
			counted, shadowed = false, false
		}
		k, t, err := splitDataKey(r.it.Key())
		if err != nil {
			return err
		}
		lv := r.it.LazyValue()
		if err := h.read(digestEntryBytes + len(k) + lv.Len()); err != nil {
			return err
		}
		if t > ts || shadowed {
			continue
		}
		b, err := r.it.ValueAndErr()
		if err != nil {
			return wrapError("reading a value", err)
		}
		v, err := splitStored(b)
		if err != nil {
			return err
		}
		// Mirror CollectGarbage: the first version at or below gc hides all older ones, and is
		// garbage itself if it is a tombstone.
		shadowed = t <= gc
		if shadowed && v.Tombstone {
			continue
		}
		d.Versions++
		if !counted {
			d.Keys++
			counted = true
		}
		buf = kv.AppendBytes(buf[:0], k)
		buf = binary.BigEndian.AppendUint64(buf, uint64(t))
		buf = binary.AppendUvarint(buf, uint64(len(b)))
		_, _ = h.Write(buf) // never fails
		_, _ = h.Write(b)
	}
	return wrapError("computing a digest", r.it.Error())
}

// DigestVersions is like Digest but ignores locks, records and rows. For a given timestamp, the
// result is the same on all replicas, even if they have since applied different amounts of the log.
func (r *Reader) DigestVersions(s kv.Span, gc, ts kv.Timestamp) (Digest, error) {
	var d Digest
	if s.IsEmpty() {
		return d, nil
	}
	h := &digester{Digest: xxhash.New()}
	err := r.digestVersions(s, gc, ts, &d, h)
	d.Hash = h.Sum64()
	return d, err
}
