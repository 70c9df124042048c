package core

import (
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// drainedKept is how many dropped keyspaces the core remembers as drained, that is, as having
// finished all their transactions. A forgotten keyspace counts as undrained, so a leftover lock
// that depends on it is reported as a lost write unnecessarily.
const drainedKept = 1024

// dropped reports whether the keyspace no longer exists for users.
func (k keyspaceRecord) dropped() bool { return k.Sealing || k.Phase == phaseDropping }

// dropped reports whether a partition's keyspace no longer exists for users.
func (s *state) dropped(d *kv.Descriptor) bool {
	k, _ := s.keyspace(d.Keyspace)
	return k.dropped()
}

// gone reports whether a keyspace once existed and its replicas are deleted or being deleted.
//
// A keyspace that is still sealing is not gone, because its partitions still answer for their
// transactions (rule Q5). A revisioned keyspace has an ID above s.ids.Keyspace, so it stops
// counting as gone when its record is deleted. No transaction can wait for such a keyspace.
func (s *state) gone(id kv.KeyspaceID) bool {
	k, ok := s.keyspace(id)
	return k.Phase == phaseDropping || !ok && id != 0 && id < s.ids.Keyspace
}

// sealKeyspace frees a keyspace's name immediately, but keeps its partitions until their
// transactions have finished (rule Q1).
type sealKeyspace struct{ dropKeyspace }

func (*sealKeyspace) kind() kind { return kindSealKeyspace }

func (c *sealKeyspace) apply(s *state) result { return s.drop(c.Keyspace, true) }

// drop hides a keyspace from users, and removes its grants, etcd users, quota, limits and
// compaction setting. With seal, the deletion of its replicas waits for an endSealing command.
func (s *state) drop(id kv.KeyspaceID, seal bool) result {
	k, ok := s.keyspace(id)
	if !ok || k.dropped() {
		return result{err: kv.Errorf(kv.NotFound, "keyspace %d does not exist", id)}
	}
	if err := s.checkUnprotected(k); err != nil {
		return result{err: err}
	}
	return s.dropUnchecked(k, seal)
}

func (s *state) dropUnchecked(k keyspaceRecord, seal bool) result {
	k.Sealing = seal
	if !seal {
		k.Phase = phaseDropping
	}
	s.putKeyspace(k)
	s.rememberKeyspace(k.Keyspace)
	s.dropGrants(k.ID)
	s.putQuota(k.ID, 0)
	s.putCompaction(k.ID, kv.AutoCompaction{})
	s.putRestriction(kv.Restriction{Keyspace: k.ID})
	s.dropEtcdAuth(k.ID)
	return result{keyspace: k.ID, touched: s.idsOf(k.Keyspace)}
}

// endSealing starts the deletion of the replicas of dropped keyspaces that were kept for their
// transactions to finish.
type endSealing struct {
	Keyspaces []kv.KeyspaceID
	Drained   bool // false if an administrator forced the drop
}

func (*endSealing) kind() kind { return kindEndSealing }

func (c *endSealing) appendBody(b []byte) []byte {
	b = kv.AppendKeyspaceIDs(b, c.Keyspaces)
	if c.Drained {
		return append(b, 1)
	}
	return append(b, 0)
}

func (c *endSealing) decodeBody(d *kv.Decoder) {
	c.Keyspaces = d.KeyspaceIDs()
	c.Drained = d.Uvarint(1) == 1
}

func (c *endSealing) apply(s *state) (res result) {
	for _, id := range c.Keyspaces {
		k, _ := s.keyspace(id)
		if !k.Sealing {
			continue
		}
		k.Sealing = false
		k.Phase = phaseDropping
		s.putKeyspace(k)
		res.touched = append(res.touched, s.idsOf(k.Keyspace)...)
		if r := &s.drops; c.Drained {
			r.drained = append(r.drained[max(len(r.drained)+1-drainedKept, 0):], id)
			s.putDrops()
		}
	}
	return res
}

// dropRecords is the applied state that remains after keyspaces are deleted.
type dropRecords struct {
	drained   []kv.KeyspaceID // keyspaces deleted after their transactions finished, oldest first
	lastLost  uint64          // last assigned LostWrite.Seq
	lost      []kv.LostWrite  // sorted by Seq
	lostBytes int
	isLost    map[lostWriteID]bool
}

func appendDrops(b []byte, r *dropRecords) []byte {
	return kv.AppendKeyspaceIDs(appendNumber(b, r.lastLost), r.drained)
}

func (s *state) putDrops() { s.put(keyDrops, appendDrops(nil, &s.drops)) }

func (s *state) loadDrops(d *kv.Decoder) {
	d.Format(valueFormat)
	s.drops.lastLost = d.Uvarint(math.MaxUint64)
	s.drops.drained = d.KeyspaceIDs()
}

// drops waits for the partitions of dropped keyspaces to drain, and settles the transactions that
// depend on deleted keyspaces (docs/design/drops.md).
type drops struct {
	env        *leaderEnv
	state      *state
	partitions *partitionTable
	nodes      *nodeTable
	orders     *orders

	sealing    map[kv.KeyspaceID]*sealing
	unresolved map[kv.PartitionID]unresolvedReport
}

// sealing tracks which partitions of one dropped keyspace have finished their transactions. A new
// leader asks all partitions again.
type sealing struct {
	since   kv.Instant // start time, on the clock leaderEnv.listened
	sealed  map[kv.PartitionID]bool
	drained map[kv.PartitionID]bool
	unsent  []kv.PartitionID // partitions not yet sent an order in this round
}

func (ar *adminRequests) dropKeyspace(id RequestID, r *kv.DropKeyspace) {
	switch *r {
	case kv.DropKeyspace{Name: r.Name}:
		ar.beginDrop(id, r.Name)
	case kv.DropKeyspace{Force: r.Force}:
		ar.forceDrop(id, r.Force)
	case kv.DropKeyspace{DismissThrough: r.DismissThrough}:
		ar.dismissLost(id, r.DismissThrough)
	case kv.DropKeyspace{Converted: r.Converted}:
		ar.endExpiryIndex(id, r.Converted)
	default:
		ar.env.sink.Reply(id, nil, kv.Errorf(kv.Invalid,
			"a request must do only one of these: drop a keyspace, force a drop, or dismiss lost writes"))
	}
}

func (ar *adminRequests) beginDrop(id RequestID, name string) {
	k, ok := ar.state.keyspaceNamed(name)
	w := ar.await(&pendingRequest{id: id, label: fmt.Sprintf("drop keyspace %q", name), dropped: name})
	if !ok { // a client that retries takes this error for the success of its first attempt
		ar.closings.await(w, name, func() { ar.reply(w, nil, noKeyspace(name)) })
		return
	}
	var c command = &sealKeyspace{dropKeyspace{Keyspace: k.ID}}
	// Cross-keyspace transactions never include a revisioned keyspace.
	if k.ID.Revisioned() {
		c = &dropKeyspace{Keyspace: k.ID}
	}
	ar.proposeFor(w, c)
}

func (ar *adminRequests) forceDrop(id RequestID, name string) {
	c := &endSealing{}
	ar.state.keyspaces.Ascend(func(k keyspaceRecord) bool {
		if k.Sealing && k.Name == name {
			c.Keyspaces = append(c.Keyspaces, k.ID)
		}
		return true
	})
	if len(c.Keyspaces) == 0 {
		ar.env.sink.Reply(id, nil, kv.Errorf(kv.NotFound,
			"no drop of keyspace %q is in progress: it has already finished, or was not started with kvcli keyspace drop",
			name))
		return
	}
	ar.proposeFor(ar.await(&pendingRequest{id: id, label: fmt.Sprintf("force the drop of keyspace %q", name)}), c)
}

// driveSealing starts a round of seal orders, which close a partition to new work, for the
// partitions of a dropped keyspace that still have transactions. Once none has, it proposes to
// delete the replicas (rule Q3).
func (dr *drops) driveSealing(k keyspaceRecord) {
	x := dr.sealingOf(k.ID)
	if len(x.unsent) > 0 {
		return
	}
	x.unsent = dr.undrained(k, x)
	if len(x.unsent) == 0 && dr.env.listened-x.since >= sealingMin {
		dr.env.propose(&endSealing{Keyspaces: []kv.KeyspaceID{k.ID}, Drained: true})
	}
}

// sealingMin lets a script force a drop right after starting it, which fails once the drop has
// ended.
const sealingMin = kv.Instant(time.Second)

func (dr *drops) sealingOf(id kv.KeyspaceID) *sealing {
	if dr.sealing[id] == nil {
		dr.sealing[id] = &sealing{
			since:   dr.env.listened,
			sealed:  map[kv.PartitionID]bool{},
			drained: map[kv.PartitionID]bool{},
		}
	}
	return dr.sealing[id]
}

func (dr *drops) undrained(k keyspaceRecord, x *sealing) []kv.PartitionID {
	return slices.DeleteFunc(dr.state.idsOf(k.Keyspace), func(p kv.PartitionID) bool { return x.drained[p] })
}

// sendSeals sends the remaining seal orders of the current rounds, within the per-tick limit.
func (dr *drops) sendSeals() {
	for _, id := range sortedKeys(dr.sealing) {
		if k, _ := dr.state.keyspace(id); !k.Sealing {
			delete(dr.sealing, id)
			continue
		}
		x := dr.sealing[id]
		for len(x.unsent) > 0 && dr.orders.sendLeft > 0 {
			// The record exists, because the partitions of a sealing keyspace neither merge nor are
			// deleted.
			p, _ := dr.state.partition(x.unsent[0])
			x.unsent = x.unsent[1:]
			if leader := dr.partitions.peek(p.Partition).leader; leader != 0 {
				dr.env.sink.Order(leader, Order{Seal: &SealOrder{Partition: p.Partition, Generation: p.Generation}})
				dr.orders.sendLeft--
			}
		}
	}
}

// markDrained records that a dropped keyspace's partition has finished its transactions. That is
// final, so a report from any leader of the partition is valid.
func (dr *drops) markDrained(p kv.PartitionID) {
	if d, ok := dr.state.partition(p); ok && dr.sealing[d.Keyspace] != nil {
		dr.sealing[d.Keyspace].drained[p] = true
	}
}
