package etcdfile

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

// Version is that of etcd which the file is written for: it and all later ones take it.
const Version = "3.6.0"

// Writer makes a file: first Base, then Change, then Lease and Finish. It needs little memory, and up to twice the file's length on the disk.
type Writer struct {
	dir     string
	db      *bbolt.DB
	tx      *bbolt.Tx
	keys    *bbolt.Bucket
	base    sorter
	last    revisionKey
	pending int // bytes since the newest commit
}

// pendingMax is how much is held in memory until it goes to the file.
const pendingMax = 8 << 20

// Create begins a file in a new folder below another one, under a name that begins with a prefix.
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
	for _, name := range []string{bucketKey, bucketLease, bucketMeta, bucketMembers, bucketRemoved, bucketCluster, bucketAlarm, bucketAuth, bucketUsers, bucketRoles} {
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
	return kv.Errorf(kv.Internal, "the snapshot's file cannot be written: %v", err)
}

// Close removes the file.
func (w *Writer) Close() {
	if w.tx != nil {
		_ = w.tx.Rollback() // all of it goes
	}
	if w.db != nil {
		_ = w.db.Close()
	}
	w.base.close()
	_ = os.RemoveAll(w.dir) // what stays is removed at the next start
}

func (w *Writer) begin() (err error) {
	w.tx, err = w.db.Begin(true)
	return err
}

// commit writes what is pending, and begins anew.
func (w *Writer) commit() error {
	if err := w.tx.Commit(); err != nil {
		return err
	}
	if err := w.begin(); err != nil {
		return err
	}
	w.pending, w.keys = 0, w.tx.Bucket([]byte(bucketKey))
	w.keys.FillPercent = 1 // keys ascend
	return nil
}

// Base adds a key that was there at the revision of the newest compaction. They come in any order.
func (w *Writer) Base(x *kv.KeyValue) error {
	if err := w.base.add(uint64(x.ModRevision), func(b []byte) []byte { return appendKeyValue(b, x) }); err != nil {
		return writeError(err)
	}
	return nil
}

// Change adds a change. They come in the order of their revisions, after those of Base.
func (w *Writer) Change(c *kv.Change) error {
	err := w.writeBase()
	if err == nil {
		x := c.KeyValue
		if c.Deleted {
			x = kv.KeyValue{Key: c.Key}
		}
		err = w.put(c.ModRevision, c.Deleted, appendKeyValue(nil, &x))
	}
	if err != nil {
		return writeError(err)
	}
	return nil
}

// writeBase writes the keys of Base, once.
func (w *Writer) writeBase() error {
	return w.base.drain(func(revision uint64, value []byte) error { return w.put(kv.Revision(revision), false, value) })
}

func (w *Writer) put(at kv.Revision, deleted bool, value []byte) error {
	next := revisionKey{revision: at, deleted: deleted}
	if at == w.last.revision {
		next.position = w.last.position + 1
	}
	w.last = next
	if w.pending += len(value); w.pending > pendingMax {
		if err := w.commit(); err != nil {
			return err
		}
	}
	return w.keys.Put(next.append(nil), value)
}

// Lease adds a lease. Its keys have it in Lease.
func (w *Writer) Lease(l *kv.LeaseState) error {
	seconds := uint64((l.TTL + time.Second - 1) / time.Second)
	value := appendNumber(appendNumber(nil, fieldLeaseID, uint64(l.ID)), fieldLeaseTTL, seconds)
	if err := w.tx.Bucket([]byte(bucketLease)).Put(binary.BigEndian.AppendUint64(nil, uint64(l.ID)), value); err != nil {
		return writeError(err)
	}
	return nil
}

// Finish completes the file of a store that was compacted up to a revision, 0 = never, and whose log had come to an index in a term.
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

// Send writes a file that is finished, without a checksum. It says how long it is first.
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
