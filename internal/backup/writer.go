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

	"github.com/kvd-db/kvd/kv"
)

// compressor uses the fastest level, because kvcli often shares its CPUs with a node.
var compressor = sync.OnceValue(func() *zstd.Encoder {
	// The options are valid.
	e, _ := zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderCRC(false),
		zstd.WithWindowSize(blockBytes), zstd.WithAllLitEntropyCompression(true))
	return e
})

// writer writes the files of one key range. The same records always give the same files, apart from
// their encryption.
type writer struct {
	layer
	limit     int64  // uncompressed size in bytes at which a new file starts
	unordered bool   // the records are not in key order, so the files have no bounds
	done      []file // completed files
	file      file   // the file being written

	out           bytes.Buffer // the file being written; starts with space for the label
	body          io.Writer    // writes to out; nil between files
	crc           uint32       // of the blocks so far
	block, packed []byte       // each starts with its kind
}

func (w *writer) open() (err error) {
	if w.body != nil {
		return nil
	}
	w.out.Reset()
	w.out.Write(make([]byte, labelBytes))
	w.body = &w.out
	w.crc = 0
	if w.backup.Recipients != "" {
		if w.body, err = age.Encrypt(&w.out, w.backup.keys.recipients...); err != nil {
			return err
		}
	}
	w.block = append(w.block[:0], blockRecords)
	return w.write(kv.AppendBytes(w.head(&w.file), w.file.Start))
}

func (w *writer) write(block []byte) error {
	w.crc = crc32.Update(w.crc, castagnoli, block)
	if _, err := w.body.Write(binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint32(nil, uint32(len(block))),
		w.crc)); err != nil {
		return err
	}
	_, err := w.body.Write(block)
	return err
}

// flush writes the current block of records.
func (w *writer) flush() error {
	block := w.block
	w.file.Raw = w.file.Raw + int64(len(block))
	w.block = block[:1]
	w.packed = compressor().EncodeAll(block[1:], append(w.packed[:0], blockCompressed))
	if len(w.packed) < len(block) {
		block = w.packed
	}
	return w.write(block)
}

// add appends a record. A full file is stored only when the next record arrives, because that
// record's key is the file's end, and because only then is the file known not to be the last.
func (w *writer) add(ctx context.Context, x *record) error {
	if w.file.Keys > 0 && w.file.Raw+int64(len(w.block)) >= w.limit {
		var end []byte
		if w.History == nil && !w.unordered {
			end = bytes.Clone(x.Key)
		}
		if err := w.store(ctx, end, false); err != nil {
			return err
		}
	}
	if err := w.open(); err != nil {
		return err
	}
	w.file.Keys++
	w.block = x.append(w.block)
	if len(w.block) < blockBytes {
		return nil
	}
	return w.flush()
}

// finish completes the last file of the range, whose exclusive end key is end.
func (w *writer) finish(ctx context.Context, end []byte) error { return w.store(ctx, end, true) }

// close ends the current file, whose contents are then in w.out.
func (w *writer) close(end []byte, last bool) (label, error) {
	if err := w.open(); err != nil {
		return label{}, err
	}
	err := errors.Join(w.flush(), w.write(append([]byte{blockEnd}, end...)))
	if encrypted, ok := w.body.(io.Closer); ok {
		err = errors.Join(err, encrypted.Close())
	}
	body := w.out.Bytes()[labelBytes:]
	l := label{
		Magic: [len(magic)]byte([]byte(magic)), Encrypted: w.backup.Recipients != "", Last: last,
		Backup: w.backup.ID, Keyspace: w.ID, Range: int64(w.file.Range), Part: int64(w.file.Part),
		Keys: w.file.Keys, Raw: w.file.Raw, BodyBytes: int64(len(body)), BodyCRC: crc32.Checksum(body, castagnoli),
	}
	copy(w.out.Bytes(), l.encode())
	return l, err
}

// store ends the current file and creates its object. An intact object is never replaced, because
// the manifest of a concurrent run may refer to it (rule N1).
func (w *writer) store(ctx context.Context, end []byte, last bool) error {
	l, err := w.close(end, last)
	if err == nil && w.backup.verify != nil {
		err = w.backup.verify(ctx)
	}
	if err != nil {
		return err
	}
	name := w.fileName(&w.file)
	if err = w.backup.dir.Create(ctx, name, w.out.Bytes()); errors.Is(err, fs.ErrExist) {
		var found label
		found, err = w.inspect(ctx, &w.file)
		switch {
		case kv.KindOf(err) == kv.Corruption:
			err = w.backup.dir.Replace(ctx, name, w.out.Bytes())
		case err == nil && (found.Keys != l.Keys || found.Last != l.Last):
			err = kv.Errorf(kv.Exists, "%s was written by another kvcli, with other contents: specify a new directory", w.path(&w.file))
		default:
			l = found
		}
	}
	if err != nil {
		return err
	}
	whole := l.file()
	whole.Start = w.file.Start
	whole.End = end
	w.next(whole)
	return nil
}

// next records a completed file and advances to the file after it.
func (w *writer) next(whole file) {
	w.done = append(w.done, whole)
	w.body = nil
	w.file = file{Range: whole.Range, Part: whole.Part + 1, Start: whole.End}
}
