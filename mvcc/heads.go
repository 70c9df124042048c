package mvcc

import (
	"bytes"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kvd-db/kvd/kv"
)

// A head is a copy of the first bytes of a long stored value, under a key of its own. A revisioned
// keyspace keeps a key's metadata at the start of its value, and a long value is in a blob file.
// With heads, a read that needs only the metadata reads no blob file.
const (
	headBytes      = 1 + idBytes + headValueBytes
	headValueBytes = 32                    // bytes of the value that every head includes
	headFromBytes  = BlobValueBytesDefault // length from which a stored value has a head
)

func appendHeadKey(dst []byte, k kv.Key, ts kv.Timestamp) []byte {
	return appendVersion(appendPrefix(dst, kindHead, k), ts)
}

// headKeyOf appends the engine key of the head of the version with the engine key ek.
func headKeyOf(dst, ek []byte) []byte { return append(append(dst, kindHead), ek[1:]...) }

// head returns the version at the iterator's position from its head, or false if it has none. It
// moves the iterator.
func (r *Reader) head() (Version, bool, error) {
	_, ts, err := splitDataKey(r.it.Key())
	if err != nil {
		return Version{}, false, err
	}
	stored, ok, err := r.raw(headKeyOf(nil, r.it.Key()))
	if !ok {
		return Version{}, false, err
	}
	v, err := splitStored(stored)
	v.Timestamp = ts
	v.Cut = true
	return v, err == nil, err
}

// headReader looks up the heads for one scan. The zero value finds none.
type headReader struct {
	r    *Reader
	span kv.Span
	it   *pebble.Iterator // nil until the scan meets a long value
	key  []byte
}

// newHeadReader returns a headReader for a scan, which finds heads only if they suffice for it.
func newHeadReader(r *Reader, a *ScanArgs) headReader {
	if a.ValueBytes <= 0 || a.ValueBytes > headValueBytes || !a.Span.Start.Keyspace().Revisioned() {
		return headReader{}
	}
	return headReader{r: r, span: a.Span}
}

// valueAt returns the stored value at the position of versions, or its head if there is one. The
// result is valid until versions moves or valueAt is called again.
func (h *headReader) valueAt(versions *pebble.Iterator) (stored []byte, err error) {
	source := versions
	if lv := versions.LazyValue(); h.r != nil && lv.Len() >= headFromBytes {
		if h.it == nil {
			lo, hi := spanBounds(kindHead, h.span)
			if h.it, err = h.r.clone(&pebble.IterOptions{LowerBound: lo, UpperBound: hi}); err != nil {
				return nil, err
			}
		}
		h.key = headKeyOf(h.key[:0], versions.Key())
		if h.seek() {
			source = h.it
		} else if err := h.it.Error(); err != nil {
			return nil, wrapError("reading the head of a value", err)
		}
	}
	stored, err = source.ValueAndErr()
	return stored, wrapError("reading a value", err)
}

// seek moves to the head at h.key, and reports whether it exists. In a forward scan it is usually
// that of the next key, and a step is cheaper than a seek.
func (h *headReader) seek() bool {
	if h.it.Valid() {
		found := h.r.nextPrefix(h.it)
		if found && bytes.Equal(h.it.Key(), h.key) {
			return true
		}
	}
	if h.it.Error() != nil {
		return false
	}
	found := h.it.SeekGE(h.key)
	return found && bytes.Equal(h.it.Key(), h.key)
}

func (h *headReader) close() {
	if h.it != nil {
		h.r.closeIterator(h.it)
	}
}
