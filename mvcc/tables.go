package mvcc

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/cockroachdb/pebble/v2/objstorage/objstorageprovider"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvd-db/kvd/kv"
)

// tables writes the sstables of an incoming snapshot. Pebble requires that ingested sstables do not
// overlap.
//
// Ingestion excises the span's old versions. Pebble can excise only one key range, so the few old
// locks, records, rows and system records are removed by range deletions in the new sstables. Each
// sstable's range deletion starts where the previous one ends, so together they cover the whole
// section.
type tables struct {
	e        *Engine
	id       uint64
	sections []section // unfinished engine key ranges, one per kind; the first is being written
	paths    []string
	w        *sstable.Writer // open sstable, or nil
	prefix   []byte          // prefix of the last key written
	from     []byte          // lower bound of the section's open or next sstable
	bytes    int             // bytes written to the open sstable
	bytesMax int             // size at which an sstable is closed
}

const tableBytesMax = 64 << 20

// set adds an entry. Keys must be added in ascending order.
func (t *tables) set(k, v []byte) error {
	for {
		if len(t.sections) == 0 || compareKeys(k, t.sections[0].lo) < 0 {
			return kv.Errorf(kv.Corruption,
				"snapshot contains engine key %x, which is outside its span; send it again from another replica", k)
		}
		if compareKeys(k, t.sections[0].hi) < 0 {
			break
		}
		if err := t.passSection(); err != nil {
			return err
		}
	}
	if err := checkEntry(t.sections[0].kind, k, v); err != nil {
		return err
	}
	prefix := k[:splitKey(k)]
	// An sstable ends only between two prefixes. The new prefix then sorts after all keys of the
	// finished sstable and not after k, so it can separate their range deletions.
	if t.w != nil && t.bytes >= t.bytesMax && !bytes.Equal(prefix, t.prefix) {
		if err := t.closeTable(prefix); err != nil {
			return err
		}
	}
	if err := t.openTable(); err != nil {
		return err
	}
	t.prefix = append(t.prefix[:0], prefix...)
	t.bytes += len(k) + len(v)
	return wrapError("writing an sstable", t.w.Set(k, v))
}

// checkEntry returns an error if this store could not decode the entry.
func checkEntry(kind byte, k, v []byte) (err error) {
	switch kind {
	case kindData:
		if _, _, err = splitDataKey(k); err == nil {
			_, err = splitStored(v)
		}
	case kindLock:
		if _, _, _, err = splitLockKey(k); err == nil {
			err = decodeLock(v, &Lock{})
		}
	case kindRecord:
		if _, _, err = splitRecordKey(k); err == nil {
			err = decodeRecord(v, &Record{})
		}
	case kindRow:
		_, err = splitRowKey(k)
	case kindSystem:
		_, err = splitSystemKey(k)
	}
	return err
}

func (t *tables) openTable() error {
	if t.w != nil {
		return nil
	}
	path := t.e.opts.FS.PathJoin(t.e.staging, fmt.Sprintf("%d-%d.sst", t.id, len(t.paths)))
	f, err := t.e.opts.FS.Create(path, vfs.WriteCategoryUnspecified)
	if err != nil {
		return wrapError("creating "+path, err)
	}
	// Syncing a whole sstable at once would delay log syncs.
	f = vfs.NewSyncingFile(f, vfs.SyncingFileOptions{BytesPerSync: 512 << 10})
	t.paths = append(t.paths, path)
	t.w = sstable.NewWriter(objstorageprovider.NewFileWritable(f),
		t.e.pebble.MakeWriterOptions(0, t.e.db.TableFormat()))
	t.bytes = 0
	if t.from == nil && len(t.sections) > 0 {
		t.from = t.sections[0].lo
	}
	return nil
}

// closeTable finishes the open sstable with the exclusive upper bound to.
func (t *tables) closeTable(to []byte) error {
	if t.sections[0].kind != kindData {
		if err := t.w.DeleteRange(t.from, to); err != nil {
			return wrapError("writing an sstable", err)
		}
	}
	t.from = slices.Clone(to)
	return t.closeWriter()
}

func (t *tables) closeWriter() error {
	w := t.w
	t.w = nil
	return wrapError("syncing an sstable", w.Close())
}

// passSection finishes the current section (the snapshot's keys of one kind) while chunks are still
// arriving. Except for the data section, it writes a range deletion even if both the section and
// the store's range are empty, because the old replica is still applying entries and may write
// there before the ingestion.
func (t *tables) passSection() error {
	if t.sections[0].kind != kindData {
		if err := t.openTable(); err != nil {
			return err
		}
	}
	return t.finishSection()
}

// finishSection finishes the current section. If the snapshot has no entries in it, a range
// deletion is needed only if the store has entries there. That check is reliable only during
// Ingest; see passSection.
func (t *tables) finishSection() error {
	s := t.sections[0]
	if t.w == nil && s.kind != kindData {
		old, err := t.e.holds(s.lo, s.hi)
		if err != nil {
			return err
		}
		if old {
			if err := t.openTable(); err != nil {
				return err
			}
		}
	}
	if t.w != nil {
		if err := t.closeTable(s.hi); err != nil {
			return err
		}
	}
	t.from = nil
	t.sections = t.sections[1:]
	return nil
}

// received is the state of the sstable writer after the snapshot's last chunk. If tables.finish
// fails, rollback restores this state.
type received struct {
	sections []section
	paths    int
}

func (t *tables) received() received { return received{t.sections, len(t.paths)} }

// rollback deletes the sstables that a failed call of finish has created and restores the state
// was, so that finish can be retried.
func (t *tables) rollback(was received) {
	if t.w != nil {
		_ = t.w.Close() // the incomplete sstable is discarded
		t.w = nil
	}
	for _, p := range t.paths[was.paths:] {
		_ = t.e.opts.FS.Remove(p) // if this fails, the next Open removes the file
	}
	t.sections = was.sections
	t.paths = t.paths[:was.paths]
	t.from = nil
}

func (t *tables) finishSections() (err error) {
	for len(t.sections) > 0 && err == nil {
		err = t.finishSection()
	}
	return err
}

// finish completes all sections and writes the replica state to a separate sstable.
func (t *tables) finish(s *ReplicaState) error {
	if err := t.finishSections(); err != nil {
		return err
	}
	if err := t.openTable(); err != nil {
		return err
	}
	p := s.Descriptor.Partition
	if err := t.w.DeleteRange(stateBounds(p)); err != nil {
		return wrapError("writing an sstable", err)
	}
	for _, e := range [...]struct {
		sub   byte
		value []byte
	}{
		{stateRecord, appendStateRecord(nil, s)},
		{stateApplied, appendApplied(nil, s.Applied, s.AppliedTerm)},
		{stateCounters, appendCounters(nil, s.Counters)},
	} {
		if err := t.w.Set(appendStateKey(nil, p, e.sub), e.value); err != nil {
			return wrapError("writing an sstable", err)
		}
	}
	return t.closeWriter()
}

// clear adds sstables that delete the locks, records, rows and lifetimes in s. The versions in s are
// excised instead.
func (t *tables) clear(s kv.Span) error {
	for _, kind := range [...]byte{kindLock, kindRecord, kindRow, kindLifetime} {
		if err := t.openTable(); err != nil {
			return err
		}
		if err := t.w.DeleteRange(spanBounds(kind, s)); err != nil {
			return wrapError("writing an sstable", err)
		}
		if err := t.closeWriter(); err != nil {
			return err
		}
	}
	return nil
}

// remove deletes the sstables that were not ingested.
func (t *tables) remove() {
	if t.w != nil {
		_ = t.w.Close() // the incomplete sstable is discarded
		t.w = nil
	}
	for _, p := range t.paths {
		_ = t.e.opts.FS.Remove(p) // if this fails, the next Open removes the file
	}
	t.paths = nil
}

// holds reports whether the store has any key in [lo, hi).
func (e *Engine) holds(lo, hi []byte) (bool, error) {
	r, err := e.NewReader()
	if err != nil {
		return false, err
	}
	defer r.Close()
	r.setBounds(lo, hi)
	ok := r.it.First()
	return ok, wrapError("reading", r.it.Error())
}
