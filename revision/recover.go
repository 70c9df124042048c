package revision

import (
	"encoding/binary"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
	"github.com/kvd-db/kvd/partition/command"
)

// Jump takes a stopped replica that may have lost its newest changes to a far higher revision, and compacts it there. So no
// revision gets a second meaning, and whoever watches from an older one has to read anew. The caller writes the state.
func Jump(b *mvcc.Batch, s *mvcc.ReplicaState, to kv.Revision) error {
	k := s.Descriptor.Keyspace
	if _, importing, err := b.Row(rowKey(k, rowImport)); err != nil || importing {
		return err // an import brings its own revisions
	}
	s.GC, s.Horizon = thresholdOf(to), thresholdOf(to)
	value := binary.BigEndian.AppendUint64(nil, uint64(to))
	if err := b.PutRow(command.RevisionRow(k), value); err != nil {
		return err
	}
	return b.PutRow(rowKey(k, rowCompacted), value)
}

// Newest is the revision of a replica. After a jump it is above that of all versions.
func Newest(r *mvcc.Reader, k kv.KeyspaceID) (kv.Revision, error) { return appliedRevision(r, k) }
