package etcdapi

import (
	"context"
	"errors"
	"sync"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/kvd-db/kvd/kv"
)

// rangeQuestion is a question with its range in one piece of memory.
type rangeRequest struct {
	kv.Revised
	keys kv.Range
}

// pages reads a range page by page, all at one revision. It returns the first answer, which has the count, and whether there
// is more than the limit allows.
func (s *kvService) pages(ctx context.Context, r *pb.RangeRequest, bytes int, each func(*kv.Result) error) (head *kv.Response, more bool, err error) {
	left, found := r.Limit, int64(0)
	for at := (kv.Range{}); ; {
		q := &rangeRequest{} // a new one for each page: the node may still read the last one
		if head == nil {
			s.server.space.fillRange(&q.keys, r)
			q.keys.Bytes = bytes
		} else {
			q.keys = at
		}
		q.Range, q.Local = &q.keys, r.Serializable
		a, err := s.page(ctx, q, head != nil)
		if err != nil {
			return nil, false, err
		}
		page := &a.Revised.Result
		if head == nil {
			head = a
		}
		if err := each(page); err != nil {
			return nil, false, err
		}
		left, found = left-int64(len(page.Rows)), found+int64(len(page.Rows))
		if page.Resume == nil || r.Limit > 0 && left <= 0 {
			if head != a { // a later page does not know whether what follows it was deleted
				return head, head.Revised.Result.Count > found, nil
			}
			return head, page.More || page.Resume != nil, nil
		}
		at = q.keys
		at.Limit, at.Uncounted = max(left, 0), true
		if at.Descending {
			at.End = page.Resume
		} else {
			at.Key = page.Resume
		}
		if at.Revision == 0 {
			at.Revision = a.Revised.Revision
		}
	}
}

// The size of a listing that counts as short. view.ShortScanKeysMax is the most that the leader reads
// ahead of long scans.
const (
	shortKeysMax  = 128
	shortBytesMax = 32 << 10
)

// short tries to read a range without a limit as one short page, and returns nil if it has more. A
// listing of a few keys would otherwise queue behind the listings of everything.
func (s *kvService) short(ctx context.Context, r *pb.RangeRequest) (*pb.RangeResponse, error) {
	if len(r.RangeEnd) == 0 || r.Limit > 0 || r.CountOnly {
		return nil, nil
	}
	q := &rangeRequest{}
	k := &q.keys
	if s.server.space.fillRange(k, r); !q.plain() {
		return nil, nil
	}
	q.Range, q.Local = k, r.Serializable
	k.Limit, k.Bytes, k.Uncounted = shortKeysMax, shortBytesMax, true
	a, err := s.server.ask(ctx, &q.Revised)
	if r.Revision <= 0 && errors.Is(err, rpctypes.ErrGRPCCompacted) || err == nil && (a.Revised.Result.Resume != nil || a.Revised.Result.More) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	answer := newRangeResponse(&a.Revised.Result)
	s.server.fill(&answer.header, a)
	return &answer.response, nil
}

// plain reports whether the keys are wanted in their own order, without filters.
func (q *rangeRequest) plain() bool {
	k := &q.keys
	return k.Sort == kv.SortKey && k.ModMin|k.ModMax|k.CreateMin|k.CreateMax == 0
}

// whole reads a range whose pages were overtaken by a compaction. Starting again could fail for ever,
// so it asks for a transaction, which is read from one engine snapshot. It has one result.
func (s *kvService) whole(ctx context.Context, r *pb.RangeRequest) (*kv.Response, error) {
	var keys kv.Range
	s.server.space.fillRange(&keys, r)
	q := &kv.Revised{Transaction: &kv.Transaction{Then: []kv.Operation{{Range: &keys}}}}
	ask := s.server.options.Store.Ask
	if r.Serializable {
		ask = s.server.replicaFirst
	}
	a, err := s.server.observeResponse(ask(ctx, q))
	if err == nil && len(a.Revised.Results) != 1 {
		return nil, status(errIncompleteResponse)
	}
	return a, err
}

// nearPageMin is from how many keys on it pays to ask for the rows and for their count apart.
const localPageKeysMin = 100

// near reports whether the rows may come from any replica: those of a named revision never change.
func (q *rangeRequest) canReadLocally() bool {
	k := &q.keys
	return !q.Local && k.Revision != 0 && len(k.End) > 0 && !k.CountOnly && (k.Limit == 0 || k.Limit >= localPageKeysMin) && q.plain()
}

// page asks for one page. If it can, it takes the rows from this node's replica, which spares them the way from the leader. The leader says
// whether the revision can be read, how many keys there are, and which revision is the newest: unless it has said so for an earlier page
// of the same request.
func (s *kvService) page(ctx context.Context, q *rangeRequest, checked bool) (*kv.Response, error) {
	if !q.canReadLocally() {
		return s.server.ask(ctx, &q.Revised)
	}
	rows := &rangeRequest{keys: q.keys}
	rows.Range, rows.Local, rows.keys.Uncounted = &rows.keys, true, true
	var here *kv.Response
	var missing *kv.Error
	var reading sync.WaitGroup
	reading.Go(func() { here, missing = s.server.options.Store.Ask(ctx, &rows.Revised) })
	var a *kv.Response
	var err error
	if !checked {
		count := &rangeRequest{keys: q.keys}
		count.Range, count.keys.CountOnly = &count.keys, true
		a, err = s.server.ask(ctx, &count.Revised)
	}
	reading.Wait()
	switch {
	case err != nil:
		return nil, err
	case missing != nil || here.Revised == nil: // this replica does not have the revision yet, or there is none here
		return s.server.ask(ctx, &q.Revised)
	case checked:
		return here, nil
	}
	answer := *a.Revised
	found := &here.Revised.Result
	answer.Result.Rows, answer.Result.Resume = found.Rows, found.Resume
	answer.Result.More = found.Resume == nil && answer.Result.Count > int64(len(found.Rows))
	return &kv.Response{Term: a.Term, Revised: &answer}, nil
}
