package replication

import (
	"encoding/binary"

	"go.etcd.io/raft/v3"

	"github.com/kvd-db/kvd/kv"
)

// readQueue holds the ReadIndex requests that wait for a quorum to confirm the leader (L19).
type readQueue struct {
	group   *Group
	queued  []uint64   // requests not yet passed to Raft
	batches [][]uint64 // requests passed to Raft, one non-empty batch per ReadIndex call
	seq     uint64     // sequence number of the latest batch
}

func (q *readQueue) end() {
	q.queued = nil
	q.batches = nil
}

// pending returns the number of requests that are not confirmed yet.
func (q *readQueue) pending() int {
	n := len(q.queued)
	for _, batch := range q.batches {
		n += len(batch)
	}
	return n
}

// ReadIndex requests confirmation of leadership from a quorum, which needs no clock (L19). The
// result is delivered to Env.ReadReady with ctx. If the leadership ends first, the request is
// dropped and the caller must retry. ReadIndex returns false if the replica is not a serving
// leader.
func (g *Group) ReadIndex(ctx uint64) bool {
	if !g.Serves() {
		return false
	}
	g.lead.reads.queued = append(g.lead.reads.queued, ctx)
	g.wake()
	g.markDirty()
	return true
}

// issue passes the queued ReadIndex requests to Raft as a single batch (L19).
func (q *readQueue) issue() {
	g := q.group
	if len(q.queued) == 0 || !g.Serves() {
		return
	}
	q.seq++
	q.batches = append(q.batches, q.queued)
	q.queued = nil
	g.rn.ReadIndex(readContext(g.status.term, q.seq))
}

// confirm reports the requests that a quorum has confirmed to Env.ReadReady.
func (q *readQueue) confirm(rs raft.ReadState) {
	g := q.group
	term, seq, ok := parseReadContext(rs.RequestCtx)
	if !ok || term != g.status.term || g.status.role != Leader {
		return
	}
	// A ReadIndex result also completes all earlier batches, in order.
	first := q.seq - uint64(len(q.batches)) + 1
	for ; first <= seq && len(q.batches) > 0; first++ {
		for _, ctx := range q.batches[0] {
			g.set.env.ReadReady(g, ctx, kv.LogIndex(rs.Index))
		}
		q.batches = q.batches[1:]
	}
}

func readContext(t kv.Term, seq uint64) []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, uint64(t)), seq)
}

func parseReadContext(b []byte) (kv.Term, uint64, bool) {
	if len(b) != 16 {
		return 0, 0, false
	}
	return kv.Term(binary.BigEndian.Uint64(b)), binary.BigEndian.Uint64(b[8:]), true
}
