package main

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"io"

	"github.com/klauspost/compress/zstd"

	"github.com/kvd-db/kvd/kv"
)

// zstdWindowMax bounds the memory of a zstd file. It is the limit of the zstd command, and allows --long.
const zstdWindowMax = 128 << 20

const gzipMagic = "\x1f\x8b"

// unpacker reads a file whose first bytes may show that it is compressed with gzip or zstd.
type unpacker struct {
	in     *bufio.Reader
	format string    // empty if the file is not compressed
	out    io.Reader // nil before the first read, because opening a pipe must not wait for its data
	err    error     // every read repeats it, as the parsers expect
}

func unpacked(in io.Reader) *unpacker { return &unpacker{in: bufio.NewReader(in)} }

// checkPacked reads a compressed file to its end. Its checksum follows the data, and damaged data can
// still consist of valid rows.
func checkPacked(ctx context.Context, in io.Reader) error {
	u, b := unpacked(in), make([]byte, 64<<10)
	for ctx.Err() == nil {
		switch _, err := io.ReadFull(u, b); {
		case u.format == "", u.err == io.EOF:
			return nil
		case err != nil:
			return u.err
		}
	}
	return ctx.Err()
}

func (u *unpacker) Read(b []byte) (n int, err error) {
	if u.err != nil {
		return 0, u.err
	}
	if u.out == nil {
		err = u.open()
	}
	if err == nil {
		n, err = u.out.Read(b)
	}
	if err != nil && err != io.EOF && u.format != "" {
		err = kv.Errorf(kv.Invalid, "cannot unpack the %s file, which may be truncated or damaged: %v", u.format, err)
	}
	u.err = err
	return n, err
}

func (u *unpacker) open() (err error) {
	head, err := u.in.Peek(4)
	switch {
	case bytes.HasPrefix(head, []byte(gzipMagic)):
		u.format, u.out, err = "gzip", &gzipMembers{in: u.in}, nil
	case string(head) == "\x28\xb5\x2f\xfd", string(head) == "\x50\x2a\x4d\x18": // pzstd starts with a skippable frame
		u.format = "zstd"
		u.out, err = zstd.NewReader(u.in, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(zstdWindowMax)) // starts no goroutine
	case err == nil, err == io.EOF:
		u.out, err = u.in, nil
	}
	return err
}

// gzipMembers reads the members of a gzip file. gzip.Reader can do that too, but it withholds the end of a
// member until a pipe delivers the next one, and rejects the zeros with which dd and tar pad a file.
type gzipMembers struct {
	in      *bufio.Reader
	member  gzip.Reader
	reading bool // member has not ended
}

func (g *gzipMembers) Read(b []byte) (n int, err error) {
	for n == 0 && err == nil && len(b) > 0 {
		if !g.reading {
			if err := g.next(); err != nil {
				return 0, err
			}
		}
		n, err = g.member.Read(b)
		if g.reading = err != io.EOF; !g.reading {
			err = nil
		}
	}
	return n, err
}

// next opens the next member, or returns io.EOF.
func (g *gzipMembers) next() error {
	head, err := g.in.Peek(1)
	if err == nil && head[0] == gzipMagic[0] {
		err = g.member.Reset(g.in)
		g.member.Multistream(false)
		return err
	}
	for b := byte(0); err == nil; b, err = g.in.ReadByte() {
		if b != 0 {
			return errors.New("other data follows the compressed data; if gzip -dc shows all rows, pipe its output")
		}
	}
	return err
}
