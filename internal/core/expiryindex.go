package core

import (
	"encoding/binary"

	"github.com/kvd-db/kvd/kv"
)

// endExpiryIndex drops the expiry index of cluster version 12, whose lifetimes have all been stored with
// their keys before the timestamp At (rule T34).
type endExpiryIndex struct {
	sealKeyspace
	At kv.Timestamp
}

func (*endExpiryIndex) kind() kind { return kindEndExpiryIndex }

func (c *endExpiryIndex) appendBody(b []byte) []byte {
	return binary.BigEndian.AppendUint64(c.sealKeyspace.appendBody(b), uint64(c.At))
}

func (c *endExpiryIndex) decodeBody(d *kv.Decoder) {
	c.sealKeyspace.decodeBody(d)
	c.At = kv.Timestamp(d.Uint64())
}

func (c *endExpiryIndex) apply(s *state) result {
	if k, ok := s.expiryIndex(); !ok || k.ID != c.Keyspace {
		return result{err: noKeyspace(kv.KeyspaceExpiry)}
	}
	s.convertedAt = c.At
	s.put(keyConverted, appendNumber(nil, uint64(c.At)))
	k, _ := s.keyspace(c.Keyspace)
	return s.dropUnchecked(k, true)
}

func (s *state) expiryIndex() (kv.Keyspace, bool) {
	k, ok := s.keyspaceNamed(kv.KeyspaceExpiry)
	return k, ok && k.Own()
}

// lifetimesFrom returns the value of kv.Topology.LifetimesFrom.
func (s *state) lifetimesFrom() kv.Timestamp {
	if _, indexed := s.expiryIndex(); indexed || s.version < kv.VersionSafeDefaults {
		return 0
	}
	return max(s.convertedAt, 1)
}

func (ar *adminRequests) endExpiryIndex(id RequestID, index kv.KeyspaceID) {
	if ar.state.version < kv.VersionSafeDefaults {
		ar.env.sink.Reply(id, nil, kv.Errorf(kv.Unavailable, "the cluster still needs the expiry index"))
		return
	}
	at, ok := ar.oracle.allocate(1, min(ar.oracle.now(), ar.oracle.limit-2))
	if !ok {
		ar.env.sink.Reply(id, nil, kv.Errorf(kv.Unavailable, "the core's leader cannot allocate a timestamp yet").
			WithRemedy("; try again"))
		return
	}
	w := ar.await(&pendingRequest{id: id, label: "drop the expiry index", dropped: kv.KeyspaceExpiry})
	ar.proposeFor(w, &endExpiryIndex{sealKeyspace{dropKeyspace{Keyspace: index}}, at})
}
