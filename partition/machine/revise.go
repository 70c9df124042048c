package machine

import (
	"bytes"
	"encoding/binary"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
	"github.com/kvd-db/kvd/partition/command"
)

// revisions caches the newest revision and the observed timestamp of a revisioned keyspace.
type revisions struct {
	newest  kv.Revision // 0 until loaded
	changed bool        // whether newest needs to be written to the batch

	observed kv.Timestamp // newest timestamp that a leader had observed; see command.ObservedRow
	raised   bool         // whether observed needs to be written to the batch
}

// initialRevision is the revision of an empty keyspace.
const initialRevision kv.Revision = 1

// load reads the newest revision and the observed timestamp on first use.
func (x *revisions) load(k kv.KeyspaceID, b *mvcc.Batch) error {
	if x.newest != 0 {
		return nil
	}
	v, ok, err := b.Row(command.ObservedRow(k))
	if ok {
		err = x.observe(v)
	}
	if err != nil {
		return err
	}
	v, ok, err = b.Row(command.RevisionRow(k))
	switch {
	case err != nil:
		return err
	case !ok:
		x.newest = initialRevision
	case len(v) != 8 || binary.BigEndian.Uint64(v) <= uint64(initialRevision):
		return kv.Errorf(kv.Corruption, "the stored revision of keyspace %d is invalid (%x); replace this replica",
			k, v)
	default:
		x.newest = kv.Revision(binary.BigEndian.Uint64(v))
	}
	return nil
}

// observe raises the observed timestamp to v, a value of command.ObservedRow. It keeps the maximum,
// because a new leader may have observed less than its predecessor.
func (x *revisions) observe(v []byte) error {
	if len(v) != 8 {
		return kv.Errorf(kv.Corruption,
			"the observed timestamp of a revisioned keyspace is invalid (%x); replace this replica", v)
	}
	x.observed = max(x.observed, kv.Timestamp(binary.BigEndian.Uint64(v)))
	return nil
}

// finish writes the newest revision and the observed timestamp to the same batch as their changes.
func (x *revisions) finish(k kv.KeyspaceID, b *mvcc.Batch) error {
	if x.raised {
		x.raised = false
		if err := b.PutRow(command.ObservedRow(k), binary.BigEndian.AppendUint64(nil, uint64(x.observed))); err != nil {
			return err
		}
	}
	if !x.changed {
		return nil
	}
	x.changed = false
	return b.PutRow(command.RevisionRow(k), binary.BigEndian.AppendUint64(nil, uint64(x.newest)))
}

// revise applies the changes of a transaction in a revisioned keyspace. A command that is
// inconsistent with the state is reported as corruption of this replica, since the other replicas
// may be intact.
func (m *Machine) revise(c *command.Command, b *mvcc.Batch, res *Result) error {
	if err := m.revisions.load(m.state.Descriptor.Keyspace, b); err != nil {
		return err
	}
	if err := m.setRows(c.Rows, b); err != nil {
		return err
	}
	if c.Revision != 0 {
		if err := m.revisionedVersions(c, b); err != nil {
			return err
		}
		res.Writes++
	}
	return m.compact(c.Timestamp)
}

func (m *Machine) revisionedVersions(c *command.Command, b *mvcc.Batch) error {
	ts := kv.Timestamp(c.Revision)
	// A revise command without versions may skip revision numbers (rule R31).
	jumps := c.Kind == command.KindRevise && len(c.Versions) == 0 && c.Revision > m.revisions.newest
	if c.Revision != m.revisions.newest+1 && !jumps || ts <= m.state.GC {
		return kv.Errorf(kv.Corruption,
			"revision %d cannot follow revision %d with GC threshold %d; replace this replica",
			c.Revision, m.revisions.newest, m.state.GC)
	}
	for i := range c.Versions {
		if err := m.revisionedVersion(&c.Versions[i], ts, i, b); err != nil {
			return err
		}
	}
	if c.Kind == command.KindRevoke {
		if err := m.deleteAttached(c.Attached, ts, b); err != nil {
			return err
		}
	}
	m.revisions.newest = c.Revision
	m.revisions.changed = true
	return nil
}

// deleteAttached deletes the rows with the given prefix and the keys that they list, in key order.
func (m *Machine) deleteAttached(prefix kv.Key, ts kv.Timestamp, b *mvcc.Batch) error {
	if err := m.checkKey(prefix); err != nil {
		return err
	}
	v, position := command.Version{Key: kv.MakeKey(m.state.Descriptor.Keyspace, nil), Tombstone: true}, -1
	return b.TakeRows(kv.Span{Start: prefix, End: kv.PrefixEnd(prefix)}, func(row kv.Key) error {
		v.Key = append(v.Key[:kv.KeyspacePrefixBytes], row[len(prefix):]...)
		position++
		return m.revisionedVersion(&v, ts, position, b)
	})
}

func (m *Machine) revisionedVersion(v *command.Version, ts kv.Timestamp, position int, b *mvcc.Batch) error {
	if err := m.checkKey(v.Key); err != nil {
		return err
	}
	id := command.RevisionedID(m.revisions.observed, position)
	if v.Tombstone {
		return asCorruption(b.Delete(v.Key, ts, id))
	}
	return asCorruption(b.Put(v.Key, ts, id, v.Value))
}

func (m *Machine) setRows(rows []command.Row, b *mvcc.Batch) error {
	if len(rows) == 0 {
		return nil
	}
	own, observed := command.RevisionRow(m.state.Descriptor.Keyspace), command.ObservedRow(m.state.Descriptor.Keyspace)
	for i := range rows {
		r := &rows[i]
		if err := m.checkKey(r.Key); err != nil {
			return err
		}
		if bytes.Equal(r.Key, own) {
			return kv.Errorf(kv.Corruption,
				"a log command writes directly to the row that stores the newest revision; replace this replica")
		}
		var err error
		switch {
		case bytes.Equal(r.Key, observed): // finish writes this row once per batch
			err = m.revisions.observe(r.Value)
			m.revisions.raised = true
		case r.Value == nil:
			err = b.DeleteRow(r.Key)
		default:
			err = b.PutRow(r.Key, r.Value)
		}
		if err != nil {
			return asCorruption(err)
		}
	}
	return nil
}

// asCorruption converts the engine's rejection of an oversized or invalid write into a corruption
// error, because no leader proposes such a write. It returns other errors unchanged.
func asCorruption(err error) error {
	if k := kv.KindOf(err); k == kv.Limit || k == kv.Invalid {
		return kv.Errorf(kv.Corruption, "cannot apply a log command: %v; replace this replica", err)
	}
	return err
}

func (m *Machine) checkKey(k kv.Key) error {
	if !m.state.Descriptor.Span.Contains(k) {
		return kv.Errorf(kv.Corruption,
			"a log command writes key %x, which is outside partition %d; replace this replica",
			[]byte(k), m.state.Descriptor.Partition)
	}
	return nil
}

// compact raises the GC threshold to gc, unless it is already that high. The GC threshold must
// never pass the outcome horizon, so compact raises the horizon too. That is safe because a
// revisioned keyspace's versions do not serve as transaction outcomes.
func (m *Machine) compact(gc kv.Timestamp) error {
	if gc <= m.state.GC {
		return nil
	}
	if gc > kv.Timestamp(m.revisions.newest) {
		return kv.Errorf(kv.Corruption, "the new GC threshold %d is above the newest revision %d; replace this replica",
			gc, m.revisions.newest)
	}
	m.state.GC = gc
	m.state.Horizon = max(gc, m.state.Horizon)
	m.changed = true
	return nil
}
