package node

import (
	"time"

	"github.com/kvd-db/kvd/internal/core"
	"github.com/kvd-db/kvd/kv"
)

func appendReport(b []byte, r *core.Report) []byte {
	flags := flag(r.Complete) | flag(r.Draining)<<1 | flag(r.DiskFull)<<2 | flag(r.DiskSlow)<<3 |
		flag(r.Resting)<<4 | flag(len(r.Charges) > 0)<<5 | flag(len(r.RoundTrips) > 0)<<6 |
		flag(len(r.Unfinished) > 0)<<7
	b = words(append(b, flags), uint64(r.Loop), uint64(r.Loops), uint64(r.Bytes), uint64(r.Replicas))
	b = appendRefs(appendRefs(b, r.Held), r.Damaged)
	b = words(b, uint64(len(r.Leaders)))
	for _, l := range r.Leaders {
		b = words(b, uint64(l.Partition), uint64(l.Term), uint64(l.Applied))
		b = words(b, uint64(l.Keys), uint64(l.Bytes), uint64(l.Garbage))
		has := flag(l.Descriptor != nil) | flag(l.Stored != 0)<<1 | flag(l.History != 0)<<2
		b = append(b, has|flag(l.Kept)<<3|flag(l.Copied)<<4)
		if l.Descriptor != nil {
			b = kv.AppendDescriptor(b, l.Descriptor)
		}
		if l.Stored != 0 {
			b = words(b, uint64(l.Stored))
		}
		if l.History != 0 {
			b = words(b, uint64(l.History))
		}
	}
	b = appendRoundTrips(appendCharges(b, r.Charges), r.RoundTrips)
	if len(r.Unfinished) > 0 {
		b = appendRefs(b, r.Unfinished)
	}
	return b
}

// appendRoundTrips encodes round trips in microseconds, or nothing if there are none.
func appendRoundTrips(b []byte, trips []kv.RoundTrip) []byte {
	if len(trips) == 0 {
		return b
	}
	b = words(b, uint64(len(trips)))
	for _, t := range trips {
		b = words(b, uint64(t.Node), uint64(t.Time/time.Microsecond))
	}
	return b
}

func decodeRoundTrips(d *kv.Decoder) (trips []kv.RoundTrip) {
	for i := range d.Count(reportEntriesMax, 2) {
		t := kv.RoundTrip{Node: kv.NodeID(word(d))}
		t.Time = time.Duration(d.Uvarint(uint64(kv.RoundTripMax/time.Microsecond))) * time.Microsecond
		if i > 0 && t.Node <= trips[i-1].Node {
			d.Fail("the round trips are not sorted by node")
		}
		trips = append(trips, t)
	}
	return trips
}

func appendRefs(b []byte, refs []core.ReplicaRef) []byte {
	b = words(b, uint64(len(refs)))
	for _, x := range refs {
		b = words(b, uint64(x.Partition), uint64(x.Replica))
	}
	return b
}

func decodeReport(d *kv.Decoder) *core.Report {
	flags := d.Byte()
	r := &core.Report{
		Complete: flags&1 != 0,
		Draining: flags&2 != 0,
		DiskFull: flags&4 != 0,
		DiskSlow: flags&8 != 0,
		Resting:  flags&16 != 0,
	}
	r.Loop, r.Loops = loopOf(d)
	r.Bytes = int64(word(d))
	r.Replicas = int(d.Uvarint(reportEntriesMax))
	r.Held = decodeRefs(d)
	r.Damaged = decodeRefs(d)
	for range d.Count(reportEntriesMax, 7) {
		l := core.LeaderReport{
			Partition: kv.PartitionID(word(d)), Term: kv.Term(word(d)),
			Applied: kv.LogIndex(word(d)), Keys: int64(word(d)), Bytes: int64(word(d)), Garbage: int64(word(d)),
		}
		has := d.Byte()
		l.Kept = has&8 != 0
		l.Copied = has&16 != 0
		if has&1 != 0 {
			l.Descriptor = d.Descriptor()
		}
		if has&2 != 0 {
			l.Stored = int64(word(d))
		}
		if has&4 != 0 {
			l.History = int64(word(d))
		}
		r.Leaders = append(r.Leaders, l)
	}
	if flags&32 != 0 {
		r.Charges = decodeCharges(d)
	}
	if flags&64 != 0 {
		r.RoundTrips = decodeRoundTrips(d)
	}
	if flags&128 != 0 {
		r.Unfinished = decodeRefs(d)
	}
	return r
}

func decodeRefs(d *kv.Decoder) (refs []core.ReplicaRef) {
	for range d.Count(reportEntriesMax, 2) {
		refs = append(refs, core.ReplicaRef{Partition: kv.PartitionID(word(d)), Replica: kv.ReplicaID(word(d))})
	}
	return refs
}
