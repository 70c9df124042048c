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

const gzipMagic = "\x1f\x8b"

// foreignFormats lists the formats that are only recognized. Their bytes would otherwise be
// reported as text in another encoding.
var foreignFormats = []struct {
	command string
	at      int
	magic   string
}{
	{"xz", 0, "\xfd7zXZ\x00"},
	{"bzip2", 4, "1AY&SY"}, // of the first block, because the file's own magic is a plausible key
	{"lz4", 0, "\x04\x22\x4d\x18"},
}

// unpacker reads a file whose first bytes may show that it is compressed with gzip or zstd.
type unpacker struct {
	in     *bufio.Reader
	format string    // empty if the file is not compressed
	out    io.Reader // nil before the first read, because opening a pipe must not wait for its data
	err    error     // every read repeats it, as the parsers expect
}

func unpacked(in io.Reader) *unpacker { return &unpacker{in: bufio.NewReader(in)} }

// checkPacked reads a compressed file to its end. Its checksum follows the data, and damaged data
// can still consist of valid rows. It also rejects a tar archive.
func checkPacked(ctx context.Context, in io.Reader) error {
	u, b := unpacked(in), make([]byte, 64<<10)
	for first := true; ctx.Err() == nil; first = false {
		switch _, err := io.ReadFull(u, b); {
		case first && isTar(b):
			return kv.Errorf(kv.Invalid, "the file is a tar archive: extract it, and import its files one by one or with --from-dir")
		case u.format == "", u.err == io.EOF:
			return nil
		case err != nil:
			return u.err
		}
	}
	return ctx.Err()
}

// isTar reports whether a block begins with a POSIX or GNU tar header.
func isTar(block []byte) bool {
	const magicAt = 257
	return bytes.HasPrefix(block[magicAt:], []byte("ustar\x0000")) || bytes.HasPrefix(block[magicAt:], []byte("ustar  \x00"))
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
	case errors.Is(err, zstd.ErrWindowSizeExceeded), errors.Is(err, zstd.ErrDecoderSizeExceeded): // the latter for a single segment
		err = kv.Errorf(kv.Invalid, "cannot unpack the zstd file, because it is damaged or needs more than %s of memory: pipe the output of zstd -dc --long=31", kv.FormatBytes(zstdWindowMax))
	case err != nil && err != io.EOF && u.format != "":
		err = kv.Errorf(kv.Invalid, "cannot unpack the %s file, which may be truncated or damaged: %v", u.format, err)
	}
	u.err = err
	return n, err
}

func (u *unpacker) open() (err error) {
	head, err := u.in.Peek(10)
	for _, f := range foreignFormats {
		if bytes.HasPrefix(head[min(f.at, len(head)):], []byte(f.magic)) {
			return kv.Errorf(kv.Invalid, "the file is compressed with %s, but only gzip and zstd are supported: pipe the output of %[1]s -dc", f.command)
		}
	}
	switch {
	case bytes.HasPrefix(head, []byte(gzipMagic)):
		u.format, u.out, err = "gzip", &gzipMembers{in: u.in}, nil
	case bytes.HasPrefix(head, []byte("\x28\xb5\x2f\xfd")), isSkippableFrame(head): // pzstd starts with one
		u.format = "zstd"
		u.out, err = zstd.NewReader(u.in, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(zstdWindowMax)) // starts no goroutine
	case err == nil, err == io.EOF:
		u.out, err = u.in, nil
	}
	return err
}

// gzipMembers reads the members of a gzip file. gzip.Reader can do that too, but it withholds the
// end of a member until a pipe delivers the next one, and rejects the zeros with which dd and tar
// pad a file.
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
