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
	c.Keyspace, c.Retention = kv.KeyspaceID(d.Uvarint(1<<32-1)), d.Retention()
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

// checkRetention refuses a retention that a keyspace of the scheme cannot have; 0 is one that all can have.
func checkRetention(scheme kv.Scheme, d time.Duration) *kv.Error {
	if scheme == kv.SchemeRevisioned && d != 0 {
		return kv.Errorf(kv.Invalid, "a revisioned keyspace has no retention: its old revisions are kept until it is compacted")
	}
	return kv.CheckRetention(d)
}

func (ar *adminRequests) setKeyspace(id RequestID, r *kv.SetKeyspace) {
	k, ok := ar.state.keyspaceNamed(r.Name)
	if !ok {
		ar.env.sink.Reply(id, nil, kv.Errorf(kv.NotFound, "keyspace %q does not exist: kvcli keyspace list shows those that do", r.Name))
		return
	}
	if err := checkRetention(k.Scheme, r.Retention); err != nil {
		ar.env.sink.Reply(id, nil, err)
		return
	}
	w := ar.await(&pendingRequest{id: id, label: fmt.Sprintf("set keyspace %q", r.Name)})
	ar.proposeFor(w, &setKeyspace{Keyspace: k.ID, Retention: r.Retention})
}

// Retain is what the core's leader answers to a complete Report: how far the loop may let partitions
// collect old versions, and how long keyspaces want them kept.
type Retain struct {
	Loop int // of the addressed node
	// Ceiling is a promise for ever: no snapshot is or will be held that reads below it. The GC threshold
	// stays at or below it. 0 = nothing is known yet.
	Ceiling kv.Timestamp
	// Revision is that of the state in which keyspaces had these Retentions.
	Revision   kv.Revision
	Retentions []KeyspaceRetention // of those that have one of their own, by id

	// The fields below are set since kv.VersionUpkeep.
	CoreVoters  []kv.NodeID
	Expiry      kv.KeyspaceID // of kv.KeyspaceExpiry; 0: there is none
	Quotas      bool          // some keyspace has one, so the leaders of Expiry report Charges
	Compactions []kv.KeyspaceCompaction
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
	if _, ok := h.state.partition(kv.SystemPartition); !ok || h.state.version < kv.VersionUpkeep {
		return k
	}
	k.Quotas, k.Compactions = len(h.state.quotas) > 0, h.state.compactionList()
	k.CoreVoters = h.state.coreVoters()
	if index, ok := h.state.keyspaceNamed(kv.KeyspaceExpiry); ok && index.Own() {
		k.Expiry = index.ID
	}
	return k
}
