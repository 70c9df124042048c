package recovery

import (
	"crypto/sha256"
	"encoding/binary"

	"github.com/kvd-db/kvd/core"
	"github.com/kvd-db/kvd/kv"
)

// Description is what a stopped store holds once all of its log is applied, committed or not.
type Description struct {
	Cluster     uint64
	Node        kv.NodeInfo
	Incarnation uint64
	Version     kv.Version
	Clock       kv.Timestamp  // of its machine, when it was described
	Peers       []kv.NodeInfo // the registry as last heard
	Core        *core.Records // nil: it has no state of the core
	Replicas    []Replica     // by partition
}

// Replica is one replica at the end of its log.
type Replica struct {
	ID         kv.ReplicaID
	Descriptor kv.Descriptor
	// End is where its log ends. If it was made by a split that may not be committed, it is where the log of the
	// partition that was split ends: it is worth as much as that log.
	End    Position
	Term   kv.Term      // the highest that it has seen
	Newest kv.Timestamp // of its newest version, 0 if it has none; a revision in a revisioned keyspace
	// Voters has the voters of each configuration that may be in force.
	Voters [][]kv.ReplicaID
	// Changing says that a change of its replicas or of its span is not known to be complete.
	Changing bool `json:",omitempty"`
	// Awaits has the partitions that its locks and transaction records name.
	Awaits []kv.PartitionID `json:",omitempty"`
	// Damage says why it may have less than it has acknowledged.
	Damage string `json:",omitempty"`
}

// Position is a place in the log of a partition. Index 0 is that of a replica that waits for its first snapshot.
type Position struct {
	Partition kv.PartitionID
	Term      kv.Term
	Index     kv.LogIndex
}

// Tentative reports whether the replica was made by a split that may not be committed.
func (r *Replica) Tentative() bool { return r.End.Partition != r.Descriptor.Partition }

// Content sums up what a plan relies on. It stays the same while a node runs and can do nothing.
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
		return kv.Errorf(kv.Invalid, "it names no cluster or no node")
	}
	for i := range d.Replicas {
		x := &d.Replicas[i].Descriptor
		if i > 0 && d.Replicas[i-1].Descriptor.Partition >= x.Partition {
			return kv.Errorf(kv.Invalid, "its replicas are not in the order of their partitions")
		}
		if err := x.Validate(); err != nil {
			return err
		}
	}
	return nil
}
