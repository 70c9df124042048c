package etcdfile

import (
	"bytes"
	"encoding/binary"
	"hash/fnv"
	"io"

	"github.com/kvd-db/kvd/kv"
)

// What bbolt writes, in the byte order of nearly all machines. A page begins with its number (8 bytes), flags (2), the count of its elements
// (2), and how many pages more it takes (4).
const (
	pageHeaderBytes = 16
	elementBytes    = 16

	pageBranch = 0x01
	pageLeaf   = 0x02
	pageMeta   = 0x04

	leafBucket = 0x01 // the element's value is the root of another tree

	metaMagic   = 0xED0CDAED
	metaVersion = 2
	metaBytes   = 64

	pageBytesMin, pageBytesMax = 512, 64 << 10
	// longBytesMax bounds a page with those that it takes beside itself: the longest value that etcd can be set to take is far below.
	pageTotalBytesMax = 1 << 30
	// depthMax bounds the way from the root to a leaf. A branch has two elements or more.
	depthMax = 64
)

var order = binary.LittleEndian

// pages is a file as pages.
type pages struct {
	file  io.ReaderAt
	size  int64 // of the pages: a checksum may follow
	bytes int64 // of a page
	count uint64
	root  uint64 // of the tree of buckets
}

// open finds the newer one of the two meta pages that is whole.
func (p *pages) open() *kv.Error {
	var newest uint64
	for bytes := int64(pageBytesMin); bytes <= pageBytesMax; bytes *= 2 {
		for _, at := range [...]int64{0, bytes} {
			if m := p.meta(at); m != nil && int64(order.Uint32(m[8:])) == bytes && (p.bytes == 0 || order.Uint64(m[48:]) > newest) {
				newest = order.Uint64(m[48:])
				p.bytes, p.root, p.count = bytes, order.Uint64(m[16:]), order.Uint64(m[40:])
			}
		}
	}
	switch {
	case p.bytes == 0:
		return kv.Errorf(kv.Invalid, "it is no file of an etcd store: etcdctl snapshot save writes one")
	case p.count > uint64(p.size/p.bytes):
		return kv.Errorf(kv.Invalid, "it is cut short: it has %d bytes of %d", p.size, p.count*uint64(p.bytes))
	}
	return nil
}

// meta is the meta page at a place; nil: there is none, or it was not written to its end.
func (p *pages) meta(at int64) []byte {
	b := make([]byte, pageHeaderBytes+metaBytes)
	if _, err := p.file.ReadAt(b, at); err != nil || order.Uint16(b[8:])&pageMeta == 0 {
		return nil
	}
	m := b[pageHeaderBytes:]
	sum := fnv.New64a()
	_, _ = sum.Write(m[:metaBytes-8]) // it never fails
	if order.Uint32(m) != metaMagic || order.Uint32(m[4:]) != metaVersion || order.Uint64(m[metaBytes-8:]) != sum.Sum64() {
		return nil
	}
	return m
}

// read reads a page with those that it takes beside itself, into buf if there is room.
func (p *pages) read(id uint64, buf []byte) (page, error) {
	if id < 2 || id >= p.count {
		return nil, p.damaged(id, "there is no such page")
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
		return nil, p.damaged(id, "another page is in its place")
	case more == 0:
		return buf, nil
	case more >= p.count-id || (int64(more)+1)*p.bytes > pageTotalBytesMax:
		return nil, p.damaged(id, "it is too long")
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

func readError(err error) *kv.Error { return kv.Errorf(kv.Invalid, "it cannot be read: %v", err) }

func (p *pages) damaged(id uint64, why string) *kv.Error {
	return kv.Errorf(kv.Invalid, "it is damaged at page %d: %s; save the snapshot again, with etcdctl snapshot save", id, why)
}

// page is a page with its header.
type page []byte

func (p page) flags() uint16 { return order.Uint16(p[8:]) }
func (p page) count() int    { return int(order.Uint16(p[10:])) }

// element is the fixed part of an element; nil: it lies outside of the page.
func (p page) element(i int) []byte {
	at := pageHeaderBytes + i*elementBytes
	if at+elementBytes > len(p) {
		return nil
	}
	return p[at : at+elementBytes]
}

// slice is n bytes of an element, counted from its fixed part on.
func (p page) slice(i int, from, n uint64) ([]byte, bool) {
	at := uint64(pageHeaderBytes+i*elementBytes) + from
	if at+n > uint64(len(p)) {
		return nil, false
	}
	return p[at : at+n : at+n], true
}

// leaf is an element of a leaf.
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

// walk is one pass over a tree.
type walk struct {
	pages   *pages
	buffers [depthMax][]byte
	last    []byte // the newest key: they ascend
	seen    uint64 // elements
	each    func(flags uint32, key, value []byte) (more bool, err error)
}

// walk calls each for all elements of a tree in order, until it says that there need be no more. Keys and values are good for that call.
func (p *pages) walk(root uint64, each func(flags uint32, key, value []byte) (bool, error)) error {
	w := &walk{pages: p, each: each}
	_, err := w.below(root, 0)
	return err
}

// walkInline is walk for a tree so small that it lies within the element that names it.
func (p *pages) walkInline(x page, each func(flags uint32, key, value []byte) (bool, error)) error {
	if len(x) < pageHeaderBytes || x.flags() != pageLeaf {
		return p.damaged(p.root, "a small tree in it is none")
	}
	_, err := (&walk{pages: p, each: each}).leaf(p.root, x)
	return err
}

func (w *walk) below(id uint64, depth int) (more bool, err error) {
	if depth == depthMax {
		return false, w.pages.damaged(id, "the way to it is too long")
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
	return false, w.pages.damaged(id, "it is no part of a tree")
}

func (w *walk) branch(id uint64, x page, depth int) (more bool, err error) {
	for i := range x.count() {
		e := x.element(i)
		if e == nil {
			return false, w.pages.damaged(id, "it ends too early")
		}
		before := w.seen
		if more, err = w.below(order.Uint64(e[8:]), depth+1); !more || err != nil {
			return more, err
		}
		if w.seen == before { // so every page brings the walk further, and it has an end
			return false, w.pages.damaged(id, "a part of it is empty")
		}
	}
	return true, nil
}

func (w *walk) leaf(id uint64, x page) (more bool, err error) {
	for i := range x.count() {
		flags, key, value, ok := x.leaf(i)
		switch {
		case !ok:
			return false, w.pages.damaged(id, "it ends too early")
		case w.seen > 0 && bytes.Compare(key, w.last) <= 0:
			return false, w.pages.damaged(id, "its keys are out of order")
		}
		w.last = append(w.last[:0], key...)
		w.seen++
		if more, err = w.each(flags, key, value); !more || err != nil {
			return more, err
		}
	}
	return true, nil
}
