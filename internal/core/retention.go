package core

import (
	"encoding/binary"
	"fmt"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// setKeyspace changes how long old versions of a keyspace are kept.
type setKeyspace struct {
	Keyspace  kv.KeyspaceID
	Retention time.Duration
}

func (*setKeyspace) kind() kind { return kindSetKeyspace }

func (c *setKeyspace) appendBody(b []byte) []byte {
	return kv.AppendRetention(binary.AppendUvarint(b, uint64(c.Keyspace)), c.Retention)
}

func (c *setKeyspace) decodeBody(d *kv.Decoder) {
	c.Keyspace = kv.KeyspaceID(d.Uvarint(1<<32 - 1))
	c.Retention = d.Retention()
}

func (c *setKeyspace) apply(s *state) result {
	k, ok := s.keyspace(c.Keyspace)
	if !ok || k.dropped() {
		return result{err: kv.Errorf(kv.NotFound, "keyspace %d does not exist", c.Keyspace)}
	}
	if err := checkRetention(k.Scheme, c.Retention); err != nil {
		return result{err: err}
	}
	if k.Retention != c.Retention {
		k.Retention = c.Retention
		s.putKeyspace(k)
	}
	return result{}
}

// checkRetention rejects a retention that is invalid for the given scheme. Zero is valid for every
// scheme.
func checkRetention(scheme kv.Scheme, d time.Duration) *kv.Error {
	if scheme == kv.SchemeRevisioned && d != 0 {
		return kv.Errorf(kv.Invalid,
			"a revisioned keyspace cannot have a retention: its old revisions are kept until it is compacted")
	}
	return kv.CheckRetention(d)
}

func (ar *adminRequests) setKeyspace(id RequestID, r *kv.SetKeyspace) {
	k, ok := ar.state.keyspaceNamed(r.Name)
	if !ok {
		ar.env.sink.Reply(id, nil, kv.Errorf(kv.NotFound,
			"keyspace %q does not exist; list the keyspaces with kvcli keyspace list", r.Name))
		return
	}
	if r.Replicas != 0 {
		ar.setReplicas(id, k, r.Replicas)
		return
	}
	if err := checkRetention(k.Scheme, r.Retention); err != nil {
		ar.env.sink.Reply(id, nil, err)
		return
	}
	w := ar.await(&pendingRequest{id: id, label: fmt.Sprintf("set keyspace %q", r.Name)})
	ar.proposeFor(w, &setKeyspace{Keyspace: k.ID, Retention: r.Retention})
}

// Retain is the response of the core's leader to a complete Report. It tells an event loop how far
// its partitions may collect old versions, and how long each keyspace retains them.
type Retain struct {
	Loop int // event loop on the receiving node
	// Ceiling is a permanent guarantee that no snapshot below it is or will be held. The GC
	// threshold must not exceed it. It is 0 if no ceiling is known yet.
	Ceiling kv.Timestamp
	// Revision is the core revision from which Retentions was read.
	Revision   kv.Revision
	Retentions []KeyspaceRetention // keyspaces with an explicit retention, sorted by ID

	CoreVoters  []kv.NodeID
	Expiry      kv.KeyspaceID // ID of kv.KeyspaceExpiry; 0 if it does not exist
	Quotas      bool          // a quota exists, so the leaders of Expiry must report Charges
	Compactions []kv.KeyspaceCompaction

	// Suspended lists the replicas that must not serve, from kv.VersionSafeDefaults on (rule Y9). The
	// replica ID 0 stands for all replicas of a partition.
	Suspended []ReplicaRef
}

// KeyspaceRetention is the retention of one keyspace.
type KeyspaceRetention struct {
	Keyspace  kv.KeyspaceID
	Retention time.Duration
}

func (h *holds) retain(loop int) Retain {
	k := Retain{Loop: loop, Ceiling: h.advanceCeiling(), Revision: h.state.revision}
	h.state.keyspaces.Ascend(func(r keyspaceRecord) bool {
		if r.Retention != 0 {
			k.Retentions = append(k.Retentions, KeyspaceRetention{r.ID, r.Retention})
		}
		return true
	})
	if _, ok := h.state.partition(kv.SystemPartition); !ok {
		return k
	}
	k.Quotas = len(h.state.quotas) > 0
	k.Compactions = h.state.compactionList()
	k.CoreVoters = h.state.coreVoters()
	k.Suspended = h.state.suspended(&h.env.opts)
	if index, ok := h.state.expiryIndex(); ok {
		k.Expiry = index.ID
	}
	return k
}
