package node

import (
	"github.com/kvd-db/kvd/internal/core"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/partition/limits"
)

// These constants are the first byte of an encoded order.
const (
	orderCreate  byte = 1
	orderJoin    byte = 2
	orderDrop    byte = 3
	orderChange  byte = 4
	orderMove    byte = 5
	orderSplit   byte = 6
	orderSeal    byte = 7
	orderSettle  byte = 8
	orderCompare byte = 9
	orderStop    byte = 10
	orderLearner byte = 11 // an orderChange with Learner set
	orderFreeze  byte = 12
	orderConvert byte = 13
	orderFloor   byte = 14 // an orderCreate with Floor; since version 13
)

func appendOrder(b []byte, o *core.Order) []byte {
	switch {
	case o.Create != nil && o.Floor != 0:
		return kv.AppendDescriptor(words(append(b, orderFloor), uint64(o.Floor)), o.Create)
	case o.Create != nil:
		return kv.AppendDescriptor(append(b, orderCreate), o.Create)
	case o.Join != nil:
		return kv.AppendDescriptor(words(append(b, orderJoin), uint64(o.Join.Replica)), o.Join.Descriptor)
	case o.Drop != nil:
		return words(append(b, orderDrop), uint64(o.Drop.Partition), uint64(o.Drop.Replica))
	case o.ChangeReplicas != nil:
		c, kind := o.ChangeReplicas, orderChange
		if c.Learner {
			kind = orderLearner
		}
		b = words(append(b, kind), uint64(c.Partition), uint64(c.Generation), uint64(c.Add), uint64(c.Remove))
		return kv.AppendString(b, c.Reason)
	case o.MoveLeader != nil:
		b = words(append(b, orderMove), uint64(o.MoveLeader.Partition), uint64(o.MoveLeader.To))
		return kv.AppendString(b, o.MoveLeader.Reason)
	case o.Freeze != nil:
		f := o.Freeze
		b = words(append(b, orderFreeze), uint64(f.Partition), uint64(f.Generation), uint64(f.Into))
		return append(b, flag(f.Thaw))
	case o.Convert != nil:
		c := o.Convert
		b = words(append(b, orderConvert), uint64(c.Partition), uint64(c.Lower), uint64(c.Upper), uint64(c.Term))
		return kv.AppendDescriptor(append(b, flag(c.First), flag(c.Damaged)), c.Merged)
	case o.Seal != nil:
		return words(append(b, orderSeal), uint64(o.Seal.Partition), uint64(o.Seal.Generation))
	case o.Settle != nil:
		return appendSettlement(append(b, orderSettle), o.Settle)
	case o.Compare != nil:
		return words(append(b, orderCompare), uint64(o.Compare.Partition), o.Compare.ID)
	case o.Stop != nil:
		return words(append(b, orderStop), uint64(o.Stop.Partition), uint64(o.Stop.Replica))
	case o.Split != nil:
		s := o.Split
		b = words(append(b, orderSplit), uint64(s.Partition), uint64(s.Generation), uint64(s.New))
		return append(kv.AppendBytes(b, s.At), flag(s.ByLoad))
	}
	return b
}

func decodeOrder(d *kv.Decoder) *core.Order {
	o := &core.Order{}
	switch kind := d.Byte(); kind {
	case orderFloor:
		o.Floor = kv.Revision(word(d))
		if o.Floor == 0 {
			d.Fail("the revision floor is 0")
		}
		o.Create = d.Descriptor()
	case orderCreate:
		o.Create = d.Descriptor()
	case orderJoin:
		o.Join = &core.JoinOrder{Replica: kv.ReplicaID(word(d))}
		o.Join.Descriptor = d.Descriptor()
	case orderDrop:
		o.Drop = &core.DropOrder{Partition: kv.PartitionID(word(d)), Replica: kv.ReplicaID(word(d))}
	case orderChange, orderLearner:
		o.ChangeReplicas = &core.ReplicaChange{
			Partition:  kv.PartitionID(word(d)),
			Generation: kv.Generation(word(d)),
			Add:        kv.NodeID(word(d)),
			Remove:     kv.NodeID(word(d)),
		}
		o.ChangeReplicas.Reason = d.String(kv.LocalityBytesMax)
		o.ChangeReplicas.Learner = kind == orderLearner
	case orderMove:
		o.MoveLeader = &core.LeaderMove{
			Partition: kv.PartitionID(word(d)),
			To:        kv.NodeID(word(d)),
			Reason:    d.String(kv.LocalityBytesMax),
		}
	case orderFreeze:
		o.Freeze = &core.FreezeOrder{
			Partition:  kv.PartitionID(word(d)),
			Generation: kv.Generation(word(d)),
			Into:       kv.PartitionID(word(d)),
			Thaw:       decodeFlag(d),
		}
	case orderConvert:
		o.Convert = &core.ConvertOrder{
			Partition: kv.PartitionID(word(d)),
			Lower:     kv.PartitionID(word(d)),
			Upper:     kv.PartitionID(word(d)),
			Term:      kv.Term(word(d)),
			First:     decodeFlag(d),
			Damaged:   decodeFlag(d),
			Merged:    d.Descriptor(),
		}
	case orderSeal:
		o.Seal = &core.SealOrder{Partition: kv.PartitionID(word(d)), Generation: kv.Generation(word(d))}
	case orderCompare:
		o.Compare = &core.CompareOrder{Partition: kv.PartitionID(word(d)), ID: word(d)}
	case orderStop:
		o.Stop = &core.ReplicaRef{Partition: kv.PartitionID(word(d)), Replica: kv.ReplicaID(word(d))}
	case orderSettle:
		o.Settle = decodeSettlement(d)
	case orderSplit:
		o.Split = &core.SplitOrder{
			Partition:  kv.PartitionID(word(d)),
			Generation: kv.Generation(word(d)),
			New:        kv.PartitionID(word(d)),
		}
		o.Split.At = d.Bytes(limits.FullKeyBytesMax)
		o.Split.ByLoad = decodeFlag(d)
	default:
		d.Fail("unknown order kind %d", kind)
	}
	return o
}
