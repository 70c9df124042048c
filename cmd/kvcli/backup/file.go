package backup

import (
	"bytes"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"
	"io/fs"
	"iter"
	"os"
	"path/filepath"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/kv/codec"
)

// A backup file is a sequence of blocks: [length 4][checksum 4][kind][body]. Each checksum covers
// the kinds and bodies of all blocks so far, which detects missing and reordered blocks. These
// values are part of the stored format.
const (
	blockHead    = 'H' // magic, backup ID, file name and first key
	blockRecords = 'R'
	blockEnd     = 'E' // the key at which the next file begins

	magic            = "kvd backup"
	frameBytes       = 8
	blockBytes       = 256 << 10 // size at which a block is flushed
	blockBytesMax    = blockBytes + kv.ValueBytesMax + 2*kv.KeyBytesMax
	fileBytesDefault = 64 << 20
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// record is a key and its value or, in a revisioned keyspace, one change to a key.
type record struct {
	kv.KeyValue
	deleted bool
	expires int64 // Unix time in milliseconds; 0 means never
}

// These record flags are part of the stored format.
const (
	recordDeleted   = 1
	recordExpiry    = 2 // the expiry time and lease ID follow
	recordRevisions = 4 // ModRevision, CreateRevision and Version follow
)

func (x *record) size() int64 { return int64(len(x.Key) + len(x.Value)) }

func (x *record) canExpire() bool { return x.expires != 0 || x.Lease != 0 }

func (x *record) append(b []byte) []byte {
	flags := len(b)
	b = kv.AppendBytes(kv.AppendBytes(append(b, 0), x.Key), x.Value)
	if x.deleted {
		b[flags] |= recordDeleted
	}
	if x.canExpire() {
		b[flags] |= recordExpiry
		b = binary.AppendUvarint(binary.AppendUvarint(b, uint64(x.expires)), uint64(x.Lease))
	}
	if x.ModRevision != 0 {
		b[flags] |= recordRevisions
		b = binary.AppendUvarint(binary.AppendUvarint(b, uint64(x.ModRevision)), uint64(x.CreateRevision))
		b = binary.AppendUvarint(b, uint64(x.Version))
	}
	return b
}

func decodeRecord(r *codec.Reader) (x record) {
	flags := r.Byte()
	if flags&^(recordDeleted|recordExpiry|recordRevisions) != 0 {
		r.Fail("unknown flags")
	}
	x.Key, x.Value, x.deleted = r.Bytes(), r.Bytes(), flags&recordDeleted != 0
	if flags&recordExpiry != 0 {
		x.expires, x.Lease = int64(r.Uvarint()), kv.LeaseID(r.Uvarint())
	}
	if flags&recordRevisions != 0 {
		x.ModRevision, x.CreateRevision, x.Version = kv.Revision(r.Uvarint()), kv.Revision(r.Uvarint()), int64(r.Uvarint())
	}
	return x
}

// layer is the data of one keyspace in one backup.
type layer struct {
	*keyspace
	backup *manifest
}

func (l layer) path(f *file) string { return filepath.Join(l.backup.dir, l.fileName(f)) }

func (l layer) head(f *file) []byte {
	b := binary.BigEndian.AppendUint64(append([]byte{blockHead}, magic...), l.backup.ID)
	return kv.AppendBytes(kv.AppendString(b, l.fileName(f)), f.Start)
}

// writer writes the files of one key range.
type writer struct {
	layer
	limit int64  // size in bytes at which a new file starts
	done  []file // completed files
	file  file   // the file being written
	out   *os.File
	block []byte // starts with space for the frame header
}

func (w *writer) open() (err error) {
	if w.out != nil {
		return nil
	}
	if w.out, err = createPartial(w.path(&w.file)); err != nil {
		return err
	}
	w.block = append(append(w.block[:0], make([]byte, frameBytes)...), w.head(&w.file)...)
	return w.flush(blockRecords)
}

// flush writes the current block and starts a new block of the kind next.
func (w *writer) flush(next byte) error {
	w.file.CRC = crc32.Update(w.file.CRC, castagnoli, w.block[frameBytes:])
	binary.BigEndian.PutUint32(w.block, uint32(len(w.block)-frameBytes))
	binary.BigEndian.PutUint32(w.block[4:], w.file.CRC)
	n, err := w.out.Write(w.block)
	w.file.Bytes += int64(n)
	w.block = append(w.block[:frameBytes], next)
	return err
}

func (w *writer) add(x *record) error {
	if w.file.Keys > 0 && w.file.Bytes+int64(len(w.block)) >= w.limit {
		var end []byte
		if w.History == nil {
			end = bytes.Clone(x.Key)
		}
		if err := w.finish(end); err != nil {
			return err
		}
	}
	if err := w.open(); err != nil {
		return err
	}
	w.file.Keys++
	if w.block = x.append(w.block); len(w.block) < blockBytes {
		return nil
	}
	return w.flush(blockRecords)
}

// finish completes the current file with the exclusive end key end.
func (w *writer) finish(end []byte) error {
	if err := w.open(); err != nil {
		return err
	}
	if err := w.flush(blockEnd); err != nil {
		return err
	}
	w.block, w.file.End = append(w.block, end...), end
	if err := w.flush(0); err != nil {
		return err
	}
	if err := publish(w.out, w.path(&w.file)); err != nil {
		return err
	}
	w.next(w.file)
	return nil
}

// next records a completed file and advances to the file after it.
func (w *writer) next(whole file) {
	w.done = append(w.done, whole)
	w.out, w.file = nil, file{Range: whole.Range, Part: whole.Part + 1, Start: whole.End}
}

// abandon removes the unfinished file, if any. If that fails, the next run removes it.
func (w *writer) abandon() {
	if w.out != nil {
		_ = w.out.Close()
		_ = os.Remove(w.out.Name())
	}
}

// records returns the records of a file listed in the manifest. An error ends the sequence. The
// caller may retain the records.
func (l layer) records(f *file) iter.Seq2[record, error] {
	return func(yield func(record, error) bool) {
		more := true
		got, err := l.read(f, func(x record) bool {
			more = yield(x, nil)
			return more
		})
		if err == nil && (got.CRC != f.CRC || got.Bytes != f.Bytes || got.Keys != f.Keys) {
			err = damaged(l.path(f), "does not match the manifest")
		}
		if more && err != nil {
			yield(record{}, err)
		}
	}
}

// read passes the records of a file to each. It needs only the name and start key from f, and
// returns the file's full description.
func (l layer) read(f *file, each func(record) bool) (file, error) {
	in, err := os.Open(l.path(f))
	if errors.Is(err, fs.ErrNotExist) {
		err = damaged(l.path(f), "is missing")
	}
	if err != nil {
		return file{}, err
	}
	defer func() { _ = in.Close() }() // the file was only read
	r := reader{in: in, path: l.path(f), file: file{Range: f.Range, Part: f.Part, Start: f.Start}}
	err = r.all(l.head(f), each)
	return r.file, err
}

// reader decodes one file.
type reader struct {
	in   io.Reader
	path string
	file file // describes the part read so far
}

func (r *reader) all(head []byte, each func(record) bool) error {
	b, err := r.block()
	if err != nil {
		return err
	}
	if !bytes.Equal(b, head) {
		return damaged(r.path, "belongs to another backup, or was renamed")
	}
	for b, err = r.block(); err == nil && b[0] == blockRecords; b, err = r.block() {
		for in := codec.NewReader(b[1:]); !in.Done(); r.file.Keys++ {
			x := decodeRecord(&in)
			if in.Failed() {
				return damaged(r.path, "is damaged: a record before byte %d cannot be read", r.file.Bytes)
			}
			if !each(x) {
				return nil
			}
		}
	}
	if err != nil {
		return err
	}
	if n, _ := r.in.Read(make([]byte, 1)); n > 0 || b[0] != blockEnd {
		return damaged(r.path, "is damaged: it should end at byte %d", r.file.Bytes)
	}
	r.file.End = b[1:]
	return nil
}

// block reads and verifies the next block, and returns its kind and body in a new buffer.
func (r *reader) block() ([]byte, error) {
	var frame [frameBytes]byte
	if err := r.fill(frame[:]); err != nil {
		return nil, err
	}
	n := binary.BigEndian.Uint32(frame[:])
	if n == 0 || n > blockBytesMax {
		return nil, damaged(r.path, "is damaged or is not a kvd backup file: no valid block begins at byte %d", r.file.Bytes)
	}
	b := make([]byte, n)
	if err := r.fill(b); err != nil {
		return nil, err
	}
	if r.file.CRC = crc32.Update(r.file.CRC, castagnoli, b); r.file.CRC != binary.BigEndian.Uint32(frame[4:]) {
		return nil, damaged(r.path, "is damaged: the checksum of the block at byte %d is wrong", r.file.Bytes)
	}
	r.file.Bytes += frameBytes + int64(n)
	return b, nil
}

func (r *reader) fill(b []byte) error {
	_, err := io.ReadFull(r.in, b)
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return damaged(r.path, "is truncated in the block at byte %d", r.file.Bytes)
	}
	return err
}
