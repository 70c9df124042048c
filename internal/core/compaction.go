package core

import (
	"encoding/binary"
	"fmt"

	"github.com/kvd-db/kvd/kv"
)

// setCompaction changes the automatic compaction setting of a keyspace. The core only stores the
// setting. The keyspace's leader receives it in Retain messages and performs the compactions.
type setCompaction kv.KeyspaceCompaction

func (*setCompaction) kind() kind { return kindSetCompaction }

func (c *setCompaction) appendBody(b []byte) []byte {
	return kv.AppendAutoCompaction(binary.AppendUvarint(b, uint64(c.Keyspace)), c.Keep)
}

func (c *setCompaction) decodeBody(d *kv.Decoder) {
	c.Keyspace = kv.KeyspaceID(d.Uvarint(1<<32 - 1))
	c.Keep = d.AutoCompaction()
}

func (c *setCompaction) apply(s *state) result {
	if k, ok := s.keyspace(c.Keyspace); !ok || k.dropped() {
		return result{err: kv.Errorf(kv.NotFound, "keyspace %d does not exist", c.Keyspace)}
	}
	s.putCompaction(c.Keyspace, c.Keep)
	return result{}
}

// describe returns the text of the event for this change.
func (c *setCompaction) describe(s *state) string {
	k, _ := s.keyspace(c.Keyspace)
	return fmt.Sprintf("the automatic compaction of keyspace %q is set to %v", k.Name, c.Keep)
}

func (s *state) putCompaction(k kv.KeyspaceID, keep kv.AutoCompaction) {
	switch {
	case keep == s.compactions[k]:
	case keep.Off():
		delete(s.compactions, k)
		s.del(idKey(prefixCompaction, k))
	default:
		s.compactions[k] = keep
		s.put(idKey(prefixCompaction, k), kv.AppendAutoCompaction([]byte{valueFormat}, keep))
	}
}

func (s *state) compactionList() (all []kv.KeyspaceCompaction) {
	for _, id := range sortedKeys(s.compactions) {
		all = append(all, kv.KeyspaceCompaction{Keyspace: id, Keep: s.compactions[id]})
	}
	return all
}

func (ar *adminRequests) planCompaction(r *kv.SetAutoCompaction) (*setCompaction, *kv.Error) {
	k, ok := ar.state.keyspaceNamed(r.Keyspace)
	switch {
	case !ok:
		return nil, noKeyspace(r.Keyspace)
	case k.Scheme != kv.SchemeRevisioned:
		return nil, kv.Errorf(kv.Invalid,
			"keyspace %q is not revisioned and cannot be compacted; its retention limits its history", k.Name)
	case k.Own():
		return nil, kv.Errorf(kv.Invalid,
			"keyspace %q is internal to kvd and its compaction cannot be configured; it is compacted by the clients that use it",
			k.Name)
	}
	if err := r.Keep.Check(); err != nil {
		return nil, err
	}
	return &setCompaction{Keyspace: k.ID, Keep: r.Keep}, nil
}
