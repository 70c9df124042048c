package snapshot

import (
	"bytes"
	"encoding/binary"
	"hash/fnv"
	"io"

	"github.com/kvd-db/kvd/kv"
)

// Constants of the bbolt file format. bbolt uses the machine's byte order, which is assumed to be
// little-endian. A page starts with its ID (8 bytes), flags (2), element count (2) and number of
// overflow pages (4).
const (
	pageHeaderBytes = 16
	elementBytes    = 16

	pageBranch = 0x01
	pageLeaf   = 0x02
	pageMeta   = 0x04

	leafBucket = 0x01 // the element's value is a nested bucket

	metaMagic   = 0xED0CDAED
	metaVersion = 2
	metaBytes   = 64

	pageBytesMin, pageBytesMax = 512, 64 << 10
	// pageTotalBytesMax limits the size of a page including its overflow pages. It is far above the
	// largest value that etcd can be configured to accept.
	pageTotalBytesMax = 1 << 30
	// depthMax limits the depth of a tree. It is sufficient because a branch page has at least two
	// children.
	depthMax = 64
)

var order = binary.LittleEndian

// pages provides access to the pages of a bbolt file.
type pages struct {
	file  io.ReaderAt
	size  int64 // total size of the pages, excluding any trailing checksum
	bytes int64 // page size
	count uint64
	root  uint64 // root page of the top-level bucket

	transaction uint64 // ID of the transaction that wrote root
	from        []byte // if set, a walk skips the pages that have only lower keys
}

// open loads the newer valid one of the two meta pages. The second one starts at the page size,
// which only a meta page records. All sizes are therefore tried, so that a damaged first page does
// not hide the second.
func (p *pages) open() *kv.Error {
	for bytes := int64(pageBytesMin); bytes <= pageBytesMax; bytes *= 2 {
		for _, at := range [...]int64{0, bytes} {
			if m := p.meta(at); m != nil && int64(order.Uint32(m[8:])) == bytes &&
				(p.bytes == 0 || order.Uint64(m[48:]) > p.transaction) {
				p.transaction = order.Uint64(m[48:])
				p.bytes = bytes
				p.root = order.Uint64(m[16:])
				p.count = order.Uint64(m[40:])
			}
		}
	}
	switch {
	case p.bytes == 0:
		return kv.Errorf(kv.Invalid, "not an etcd snapshot file; create one with etcdctl snapshot save")
	case p.count > uint64(p.size/p.bytes):
		return kv.Errorf(kv.Invalid, "the file is truncated: it has %d of %d bytes", p.size, p.count*uint64(p.bytes))
	}
	return nil
}

// meta returns the contents of the meta page at offset at, or nil if there is no valid meta page.
// The contents have the page size at byte 8, the root page at 16, the number of pages at 40, the
// transaction's ID at 48, and a checksum at 56.
func (p *pages) meta(at int64) []byte {
	b := make([]byte, pageHeaderBytes+metaBytes)
	if _, err := p.file.ReadAt(b, at); err != nil || order.Uint16(b[8:])&pageMeta == 0 {
		return nil
	}
	m := b[pageHeaderBytes:]
	sum := fnv.New64a()
	_, _ = sum.Write(m[:metaBytes-8]) // it never fails
	if order.Uint32(m) != metaMagic || order.Uint32(m[4:]) != metaVersion ||
		order.Uint64(m[metaBytes-8:]) != sum.Sum64() {
		return nil
	}
	return m
}

// read reads a page and its overflow pages, reusing buf if it is large enough.
func (p *pages) read(id uint64, buf []byte) (page, error) {
	if id < 2 || id >= p.count {
		return nil, p.damaged(id, "the page ID is out of range")
	}
	if int64(cap(buf)) < p.bytes {
		buf = make([]byte, p.bytes)
	}
	buf = buf[:p.bytes]
	if _, err := p.file.ReadAt(buf, int64(id)*p.bytes); err != nil {
		return nil, readError(err)
	}
	more := uint64(order.Uint32(buf[12:]))
	switch {
	case order.Uint64(buf) != id:
		return nil, p.damaged(id, "the page header has a different ID")
	case more == 0:
		return buf, nil
	case more >= p.count-id || (int64(more)+1)*p.bytes > pageTotalBytesMax:
		return nil, p.damaged(id, "too many overflow pages")
	}
	long := (int64(more) + 1) * p.bytes
	if int64(cap(buf)) < long {
		buf = make([]byte, long)
	}
	buf = buf[:long]
	if _, err := p.file.ReadAt(buf, int64(id)*p.bytes); err != nil {
		return nil, readError(err)
	}
	return buf, nil
}

func readError(err error) *kv.Error { return kv.Errorf(kv.Invalid, "cannot read the file: %v", err) }

func (p *pages) damaged(id uint64, why string) *kv.Error {
	return kv.Errorf(kv.Invalid, "the file is damaged at page %d: %s; save the snapshot again with etcdctl snapshot save", id, why)
}

// page is the content of a page, including its header.
type page []byte

func (p page) flags() uint16 { return order.Uint16(p[8:]) }
func (p page) count() int    { return int(order.Uint16(p[10:])) }

// element returns the fixed-size header of element i, or nil if it is out of bounds.
func (p page) element(i int) []byte {
	at := pageHeaderBytes + i*elementBytes
	if at+elementBytes > len(p) {
		return nil
	}
	return p[at : at+elementBytes]
}

// slice returns n bytes at offset from, relative to the header of element i. It returns false if
// they are out of bounds.
func (p page) slice(i int, from, n uint64) ([]byte, bool) {
	at := uint64(pageHeaderBytes+i*elementBytes) + from
	if at+n > uint64(len(p)) {
		return nil, false
	}
	return p[at : at+n : at+n], true
}

// leaf decodes element i of a leaf page.
func (p page) leaf(i int) (flags uint32, key, value []byte, ok bool) {
	e := p.element(i)
	if e == nil {
		return 0, nil, nil, false
	}
	at, keyLen, valueLen := uint64(order.Uint32(e[4:])), uint64(order.Uint32(e[8:])), uint64(order.Uint32(e[12:]))
	both, ok := p.slice(i, at, keyLen+valueLen)
	if !ok {
		return 0, nil, nil, false
	}
	return order.Uint32(e), both[:keyLen:keyLen], both[keyLen:], true
}

// walk holds the state of one traversal of a tree.
type walk struct {
	pages   *pages
	buffers [depthMax][]byte
	last    []byte // previous key, to check that keys ascend
	seen    uint64 // number of elements visited
	each    func(flags uint32, key, value []byte) (more bool, err error)
}

// walk calls each for the elements of a tree in key order, until each returns false or an error.
// Keys and values are valid only during the call.
func (p *pages) walk(root uint64, each func(flags uint32, key, value []byte) (bool, error)) error {
	w := &walk{pages: p, each: each}
	_, err := w.below(root, 0)
	return err
}

// walkInline is like walk, but for an inline bucket.
func (p *pages) walkInline(x page, each func(flags uint32, key, value []byte) (bool, error)) error {
	if len(x) < pageHeaderBytes || x.flags() != pageLeaf {
		return p.damaged(p.root, "invalid inline bucket")
	}
	_, err := (&walk{pages: p, each: each}).leaf(p.root, x)
	return err
}

func (w *walk) below(id uint64, depth int) (more bool, err error) {
	if depth == depthMax {
		return false, w.pages.damaged(id, "the tree is too deep")
	}
	x, err := w.pages.read(id, w.buffers[depth])
	if err != nil {
		return false, err
	}
	w.buffers[depth] = x
	switch x.flags() {
	case pageLeaf:
		return w.leaf(id, x)
	case pageBranch:
		return w.branch(id, x, depth)
	}
	return false, w.pages.damaged(id, "not a branch or leaf page")
}

func (w *walk) branch(id uint64, x page, depth int) (more bool, err error) {
	for i := range x.count() {
		e := x.element(i)
		if e == nil {
			return false, w.pages.damaged(id, "an element is out of bounds")
		}
		// A branch element holds the offset and length of its subtree's first key, and the
		// subtree's page. All keys of subtree i are below the first key of the next one.
		if next := x.element(i + 1); w.pages.from != nil && i+1 < x.count() && next != nil {
			if key, ok := x.slice(i+1, uint64(order.Uint32(next)), uint64(order.Uint32(next[4:]))); ok &&
				bytes.Compare(key, w.pages.from) <= 0 {
				continue
			}
		}
		before := w.seen
		if more, err = w.below(order.Uint64(e[8:]), depth+1); !more || err != nil {
			return more, err
		}
		if w.seen == before { // every subtree must yield a key, which guarantees termination
			return false, w.pages.damaged(id, "a subtree is empty")
		}
	}
	return true, nil
}

func (w *walk) leaf(id uint64, x page) (more bool, err error) {
	for i := range x.count() {
		flags, key, value, ok := x.leaf(i)
		switch {
		case !ok:
			return false, w.pages.damaged(id, "an element is out of bounds")
		case w.seen > 0 && bytes.Compare(key, w.last) <= 0:
			return false, w.pages.damaged(id, "keys are out of order")
		}
		w.last = append(w.last[:0], key...)
		w.seen++
		if more, err = w.each(flags, key, value); !more || err != nil {
			return more, err
		}
	}
	return true, nil
}
