package recovery

import (
	"crypto/sha256"
	"encoding/binary"

	"github.com/kvd-db/kvd/internal/core"
	"github.com/kvd-db/kvd/kv"
)

// Description is the state of a stopped store after applying its entire log, including uncommitted
// entries.
type Description struct {
	Cluster     uint64
	Node        kv.NodeInfo
	Incarnation uint64
	Version     kv.Version
	Clock       kv.Timestamp  // the machine's wall clock at the time of the description
	Peers       []kv.NodeInfo // the last known node registry
	Core        *core.Records // nil if the store has no state of the core
	Replicas    []Replica     // sorted by partition
	// Histories describes the store's log and what it has witnessed of its peers' logs, in the format
	// of the witness file. A store that contradicts its cluster describes only its own log.
	Histories []byte `json:",omitempty"`
}

// Replica is the state of one replica at the end of its log.
type Replica struct {
	ID         kv.ReplicaID
	Descriptor kv.Descriptor
	// End is the position of the last log entry. For a replica created by a split that may not be
	// committed, End is the end of the parent partition's log, because the replica is only as
	// reliable as that log.
	End  Position
	Term kv.Term // highest term seen
	// Newest is the timestamp of the newest version, or 0 if there is none. In a revisioned
	// keyspace it is a revision.
	Newest kv.Timestamp
	// Voters lists the voters of each configuration that may be in effect.
	Voters [][]kv.ReplicaID
	// Changing is set if a move, split, merge or drop of the partition may be incomplete.
	Changing bool `json:",omitempty"`
	// Awaits lists the partitions that the replica's locks and transaction records refer to.
	Awaits []kv.PartitionID `json:",omitempty"`
	// Anchors lists the anchors of the replica's locks.
	Anchors []Anchor `json:",omitempty"`
	// Damage, if not empty, explains why the replica may have lost data that it acknowledged.
	Damage string `json:",omitempty"`
}

// Anchor says where a lock's holder has its outcome: at a key, which the partition had at that time.
type Anchor struct {
	Partition kv.PartitionID
	Key       kv.Key
}

// Position is a position in a partition's log. Index is 0 for a replica that is waiting for its
// first snapshot.
type Position struct {
	Partition kv.PartitionID
	Term      kv.Term
	Index     kv.LogIndex
}

// Tentative reports whether the replica was created by a split that may not be committed.
func (r *Replica) Tentative() bool { return r.End.Partition != r.Descriptor.Partition }

// Content returns a hash of the store's state that a recovery plan depends on. The hash stays the
// same if the node is started but cannot make progress.
func (d *Description) Content() uint64 {
	var b []byte
	for i := range d.Replicas {
		r := &d.Replicas[i]
		b = kv.AppendDescriptor(b, &r.Descriptor)
		b = binary.AppendUvarint(binary.AppendUvarint(b, uint64(r.ID)), uint64(r.Newest))
	}
	return hash(b)
}

func hash(b []byte) uint64 {
	sum := sha256.Sum256(b)
	return binary.BigEndian.Uint64(sum[:])
}

func (d *Description) validate() error {
	if d.Cluster == 0 || d.Node.ID == 0 {
		return kv.Errorf(kv.Invalid, "the cluster ID or node ID is missing")
	}
	for i := range d.Replicas {
		x := &d.Replicas[i].Descriptor
		if i > 0 && d.Replicas[i-1].Descriptor.Partition >= x.Partition {
			return kv.Errorf(kv.Invalid, "the replicas are not sorted by partition")
		}
		if err := x.Validate(); err != nil {
			return err
		}
	}
	return nil
}
