package engine

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/protobuf/proto"
)

func rangeOf(s span) *pb.RangeRequest {
	return &pb.RangeRequest{Key: keyOf(s.from), RangeEnd: keyOf(s.to)}
}

func rowOf(x *mvccpb.KeyValue) row {
	return row{numberOf(x.Key), string(x.Value), x.ModRevision, x.CreateRevision, x.Version}
}

// newRange returns a range at the newest revision. Most ranges end with their region, as the pages of
// a listing do, so that they share cached counts.
func newRange(r *rand.Rand, region span) *pb.RangeRequest {
	part := region.part(r, 2000)
	keys := oneOf(r, region, span{part.from, region.to}, span{part.from, region.to}, part)
	q := rangeOf(keys)
	q.Limit = int64(oneOf(r, 0, 1, 1+r.IntN(200), 1+r.IntN(keys.to-keys.from)))
	q.Serializable, q.KeysOnly, q.CountOnly = r.IntN(3) == 0, r.IntN(4) == 0, r.IntN(6) == 0
	switch r.IntN(12) {
	case 0:
		q.RangeEnd = nil
	case 1:
		q.SortOrder = pb.RangeRequest_DESCEND
	}
	return q
}

// read sends a random range in a random form, and checks the response.
func (s *soak) read(ctx context.Context, r *rand.Rand, region span) {
	n, q := s.reachable(r.Int()), newRange(r, region)
	if oldest, newest := s.revisions.bounds(); r.IntN(4) == 0 {
		q.Revision = max(oldest, s.compacting.Load()-1, newest-r.Int64N(oneOf[int64](r, 3, 300)))
	}
	switch r.IntN(8) {
	case 0:
		s.readTransaction(ctx, n, q, newRange(r, hot))
	case 1:
		s.readStream(ctx, n, q)
	case 2:
		for range 4 { // as Kubernetes lists
			a := s.readRange(ctx, n, q)
			if !a.GetMore() || len(a.Kvs) == 0 || q.SortOrder != pb.RangeRequest_NONE {
				break
			}
			q.Key, q.Revision = append(a.Kvs[len(a.Kvs)-1].Key, 0), cmp.Or(q.Revision, a.Header.Revision)
			s.saw("next page")
		}
	default:
		s.readRange(ctx, n, q)
	}
}

// readRange sends a range and checks the response. It returns nil if the request failed.
func (s *soak) readRange(ctx context.Context, n *node, q *pb.RangeRequest) *pb.RangeResponse {
	observed := s.observed.Load()
	a, err := n.Range(ctx, q)
	if s.succeeded(q, err) {
		s.checkRange(ctx, q, a, a.Header, observed, "range")
	}
	return a
}

func (s *soak) readTransaction(ctx context.Context, n *node, first, second *pb.RangeRequest) {
	observed := s.observed.Load()
	second.Serializable = first.Serializable
	a, err := n.Txn(ctx, &pb.TxnRequest{Success: []*pb.RequestOp{rangeOp(first), rangeOp(second)}})
	if s.succeeded(first, err) {
		s.checkRange(ctx, first, a.Responses[0].GetResponseRange(), a.Header, observed, "range in a transaction")
		s.checkRange(ctx, second, a.Responses[1].GetResponseRange(), a.Header, observed, "range in a transaction")
	}
}

func (s *soak) readStream(ctx context.Context, n *node, q *pb.RangeRequest) {
	observed, a := s.observed.Load(), &pb.RangeResponse{}
	q.SortOrder = pb.RangeRequest_NONE
	stream, err := n.RangeStream(ctx, q)
	for err == nil {
		var part *pb.RangeStreamResponse
		if part, err = stream.Recv(); err == nil {
			proto.Merge(a, part.RangeResponse)
		}
	}
	if err == io.EOF {
		s.checkRange(ctx, q, a, a.Header, observed, "stream")
	} else if q.Revision != 0 || !errors.Is(err, rpctypes.ErrGRPCCompacted) { // a compaction may overtake the later pages
		s.succeeded(q, err)
	}
}

// succeeded reports whether err is nil. An error that nothing explains is a finding.
func (s *soak) succeeded(q *pb.RangeRequest, err error) bool {
	switch {
	case err == nil, transient(err):
	case errors.Is(err, rpctypes.ErrGRPCCompacted) && q.Revision != 0 && q.Revision < s.compacting.Load():
	case errors.Is(err, rpctypes.ErrGRPCFutureRev) && q.Revision != 0 && q.Serializable:
	default:
		s.finding("wrong error", "{%v}: %v", q, err)
	}
	return err == nil
}

// checkRange compares a response with the model. observed is the newest revision that any client had
// seen when the request was sent.
func (s *soak) checkRange(ctx context.Context, q *pb.RangeRequest, a *pb.RangeResponse, h *pb.ResponseHeader, observed int64, form string) {
	wrong := func(kind, format string, args ...any) {
		s.finding(kind, "%s {%v} through node %d, with revision %d: %s", form, q, h.MemberId, h.Revision, fmt.Sprintf(format, args...))
	}
	raise(&s.observed, h.Revision)
	if !q.Serializable && h.Revision < observed || h.Revision < q.Revision {
		wrong("stale revision", "revision %d was observed before", observed)
	}
	at := cmp.Or(q.Revision, h.Revision)
	// A replica that has restarted may be older than the model until it has applied its log again.
	if oldest, _ := s.revisions.bounds(); at < oldest || !s.revisions.await(ctx, at) {
		return
	}
	keys := span{numberOf(q.Key), numberOf(q.RangeEnd)}
	if previous, ok := bytes.CutSuffix(q.Key, []byte{0}); ok {
		keys.from = numberOf(previous) + 1
	} else if q.RangeEnd == nil {
		keys.to = keys.from + 1
	}
	want := s.revisions.rows(keys, at)
	count := int64(len(want))
	more := !q.CountOnly && q.Limit > 0 && count > q.Limit
	if want = shape(want, int(q.Limit), q.SortOrder == pb.RangeRequest_DESCEND, q.KeysOnly); q.CountOnly {
		want = nil
	}
	got := make([]row, len(a.Kvs))
	for i, x := range a.Kvs {
		got[i] = rowOf(x)
	}
	if d := difference(got, want); d != "" {
		wrong("wrong rows", "%s", d)
	} else if a.Count != count || a.More != more {
		wrong("wrong count", "count is %d and more is %t, want %d and %t", a.Count, a.More, count, more)
	}
	for kind, is := range map[string]bool{
		form: true, "serializable": q.Serializable, "linearizable": !q.Serializable, "past revision": at < h.Revision,
		"more": more, "keys only": q.KeysOnly, "count only": q.CountOnly,
	} {
		if is && count > 0 {
			s.saw(kind)
		}
	}
}

// shape applies the options of a read to the rows of the model.
func shape(rows []row, limit int, reverse, keysOnly bool) []row {
	if reverse {
		slices.Reverse(rows)
	}
	if limit > 0 {
		rows = rows[:min(limit, len(rows))]
	}
	for i := 0; keysOnly && i < len(rows); i++ {
		rows[i].value = ""
	}
	return rows
}

// listAndWatch lists keys, and watches them from the next revision, usually through another node. Each
// message must hold all changes up to the revision in its header.
func (s *soak) listAndWatch(ctx context.Context, r *rand.Rand) {
	keys := oneOf(r, hot, span{0, listed.to}, everything.part(r, 5000))
	q, n, previous := rangeOf(keys), s.reachable(r.Int()), r.IntN(2) == 0
	q.Serializable = r.IntN(3) == 0
	upTo := s.readRange(ctx, s.reachable(r.Int()), q).GetHeader().GetRevision()
	if oldest, _ := s.revisions.bounds(); upTo < oldest {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second) // the keys may never change
	defer cancel()
	stream, err := n.Watch(ctx)
	if !s.succeeded(q, err) {
		return
	}
	create := &pb.WatchCreateRequest{Key: q.Key, RangeEnd: q.RangeEnd, StartRevision: upTo + 1, PrevKv: previous}
	_ = stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: create}}) // Recv reports a failure
	for {
		a, err := stream.Recv()
		switch {
		case !s.succeeded(q, err):
			return
		case a.Canceled:
			if a.CompactRevision <= upTo+1 || a.CompactRevision > s.compacting.Load() {
				s.finding("wrong cancellation", "watch {%v} had reached revision %d: %v", create, upTo, a)
			}
			return
		case a.Created:
		case !s.revisions.await(ctx, a.Header.Revision):
			return
		default:
			if d := s.compareEvents(a, keys, upTo, previous); d != "" {
				s.finding("wrong events", "watch {%v} through node %d, from revision %d to %d: %s", create, a.Header.MemberId, upTo, a.Header.Revision, d)
				return
			}
			if upTo = a.Header.Revision; len(a.Events) == 0 {
				s.saw("progress")
				continue
			}
			s.saw("events")
		}
		_ = stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_ProgressRequest{ProgressRequest: &pb.WatchProgressRequest{}}})
	}
}

// compareEvents describes how a message differs from the changes after a revision, or returns "".
func (s *soak) compareEvents(a *pb.WatchResponse, keys span, after int64, previous bool) string {
	if a.Header.Revision < after {
		return "the revision went back"
	}
	var got []row
	for _, e := range a.Events {
		got = append(got, rowOf(e.Kv))
	}
	d := difference(got, s.revisions.changes(keys, after, a.Header.Revision))
	for i := 0; i < len(got) && previous && d == ""; i++ {
		want := s.revisions.rows(span{got[i].key, got[i].key + 1}, got[i].modified-1)
		if old := a.Events[i].PrevKv; old != nil {
			d = difference([]row{rowOf(old)}, want)
		} else if len(want) > 0 && got[i].modified > s.compacting.Load() {
			d = fmt.Sprintf("%v lacks its previous value", got[i])
		}
	}
	return d
}
