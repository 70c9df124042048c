package node

import (
	"encoding/binary"
	"slices"

	"github.com/kvd-db/kvd/internal/core"
	"github.com/kvd-db/kvd/kv"
)

// comparisons is this loop's part in the background comparison of replicas, which the core's leader
// drives (docs/design/comparisons.md).
type comparisons struct {
	loop     *loop
	locator  *coreLocator
	running  []*DigestTask
	reportAt kv.Instant
}

// ComparisonStats summarizes the comparisons of replicas. It returns nil unless this loop leads the
// core.
func (n *Node) ComparisonStats() *core.ComparisonStats {
	return n.core.replica.machine.ComparisonStats()
}

// started records the background tasks among those that are passed to the host.
func (c *comparisons) started(tasks []*DigestTask) {
	for _, t := range tasks {
		if t.Background() {
			c.running = append(c.running, t)
		}
	}
}

// tick tells the core's leader which checksums are still being computed, so that it keeps waiting.
func (c *comparisons) tick() {
	if c.loop.now < c.reportAt {
		return
	}
	c.reportAt = c.loop.now + reportInterval
	for _, t := range c.running {
		c.send(t.pending())
	}
}

func (c *comparisons) done(t *DigestTask) {
	c.running = slices.DeleteFunc(c.running, func(x *DigestTask) bool { return x == t })
	if t.err == nil {
		sum := t.pending()
		sum.Pending = false
		sum.Hash = t.digest.Sum.Hash
		c.send(sum)
	}
}

// pending returns the task's Checksum without its result. It reads no field that Run writes.
func (t *DigestTask) pending() *core.Checksum {
	d := &t.digest
	return &core.Checksum{
		Partition:  d.Partition,
		ID:         d.Check,
		Replica:    d.Replica,
		Index:      d.Index,
		Generation: t.generation,
		Pending:    true,
	}
}

// suspect asks the core's leader to compare a partition's replicas now.
func (c *comparisons) suspect(p kv.PartitionID) { c.send(&core.Checksum{Partition: p}) }

func (c *comparisons) send(sum *core.Checksum) {
	if to := c.locator.leader(); to != 0 {
		c.loop.send(to, Message{Checksum: sum})
	}
}

func appendChecksum(b []byte, c *core.Checksum) []byte {
	b = words(b, uint64(c.Partition), c.ID, uint64(c.Replica), uint64(c.Index), uint64(c.Generation))
	return words(b, uint64(flag(c.Pending)), c.Hash)
}

func decodeChecksum(d *kv.Decoder) *core.Checksum {
	return &core.Checksum{
		Partition: kv.PartitionID(word(d)), ID: word(d), Replica: kv.ReplicaID(word(d)), Index: kv.LogIndex(word(d)),
		Generation: kv.Generation(word(d)), Pending: d.Uvarint(1) == 1, Hash: word(d),
	}
}

// outvotedPrefix starts the system keys that name the replicas which a majority has outvoted.
// Unlike other damage, a divergence cannot be found again at startup. The keys are local to this
// store.
const outvotedPrefix = "outvoted/"

func outvotedKey(p kv.PartitionID, id kv.ReplicaID) string {
	key := binary.BigEndian.AppendUint64([]byte(outvotedPrefix), uint64(p))
	return string(binary.BigEndian.AppendUint64(key, uint64(id)))
}

func errOutvoted() error {
	return kv.Errorf(kv.Corruption, "its data has diverged from that of a majority of the partition's voters")
}

// outvote handles the core's order to stop a replica. The verdict is made durable first, so that a
// replica which has stopped never serves again (rule Y7).
func (d *damage) outvote(x *core.ReplicaRef) {
	if key := outvotedKey(x.Partition, x.Replica); !d.outvoted[key] && d.running(x.Partition, x.Replica) != nil {
		d.outvoted[key] = true
		d.creations.applies.add(&Apply{kind: applyOutvote, state: stubState(x.Partition, x.Replica)})
	}
}

// running returns the running replica with the given ID, or nil. A verdict about a replica must not
// affect its successor on the same node (rule Y8).
func (d *damage) running(p kv.PartitionID, id kv.ReplicaID) *replica {
	if r := d.loop.replicas[p]; r != nil && r.group.Replica() == id {
		return r
	}
	return nil
}

// stopReplica is like stopIfDamaged, for an error that concerns the replica with the given ID.
func (d *damage) stopReplica(p kv.PartitionID, id kv.ReplicaID, err error) {
	if d.running(p, id) != nil {
		d.stopIfDamaged(p, err)
	}
}

// checkOutvoted returns a corruption error if a majority has outvoted the replica.
func (r *replay) checkOutvoted() error {
	_, outvoted, err := r.store.Engine.SystemGet(outvotedKey(r.state.Descriptor.Partition, r.state.Replica))
	if outvoted {
		return errOutvoted()
	}
	return err
}
