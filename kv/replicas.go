package kv

// The numbers of replicas that a keyspace can have.
const (
	ReplicasDefault = 3 // survives the loss of any node
	ReplicasRaised  = 5 // survives the loss of any two nodes
)

// CheckReplicas returns an error unless a keyspace can have n replicas.
func CheckReplicas(n int) *Error {
	if n != ReplicasDefault && n != ReplicasRaised {
		return Errorf(Invalid, "a keyspace cannot have %d replicas: choose %d or %d",
			n, ReplicasDefault, ReplicasRaised)
	}
	return nil
}

// Tolerance says how many more nodes can fail before a keyspace loses a quorum that it needs.
type Tolerance struct {
	Keyspace string
	Replicas int // the current target for each of its partitions
	// Failures holds for any choice of nodes, in addition to those that are already unresponsive. It
	// is -1 if a quorum is lost already.
	Failures int
	// LimitedBy is "core", the name of an internal keyspace, or "relays" for those of a broken link, if
	// that dependency survives fewer failures than the keyspace's own partitions.
	LimitedBy string
}

// Tolerances returns an entry for each keyspace, including the internal ones. It returns nil if the
// status is stale or comes from an older release.
func (s *Status) Tolerances() []Tolerance {
	for _, l := range s.Losses {
		if l.Tier == TierNode {
			return l.Keyspaces
		}
	}
	return nil
}
