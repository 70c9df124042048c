package partition

import (
	"encoding/binary"
	"fmt"
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/partition/view"
	"github.com/kvd-db/kvd/txn"
)

// benchSink records a partition's effects, and completes them only in turn.
type benchSink struct {
	last     *view.Task
	p        *Partition
	tokens   []uint64
	spare    []uint64
	observed kv.Timestamp
	replies  int
	reads    int
}

func (s *benchSink) RequestTimestamp(_ *Partition, token uint64) { s.tokens = append(s.tokens, token) }

func (s *benchSink) Call(*Partition, uint64, kv.PartitionID, *kv.Request) {
}

func (s *benchSink) Read(t *view.Task) {
	s.reads++
	s.last = t
}
func (s *benchSink) Farthest() time.Duration                          { return 0 }
func (s *benchSink) Reply(_ RequestID, _ *kv.Response, err *kv.Error) { s.replies++ }
func (s *benchSink) Closed(*Partition, kv.Timestamp)                  {}
func (s *benchSink) Propose(*Partition)                               {}
func (s *benchSink) Leads(kv.PartitionID) bool                        { return false }
func (s *benchSink) ApplyNow(*Partition)                              {}
func (s *benchSink) Now() kv.Instant                                  { return 0 }
func (s *benchSink) Observed() kv.Timestamp                           { return s.observed }

func benchPartition() *benchSink {
	s := &benchSink{observed: kv.MakeTimestamp(1<<40, 0)}
	s.p = New(testPartition, Options{}, s)
	s.p.Lead(2, &kv.Descriptor{Partition: testPartition, Span: kv.Span{Start: kv.Key("a"), End: kv.Key("z")}}, 0, 0)
	s.p.ReadDone(s.last, &view.Result{Restored: &view.Restored{}}) // completes the new leader's scan for locks
	return s
}

// turn runs one event-loop iteration: it delivers all timestamps, then proposes, commits and
// applies.
func (s *benchSink) turn(index kv.LogIndex) {
	asked := s.tokens
	s.tokens = s.spare[:0] // timestamps requested from now on arrive in the next iteration
	for _, token := range asked {
		s.observed++
		s.p.DeliverTimestamp(token, s.observed)
	}
	s.spare = asked
	for s.p.TakeProposal(1<<20) != nil {
		s.p.Committed(2, index)
	}
	s.p.Applied(index, 0, 0)
}

// BenchmarkPut measures the leader's work for a blind put, with several batch sizes. The puts write
// either 100,000 different keys or a single one.
func BenchmarkPut(b *testing.B) {
	value := make([]byte, 100)
	for _, size := range []int{1, 64, 1024} {
		for _, hot := range []bool{false, true} {
			b.Run(fmt.Sprintf("turn=%d/hot=%v", size, hot), func(b *testing.B) {
				s := benchPartition()
				reqs := make([]kv.Request, b.N)
				commits := make([]kv.Commit, b.N)
				writes := make([]kv.Write, b.N)
				for i := range reqs {
					k := i * 7919 % 100_000
					if hot {
						k = 0
					}
					writes[i] = kv.Write{Kind: kv.WritePut, Key: fmt.Appendf(nil, "key%016d", k), Value: value}
					commits[i] = kv.Commit{Term: 2, AsOf: s.observed - 1, Writes: writes[i : i+1]}
					binary.BigEndian.PutUint64(commits[i].ID[:], uint64(i)*0x9E3779B97F4A7C15)
					commits[i].ID[15] = 1
					reqs[i].Commit = &commits[i]
				}
				b.ReportAllocs()
				b.ResetTimer()
				index := kv.LogIndex(1)
				for i := range reqs {
					s.p.Request(RequestID(i+1), &reqs[i])
					if i%size == size-1 {
						index++
						s.turn(index)
					}
				}
				for s.replies < b.N {
					index++
					s.turn(index)
				}
			})
		}
	}
}

// BenchmarkStrongRead measures a read of one key without in-flight writes.
func BenchmarkStrongRead(b *testing.B) {
	s := benchPartition()
	req := &kv.Request{Read: &kv.Read{Keys: []kv.Key{kv.Key("key")}}}
	b.ReportAllocs()
	for b.Loop() {
		s.p.Request(1, req)
	}
}

// BenchmarkExecute measures the reader pool's work for a strong read of one key, and for a read at
// a timestamp, which must also check the GC threshold.
func BenchmarkExecute(b *testing.B) {
	w := newWorld(b, Options{})
	w.observed = 5
	w.lead(2)
	for i := range 1000 {
		q := &kv.Commit{ID: kv.TxID{1, byte(i >> 8), byte(i)}, Term: 2, AsOf: 1, Writes: []kv.Write{{Kind: kv.WritePut, Key: fmt.Appendf(nil, "key%d", i), Value: make([]byte, 100)}}}
		w.p.Request(RequestID(i), &kv.Request{Commit: q})
	}
	w.quiesce()
	for _, at := range []kv.Timestamp{txn.Strong, w.observed} {
		b.Run("at="+stamp(at), func(b *testing.B) {
			task := &view.Task{Partition: testPartition, Read: &kv.Read{Keys: []kv.Key{kv.Key("key500")}}, At: at}
			b.ReportAllocs()
			for b.Loop() {
				if res := w.execute(task); len(res.Response.Rows) != 1 {
					b.Fatal(res)
				}
			}
		})
	}
}
