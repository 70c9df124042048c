package backup

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"
	"io/fs"
	"sync"

	"filippo.io/age"
	"github.com/klauspost/compress/zstd"

	"github.com/kvd-db/kvd/internal/codec"
	"github.com/kvd-db/kvd/kv"
)

var decompressor = sync.OnceValue(func() *zstd.Decoder {
	// The options are valid.
	d, _ := zstd.NewReader(nil, zstd.WithDecoderMaxMemory(blockBytesMax), zstd.WithDecoderConcurrency(0))
	return d
})

// The functions in this file return kv.Corruption for a file that is missing or damaged, and other
// kinds if the store fails or a key is wrong.

func (l layer) openFile(ctx context.Context, f *file) (io.ReadCloser, error) {
	in, err := l.backup.dir.Open(ctx, l.fileName(f))
	if errors.Is(err, fs.ErrNotExist) {
		err = damaged(l.path(f), "is missing")
	}
	return in, err
}

// inspect verifies the checksums of a file without decrypting it. It needs only the name from f.
func (l layer) inspect(ctx context.Context, f *file) (label, error) {
	in, err := l.openFile(ctx, f)
	if err != nil {
		return label{}, err
	}
	defer func() { _ = in.Close() }() // the file was only read
	body, err := l.readLabel(in, l.path(f), f)
	if err != nil {
		return label{}, err
	}
	return body.label, body.verify()
}

// read passes the records of a file listed in the manifest to each, and returns the file's bounds.
// It stops at the first error from each, and returns that error.
func (l layer) read(ctx context.Context, f *file, each func(*record) error) (kv.Span, error) {
	in, err := l.openFile(ctx, f)
	if err != nil {
		return kv.Span{}, err
	}
	defer func() { _ = in.Close() }() // the file was only read
	return l.decode(in, l.path(f), f, each)
}

func (l layer) decode(in io.Reader, path string, f *file, each func(*record) error) (kv.Span, error) {
	r := reader{in: in, path: path}
	if l.backup.format == 1 {
		err := r.all(l.head(f), each)
		if err == nil && (r.crc != f.CRC || r.offset != f.Bytes || r.keys != f.Keys) {
			err = damaged(path, "does not match the manifest")
		}
		return r.span, err
	}
	body, err := l.readLabel(in, path, f)
	if err != nil {
		return r.span, err
	}
	if found := body.file(); found.CRC != f.CRC || found.Bytes != f.Bytes || found.Keys != f.Keys {
		return r.span, damaged(path, "does not match the manifest")
	}
	r.in = body
	if body.Encrypted {
		r.in, err = age.Decrypt(body, l.backup.keys.identities...)
	}
	if err == nil {
		err = r.all(l.head(f), each)
		if r.stopped {
			return r.span, err
		}
	}
	// Damage can look like a wrong key, so the checksum decides between them.
	if bad := body.verify(); bad != nil {
		return r.span, bad
	}
	if err != nil && kv.KindOf(err) != kv.Corruption {
		err = l.backup.keys.explain(path, err)
	}
	return r.span, err
}

// storedBody reads the body of a file as it is stored, and computes its checksum.
type storedBody struct {
	label
	in     io.Reader
	path   string
	bytes  int64
	crc    uint32
	failed error // from the store
}

func (l layer) readLabel(in io.Reader, path string, f *file) (*storedBody, error) {
	b, body := make([]byte, labelBytes), &storedBody{in: in, path: path}
	if err := (&reader{in: in, path: path}).fill(b); err != nil {
		return nil, err
	}
	_, _ = binary.Decode(b, binary.BigEndian, &body.label) // b has the right size
	switch {
	case !bytes.Equal(body.encode(), b):
		return nil, damaged(path, "is damaged or is not a kvd backup file: the checksum of its label is wrong")
	case body.Backup != l.backup.ID || body.Keyspace != l.ID ||
		body.Range != int64(f.Range) || body.Part != int64(f.Part) ||
		body.Encrypted != (l.backup.Recipients != ""):
		return nil, damaged(path, "belongs to another backup, or was renamed")
	}
	return body, nil
}

func (s *storedBody) Read(b []byte) (int, error) {
	if s.failed != nil {
		return 0, s.failed
	}
	n, err := s.in.Read(b)
	s.bytes = s.bytes + int64(n)
	s.crc = crc32.Update(s.crc, castagnoli, b[:n])
	if err != io.EOF {
		s.failed = err
	}
	return n, err
}

// verify reads the rest of the body, and compares the whole with the label.
func (s *storedBody) verify() error {
	switch _, err := io.Copy(io.Discard, s); {
	case err != nil:
		return err
	case s.bytes < s.BodyBytes:
		return damaged(s.path, "is truncated at byte %d", int64(labelBytes)+s.bytes)
	case s.bytes > s.BodyBytes || s.crc != s.BodyCRC:
		return damaged(s.path, "is damaged: its checksum is wrong")
	}
	return nil
}

// reader decodes the blocks of one file.
type reader struct {
	in           io.Reader
	path         string
	offset, keys int64
	crc          uint32
	span         kv.Span
	stopped      bool   // the caller ended the read
	packed       []byte // buffer for compressed blocks
}

func (r *reader) all(head []byte, each func(*record) error) error {
	b, err := r.block()
	if err != nil {
		return err
	}
	start, ok := bytes.CutPrefix(b, head)
	in := codec.NewReader(start)
	r.span.Start = in.Bytes()
	if !ok || !in.Done() {
		return damaged(r.path, "belongs to another backup, or was renamed")
	}
	var x record
	b, err = r.block()
	for ; err == nil && b[0] == blockRecords; b, err = r.block() {
		for in := codec.NewReader(b[1:]); !in.Done(); r.keys++ {
			x = decodeRecord(&in)
			if in.Failed() {
				return damaged(r.path, "is damaged: a record before byte %d cannot be read", r.offset)
			}
			if err := each(&x); err != nil {
				r.stopped = true
				return err
			}
		}
	}
	if err != nil {
		return err
	}
	if n, _ := r.in.Read(make([]byte, 1)); n > 0 || b[0] != blockEnd {
		return damaged(r.path, "is damaged: it should end at byte %d", r.offset)
	}
	r.span.End = b[1:]
	return nil
}

// block reads, verifies and decompresses the next block, and returns its kind and content in a new
// buffer.
func (r *reader) block() ([]byte, error) {
	var frame [frameBytes]byte
	if err := r.fill(frame[:]); err != nil {
		return nil, err
	}
	n := int(binary.BigEndian.Uint32(frame[:]))
	if n == 0 || n > blockBytesMax {
		return nil, damaged(r.path, "is damaged or is not a kvd backup file: no valid block begins at byte %d", r.offset)
	}
	if cap(r.packed) < n {
		r.packed = make([]byte, n+n/8)
	}
	b := r.packed[:n]
	if err := r.fill(b); err != nil {
		return nil, err
	}
	r.crc = crc32.Update(r.crc, castagnoli, b)
	if r.crc != binary.BigEndian.Uint32(frame[4:]) {
		return nil, damaged(r.path, "is damaged: the checksum of the block at byte %d is wrong", r.offset)
	}
	r.offset += frameBytes + int64(n)
	if b[0] != blockCompressed {
		return bytes.Clone(b), nil // a restore keeps the bounds of every file, so not the whole buffer
	}
	b, err := decompressor().DecodeAll(b[1:], []byte{blockRecords})
	if err != nil {
		return nil, damaged(r.path, "is damaged: the block before byte %d cannot be decompressed", r.offset)
	}
	return b, nil
}

func (r *reader) fill(b []byte) error {
	_, err := io.ReadFull(r.in, b)
	if err == io.EOF || err == io.ErrUnexpectedEOF {
		return damaged(r.path, "is truncated in the block at byte %d", r.offset)
	}
	return err
}
