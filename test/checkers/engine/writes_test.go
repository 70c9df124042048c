package engine

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
)

// putsMax leaves room for further operations among the 128 of a transaction.
const putsMax = 120

// writer sends one etcd transaction at a time. Each one tests and increments the version of the
// writer's own key, so it can be repeated until its outcome is known, and creates exactly one revision.
type writer struct {
	key     []byte
	version int64
}

func putOp(key []byte, value string) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: key, Value: []byte(value)}}}
}

func rangeOp(q *pb.RangeRequest) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: q}}
}

// write applies an edit to the revisioned keyspace and to its model, and returns the revision. The
// transaction ends with the given ranges.
func (s *soak) write(r *rand.Rand, e edit, ranges ...*pb.RangeRequest) (revision int64) {
	w := <-s.writers
	defer func() { s.writers <- w }()
	q := &pb.TxnRequest{
		Compare: []*pb.Compare{{Key: w.key, Target: pb.Compare_VERSION, TargetUnion: &pb.Compare_Version{Version: w.version}}},
		Success: []*pb.RequestOp{putOp(w.key, "")},
	}
	w.version++
	if e.value == "" {
		q.Success = append(q.Success, &pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: &pb.DeleteRangeRequest{Key: keyOf(e.from), RangeEnd: keyOf(e.to)}}})
	}
	for key := e.from; key < e.to && e.value != ""; key++ {
		q.Success = append(q.Success, putOp(keyOf(key), e.value))
	}
	for _, x := range ranges {
		q.Success = append(q.Success, rangeOp(x))
	}
	a, revision := s.commit(r.Int(), w, q)
	ctx, cancel := context.WithTimeout(s.ctx, waitMax)
	defer cancel()
	if !s.revisions.await(ctx, revision-1) || !s.revisions.apply(revision, e) {
		s.abort("a write got revision %d, which repeats a revision or follows one that no write got", revision)
	}
	if s.ctx.Err() != nil || !a.Succeeded {
		return revision
	}
	if d := a.Responses[1].GetResponseDeleteRange(); d != nil {
		if want := len(s.revisions.rows(e.span, revision-1)); d.Deleted != int64(want) {
			s.finding("wrong deletion", "revision %d deleted %d keys of %v, want %d", revision, d.Deleted, e.span, want)
		}
	}
	for i, x := range a.Responses[len(a.Responses)-len(ranges):] {
		s.checkRange(ctx, ranges[i], x.GetResponseRange(), a.Header, revision, "range in a write")
	}
	return revision
}

// commit repeats a writer's transaction until it has been applied. The response has not succeeded if
// an earlier attempt was applied instead.
func (s *soak) commit(choice int, w *writer, q *pb.TxnRequest) (a *pb.TxnResponse, revision int64) {
	attempts := 0
	s.retry("an etcd transaction", func(ctx context.Context) (err error) {
		attempts++
		n := s.reachable(choice/2 + attempts)
		if a, err = n.Txn(ctx, q); err != nil || a.Succeeded {
			revision = a.GetHeader().GetRevision()
			return err
		}
		own, err := n.Range(ctx, &pb.RangeRequest{Key: w.key})
		if err != nil {
			return err
		}
		if attempts == 1 || len(own.Kvs) != 1 || own.Kvs[0].Version != w.version {
			return fmt.Errorf("attempt %d of write %d failed its comparison, and the writer's key is %v", attempts, w.version, own.Kvs)
		}
		revision = own.Kvs[0].ModRevision
		return nil
	})
	raise(&s.observed, revision)
	return a, revision
}

// retry repeats a call until it succeeds. The timeout starts short, because the node may be paused,
// and doubles, because the machine may be slow.
func (s *soak) retry(what string, call func(context.Context) error) {
	for timeout, end := time.Second, time.Now().Add(waitMax); s.ctx.Err() == nil; time.Sleep(20 * time.Millisecond) {
		ctx, cancel := context.WithTimeout(s.ctx, timeout)
		begun := time.Now()
		err := call(ctx)
		if cancel(); err == nil {
			return
		}
		if !transient(err) || time.Now().After(end) {
			s.abort("%s: %v", what, err)
		}
		timeout = max(timeout, 2*time.Since(begun))
	}
}

// compact compacts the history at a revision.
func (s *soak) compact(r *rand.Rand, revision int64) {
	raise(&s.compacting, revision)
	choice := r.Int()
	s.retry("a compaction", func(ctx context.Context) error {
		_, err := s.reachable(choice).Compact(ctx, &pb.CompactionRequest{Revision: revision})
		if err == nil {
			s.saw("compaction")
		} else if errors.Is(err, rpctypes.ErrGRPCCompacted) { // by an earlier attempt, or by another client
			return nil
		}
		return err
	})
}

// fill writes all keys of a span, in concurrent transactions.
func (s *soak) fill(r *rand.Rand, keys span) {
	const workers = 20
	together(r, workers, func(r *rand.Rand, worker int) {
		for from := keys.from + worker*putsMax; from < keys.to; from += workers * putsMax {
			s.write(r, edit{span{from, min(from+putsMax, keys.to)}, newValue(r)})
		}
	})
}

// writeAndCount sends a transaction that counts keys after its own edit.
func (s *soak) writeAndCount(_ context.Context, r *rand.Rand) {
	q := newRange(r, oneOf(r, hot, span{hot.from, listed.to}))
	q.Serializable, q.CountOnly = false, true
	s.write(r, newEdit(r, hot), q)
}

// writeAndRead sends a transaction that reads its own edit. The nodes keep the versions that a write
// returned for 90 s, which stops garbage collection, so this is left for the end of a run.
func (s *soak) writeAndRead(_ context.Context, r *rand.Rand) {
	region := oneOf(r, hot, listed)
	s.write(r, newEdit(r, region), newRange(r, region))
}

// writeAndCompact compacts the history at the revision of a new write.
func (s *soak) writeAndCompact(_ context.Context, r *rand.Rand) {
	s.compact(r, s.write(r, edit{hot.part(r, 20), newValue(r)}))
}
