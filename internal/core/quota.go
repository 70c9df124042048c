package core

import (
	"encoding/binary"
	"fmt"
	"math"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// setQuota limits the size of a keyspace. The core only tracks usage; the nodes reject the writes.
type setQuota struct {
	Keyspace kv.KeyspaceID
	BytesMax int64 // 0 means no limit
}

func (*setQuota) kind() kind { return kindSetQuota }

func (c *setQuota) appendBody(b []byte) []byte {
	return binary.AppendUvarint(binary.AppendUvarint(b, uint64(c.Keyspace)), uint64(c.BytesMax))
}

func (c *setQuota) decodeBody(d *kv.Decoder) {
	c.Keyspace = kv.KeyspaceID(d.Uvarint(1<<32 - 1))
	c.BytesMax = int64(d.Uvarint(math.MaxInt64))
}

func (c *setQuota) apply(s *state) result {
	if k, ok := s.keyspace(c.Keyspace); !ok || k.dropped() {
		return result{err: kv.Errorf(kv.NotFound, "keyspace %d does not exist", c.Keyspace)}
	}
	s.putQuota(c.Keyspace, c.BytesMax)
	return result{}
}

// describe returns the text of the event for this change.
func (c *setQuota) describe(s *state) string {
	k, _ := s.keyspace(c.Keyspace)
	if c.BytesMax == 0 {
		return fmt.Sprintf("keyspace %q no longer has a quota", k.Name)
	}
	return fmt.Sprintf("keyspace %q has a quota of %s", k.Name, kv.FormatBytes(c.BytesMax))
}

func (s *state) putQuota(k kv.KeyspaceID, bytesMax int64) {
	switch bytesMax {
	case s.quotas[k]:
	case 0:
		delete(s.quotas, k)
		s.del(idKey(prefixQuota, k))
	default:
		s.quotas[k] = bytesMax
		s.put(idKey(prefixQuota, k), appendNumber(nil, uint64(bytesMax)))
	}
}

func (s *state) planQuota(r *kv.SetQuota) (*setQuota, *kv.Error) {
	k, ok := s.keyspaceNamed(r.Keyspace)
	if !ok {
		return nil, noKeyspace(r.Keyspace)
	}
	if r.BytesMax < 0 {
		return nil, kv.Errorf(kv.Invalid, "a quota must be positive, or 0 for no limit; got %d bytes", r.BytesMax)
	}
	return &setQuota{Keyspace: k.ID, BytesMax: r.BytesMax}, nil
}

// quotas returns the usage of each keyspace that has a quota, based on the reports of its partition
// leaders.
func (pol *policies) quotas() []kv.Quota {
	const sumEvery = kv.Instant(200 * time.Millisecond)
	c := &pol.cache
	if pol.env.now < c.quotasUntil {
		return c.quotas
	}
	c.quotas = nil
	c.quotasUntil = pol.env.now + sumEvery
	charged := pol.expiryBytes()
	for _, id := range sortedKeys(pol.state.quotas) {
		q := kv.Quota{Keyspace: id, BytesMax: pol.state.quotas[id], Bytes: charged[id]}
		k, _ := pol.state.keyspace(id)
		pol.state.partitionsOf(k.Keyspace, func(d *kv.Descriptor) bool {
			q.Bytes += pol.partitions.peek(d.Partition).size.stored
			if id.Revisioned() {
				q.Partition = d.Partition
			}
			return true
		})
		c.quotas = append(c.quotas, q)
	}
	return c.quotas
}

// expiryBytes returns the number of bytes that each keyspace occupies in the expiry index.
func (pol *policies) expiryBytes() map[kv.KeyspaceID]int64 {
	index, ok := pol.state.keyspaceNamed(kv.KeyspaceExpiry)
	if !ok || len(pol.state.quotas) == 0 {
		return nil
	}
	sums := map[kv.KeyspaceID]int64{}
	pol.state.partitionsOf(index, func(d *kv.Descriptor) bool {
		for _, c := range pol.partitions.peek(d.Partition).size.charges {
			sums[c.Keyspace] += c.Bytes
		}
		return true
	})
	return sums
}

func (pol *policies) quotaStatus(problems *problemList) {
	for _, q := range pol.quotas() {
		if k, _ := pol.state.keyspace(q.Keyspace); q.Full() {
			problems.addf(kv.ProblemQuotas,
				"keyspace %q has reached its quota of %s and accepts only deletions; raise the quota with kvcli keyspace set --quota",
				k.Name, kv.FormatBytes(q.BytesMax))
		}
	}
}
