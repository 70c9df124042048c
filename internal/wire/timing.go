package wire

import (
	"encoding/binary"
	"math"
	"time"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/kvpb"
)

func appendTiming(b []byte, t *kv.Timing) []byte {
	b = binary.AppendUvarint(b, uint64(t.Node))
	b = appendSpent(b, &t.Spent)
	b = binary.AppendUvarint(b, uint64(len(t.Parts)))
	for i := range t.Parts {
		p := &t.Parts[i]
		b = binary.AppendUvarint(b, uint64(p.Partition))
		b = binary.AppendUvarint(b, uint64(p.Node))
		b = appendMicros(b, p.Elapsed)
		b = appendMicros(b, p.Staged)
		b = appendSpent(b, &p.Spent)
	}
	return b
}

func appendSpent(b []byte, s *kv.Spent) []byte {
	b = appendMicros(b, s.LockWait)
	b = appendMicros(b, s.Draw)
	b = appendMicros(b, s.Consensus)
	return appendMicros(b, s.Storage)
}

func appendMicros(b []byte, d time.Duration) []byte {
	return binary.AppendUvarint(b, uint64(max(d, 0)/time.Microsecond))
}

func decodeTiming(r *reader) *kv.Timing {
	t := &kv.Timing{Node: kv.NodeID(r.Uvarint()), Spent: decodeSpent(r)}
	if n := r.count(); n > 0 {
		t.Parts = make([]kv.PartTiming, 0, n)
		for range n {
			t.Parts = append(t.Parts, kv.PartTiming{
				Partition: kv.PartitionID(r.Uvarint()), Node: kv.NodeID(r.Uvarint()), Elapsed: r.micros(),
				Staged: r.micros(), Spent: decodeSpent(r),
			})
		}
	}
	return t
}

func decodeSpent(r *reader) kv.Spent {
	return kv.Spent{LockWait: r.micros(), Draw: r.micros(), Consensus: r.micros(), Storage: r.micros()}
}

// micros reads a duration in microseconds, and fails if it overflows a time.Duration.
func (r *reader) micros() time.Duration {
	v := r.Uvarint()
	if v > math.MaxInt64/uint64(time.Microsecond) {
		r.fail()
		return 0
	}
	return time.Duration(v) * time.Microsecond
}

func slowMessage(s *kv.SlowRequest) *kvpb.SlowRequest {
	return &kvpb.SlowRequest{
		AtUnixNanos: s.UnixNanos, Request: s.Request, Partition: uint64(s.Partition),
		Key: s.Key, ElapsedNanos: int64(s.Elapsed),
		LockWaitNanos: int64(s.LockWait), DrawNanos: int64(s.Draw),
		ConsensusNanos: int64(s.Consensus), StorageNanos: int64(s.Storage),
		ParticipantsNanos: int64(s.Participants), Error: uint32(s.Error), Client: s.Client,
	}
}

func slowOf(m *kvpb.SlowRequest) kv.SlowRequest {
	return kv.SlowRequest{
		UnixNanos: m.GetAtUnixNanos(), Request: m.GetRequest(), Partition: kv.PartitionID(m.GetPartition()),
		Key: m.GetKey(), Client: m.GetClient(),
		Elapsed: time.Duration(m.GetElapsedNanos()), Participants: time.Duration(m.GetParticipantsNanos()),
		Error: kv.Kind(min(m.GetError(), math.MaxUint8)),
		Spent: kv.Spent{
			LockWait: time.Duration(m.GetLockWaitNanos()), Draw: time.Duration(m.GetDrawNanos()),
			Consensus: time.Duration(m.GetConsensusNanos()), Storage: time.Duration(m.GetStorageNanos()),
		},
	}
}
