package revision

import (
	"encoding/binary"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
	"github.com/kvd-db/kvd/partition/command"
)

// Jump advances a stopped replica, which may have lost its newest changes, to a much higher
// revision and compacts it there. No revision is then reused for different data, and watchers at
// older revisions must read the keys again. The caller must write the updated replica state s.
func Jump(b *mvcc.Batch, s *mvcc.ReplicaState, to kv.Revision) error {
	k := s.Descriptor.Keyspace
	if _, importing, err := b.Row(rowKey(k, rowImport)); err != nil || importing {
		return err // an import sets its own revisions
	}
	s.GC = thresholdOf(to)
	s.Horizon = thresholdOf(to)
	value := binary.BigEndian.AppendUint64(nil, uint64(to))
	if err := b.PutRow(command.RevisionRow(k), value); err != nil {
		return err
	}
	return b.PutRow(rowKey(k, rowCompacted), value)
}

// Newest returns the newest revision of a replica. After a jump, it is higher than the revision of
// any stored version.
func Newest(r *mvcc.Reader, k kv.KeyspaceID) (kv.Revision, error) { return appliedRevision(r, k) }
