package snapshot

import (
	"encoding/binary"
	"io"
	"os"
	"path/filepath"
	"time"

	"go.etcd.io/bbolt"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/kvd-db/kvd/kv"
)

// Version is the etcd storage version of the files that Writer creates. That etcd release and all
// later ones accept them.
const Version = "3.6.0"

// Writer creates an etcd snapshot file. Call Base, Change, Lease and Finish, in that order. A
// Writer uses little memory, and disk space of up to twice the file's size.
type Writer struct {
	dir     string
	db      *bbolt.DB
	tx      *bbolt.Tx
	keys    *bbolt.Bucket
	base    sorter
	last    revisionKey
	pending int // bytes written since the last bbolt commit
}

// pendingMax is the number of buffered bytes that triggers a bbolt commit.
const pendingMax = 8 << 20

// Create starts a new snapshot file in a new temporary directory. below is the parent of that
// directory, and prefix is the start of its name.
func Create(below, prefix string) (*Writer, error) {
	dir, err := os.MkdirTemp(below, prefix)
	if err != nil {
		return nil, writeError(err)
	}
	w := &Writer{dir: dir, base: sorter{path: filepath.Join(dir, "base"), memoryBytes: memoryBytesDefault}}
	w.db, err = bbolt.Open(filepath.Join(dir, "db"), 0o600, &bbolt.Options{
		Timeout: time.Second, NoSync: true, NoFreelistSync: true, FreelistType: bbolt.FreelistMapType,
	})
	if err == nil {
		err = w.begin()
	}
	for _, name := range []string{
		bucketKey, bucketLease, bucketMeta, bucketMembers, bucketRemoved, bucketCluster,
		bucketAlarm, bucketAuth, bucketUsers, bucketRoles,
	} {
		if err == nil {
			_, err = w.tx.CreateBucketIfNotExists([]byte(name))
		}
	}
	if err == nil {
		err = w.commit()
	}
	if err != nil {
		w.Close()
		return nil, writeError(err)
	}
	return w, nil
}

func writeError(err error) *kv.Error {
	return kv.Errorf(kv.Internal, "cannot write the snapshot file: %v", err)
}

// Close deletes the file and its temporary directory.
func (w *Writer) Close() {
	if w.tx != nil {
		_ = w.tx.Rollback() // the file is about to be deleted
	}
	if w.db != nil {
		_ = w.db.Close()
	}
	w.base.close()
	_ = os.RemoveAll(w.dir) // any leftovers are deleted at the next start
}

func (w *Writer) begin() (err error) {
	w.tx, err = w.db.Begin(true)
	return err
}

// commit commits the current bbolt transaction and starts a new one.
func (w *Writer) commit() error {
	if err := w.tx.Commit(); err != nil {
		return err
	}
	if err := w.begin(); err != nil {
		return err
	}
	w.pending = 0
	w.keys = w.tx.Bucket([]byte(bucketKey))
	w.keys.FillPercent = 1 // keys are inserted in ascending order
	return nil
}

// Base adds a key that existed at the compaction revision. Keys may be added in any order.
func (w *Writer) Base(x *kv.KeyValue) error {
	if err := w.base.add(uint64(x.ModRevision), func(b []byte) []byte { return appendKeyValue(b, x) }); err != nil {
		return writeError(err)
	}
	return nil
}

// Change adds a change. Changes must be added in revision order, after all calls of Base.
func (w *Writer) Change(c *kv.Change) error {
	err := w.writeBase()
	if err == nil {
		err = w.put(c.ModRevision, c.Deleted, appendChange(nil, c))
	}
	if err != nil {
		return writeError(err)
	}
	return nil
}

// LargeRevision is like Change, for all changes of one revision. read passes them to add in any
// order, and they are written in the order of their ranks. An error of read is returned unchanged.
func (w *Writer) LargeRevision(at kv.Revision, read func(add func(rank uint64, c *kv.Change) error) error) error {
	if err := w.writeBase(); err != nil {
		return writeError(err)
	}
	ranked := sorter{path: filepath.Join(w.dir, "revision"), memoryBytes: pendingMax}
	defer ranked.close()
	err := read(func(rank uint64, c *kv.Change) error {
		deleted := byte(0)
		if c.Deleted {
			deleted = 1
		}
		if err := ranked.add(rank, func(b []byte) []byte { return appendChange(append(b, deleted), c) }); err != nil {
			return writeError(err)
		}
		return nil
	})
	if err != nil {
		return err
	}
	if err := ranked.drain(func(_ uint64, b []byte) error { return w.put(at, b[0] == 1, b[1:]) }); err != nil {
		return writeError(err)
	}
	return nil
}

func appendChange(b []byte, c *kv.Change) []byte {
	if c.Deleted {
		return appendKeyValue(b, &kv.KeyValue{Key: c.Key})
	}
	return appendKeyValue(b, &c.KeyValue)
}

// writeBase writes the keys added by Base in revision order. Subsequent calls do nothing.
func (w *Writer) writeBase() error {
	return w.base.drain(func(revision uint64, value []byte) error { return w.put(kv.Revision(revision), false, value) })
}

// put appends a change, and gives it the next position in its revision.
func (w *Writer) put(at kv.Revision, deleted bool, value []byte) error {
	next := revisionKey{revision: at, deleted: deleted}
	if at == w.last.revision {
		next.position = w.last.position + 1
	}
	w.last = next
	w.pending += len(value)
	if w.pending > pendingMax {
		if err := w.commit(); err != nil {
			return err
		}
	}
	return w.keys.Put(next.append(nil), value)
}

// Lease adds a lease. Keys refer to it in their Lease field.
func (w *Writer) Lease(l *kv.LeaseState) error {
	seconds := uint64((l.TTL + time.Second - 1) / time.Second)
	value := appendNumber(appendNumber(nil, fieldLeaseID, uint64(l.ID)), fieldLeaseTTL, seconds)
	if err := w.tx.Bucket([]byte(bucketLease)).Put(binary.BigEndian.AppendUint64(nil, uint64(l.ID)),
		value); err != nil {
		return writeError(err)
	}
	return nil
}

// Finish completes the file. compacted is the store's compaction revision, or 0 if it was never
// compacted. index and term identify the last applied Raft entry.
func (w *Writer) Finish(compacted kv.Revision, index kv.LogIndex, term kv.Term) error {
	err := w.writeBase()
	meta := w.tx.Bucket([]byte(bucketMeta))
	put := func(name string, value []byte) {
		if err == nil {
			err = meta.Put([]byte(name), value)
		}
	}
	put("consistent_index", binary.BigEndian.AppendUint64(nil, uint64(index)))
	put("term", binary.BigEndian.AppendUint64(nil, uint64(term)))
	put("storageVersion", []byte(Version))
	if compacted != 0 {
		put(metaScheduled, revisionKey{revision: compacted}.append(nil))
		put(metaFinished, revisionKey{revision: compacted}.append(nil))
	}
	if err == nil {
		err = w.tx.Commit()
		w.tx = nil
	}
	if err != nil {
		return writeError(err)
	}
	return nil
}

// Send calls begin with the size of the finished file and copies the file, without a checksum, to
// the writer that begin returns.
func (w *Writer) Send(begin func(bytes int64) io.Writer) error {
	return w.db.View(func(tx *bbolt.Tx) error {
		_, err := tx.WriteTo(begin(tx.Size()))
		return err
	})
}

func (p revisionKey) append(b []byte) []byte {
	b = binary.BigEndian.AppendUint64(b, uint64(p.revision))
	b = binary.BigEndian.AppendUint64(append(b, separator), p.position)
	if p.deleted {
		b = append(b, tombstone)
	}
	return b
}

func appendKeyValue(b []byte, x *kv.KeyValue) []byte {
	b = appendText(b, fieldKey, x.Key)
	b = appendNumber(b, fieldCreateRevision, uint64(x.CreateRevision))
	b = appendNumber(b, fieldModRevision, uint64(x.ModRevision))
	b = appendNumber(b, fieldVersion, uint64(x.Version))
	b = appendText(b, fieldValue, x.Value)
	return appendNumber(b, fieldLease, uint64(x.Lease))
}

func appendNumber(b []byte, field protowire.Number, v uint64) []byte {
	if v == 0 {
		return b
	}
	return protowire.AppendVarint(protowire.AppendTag(b, field, protowire.VarintType), v)
}

func appendText(b []byte, field protowire.Number, v []byte) []byte {
	if len(v) == 0 {
		return b
	}
	return protowire.AppendBytes(protowire.AppendTag(b, field, protowire.BytesType), v)
}
