package cli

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

// unpacker reads a file whose first bytes may show that it is compressed with gzip or zstd.
type unpacker struct {
	in     *bufio.Reader
	format string    // empty if the file is not compressed
	out    io.Reader // nil before the first read, because opening a pipe must not wait for its data
	err    error     // every read repeats it, as the parsers expect
}

func unpacked(in io.Reader) *unpacker { return &unpacker{in: bufio.NewReader(in)} }

// checkPacked reads a compressed file to its end. Its checksum follows the data, and damaged data
// can still consist of valid rows.
func checkPacked(ctx context.Context, in io.Reader) error {
	u, b := unpacked(in), make([]byte, 64<<10)
	for ctx.Err() == nil {
		_, err := u.Read(b)
		if u.format == "" || err == io.EOF {
			return nil
		}
		if err != nil {
			return err
		}
	}
	return ctx.Err()
}

// isSkippableFrame reports whether head begins with one of the sixteen magic numbers of zstd's
// skippable frames.
func isSkippableFrame(head []byte) bool {
	return len(head) > 0 && head[0]&0xf0 == 0x50 && bytes.HasPrefix(head[1:], []byte("\x2a\x4d\x18"))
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
	switch {
	// The latter for a single segment.
	case errors.Is(err, zstd.ErrWindowSizeExceeded), errors.Is(err, zstd.ErrDecoderSizeExceeded):
		err = kv.Errorf(kv.Invalid, "cannot unpack the zstd file, because it is damaged or needs more than %s of memory: pipe the output of zstd -dc --long=31", kv.FormatBytes(zstdWindowMax))
	case err != nil && err != io.EOF && u.format != "":
		err = kv.Errorf(kv.Invalid, "cannot unpack the %s file, which may be truncated or damaged: %v", u.format, err)
	}
	u.err = err
	return n, err
}

func (u *unpacker) open() (err error) {
	head, err := u.in.Peek(4)
	switch {
	case bytes.HasPrefix(head, []byte("\x1f\x8b")):
		u.format = "gzip"
		u.out, err = gzip.NewReader(u.in)
	case bytes.HasPrefix(head, []byte("\x28\xb5\x2f\xfd")), isSkippableFrame(head): // pzstd starts with one
		u.format = "zstd"
		// Starts no goroutine.
		u.out, err = zstd.NewReader(u.in, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(zstdWindowMax))
	case err == nil, err == io.EOF:
		u.out = u.in
		err = nil
	}
	return err
}
