package machine

import (
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
	"github.com/kvd-db/kvd/partition/command"
)

// applyImport applies one page of another store's history, in which each version has its own
// revision. The keyspace must never have been modified.
func (m *Machine) applyImport(c *command.Command, b *mvcc.Batch, res *Result) error {
	if err := m.revisions.load(m.state.Descriptor.Keyspace, b); err != nil {
		return err
	}
	if m.revisions.newest != initialRevision {
		return kv.Errorf(kv.Corruption,
			"cannot import a history into a keyspace that is already at revision %d; replace this replica",
			m.revisions.newest)
	}
	// A duplicate of this page may be applied after later pages.
	b.Late()
	position := 0
	for i := range c.Versions {
		v := &c.Versions[i]
		position++
		if i == 0 || v.Revision != c.Versions[i-1].Revision {
			position = 0
		}
		if err := m.revisionedVersion(v, kv.Timestamp(v.Revision), position, b); err != nil {
			return err
		}
	}
	res.Writes++
	if err := m.setRows(c.Rows, b); err != nil {
		return err
	}
	if c.Revision > initialRevision {
		m.revisions.newest = c.Revision
		m.revisions.changed = true
	}
	return m.compact(c.Timestamp)
}
