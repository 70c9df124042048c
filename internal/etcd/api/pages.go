package api

import (
	"context"
	"errors"
	"sync"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/kvd-db/kvd/internal/resource/memory"
	"github.com/kvd-db/kvd/kv"
)

// rangeRequest holds a store request and its range in one allocation.
type rangeRequest struct {
	kv.RevisionedRequest
	keys kv.Range
}

// A listing estimates its size from its first page, and drops that page if it must then wait for
// memory (rule M3). While more than fullFirstPagesMax listings are in progress, the first page is
// therefore only a sample. Otherwise a crowd would read gigabytes before any listing could finish.
const (
	fullFirstPagesMax = 4
	samplePageBytes   = 64 << 10
)

// mayBeLong reports whether the range is a listing that may take several pages.
func (q *rangeRequest) mayBeLong() bool {
	k := &q.keys
	return len(k.End) > 0 && !k.CountOnly && (k.Limit == 0 || k.Limit > shortKeysMax) && q.plain()
}

// pages reads a range page by page at a single revision, and calls each for every page. It returns
// the first response, which has the total count, and whether more keys exist beyond the limit.
func (s *kvService) pages(
	ctx context.Context, r *pb.RangeRequest, bytes int, each func(*kv.Result) error,
) (head *kv.Response, more bool, err error) {
	left, found := r.Limit, int64(0)
	for at := (kv.Range{}); ; {
		q := &rangeRequest{} // not reused, because the node may still be reading the previous request
		if head == nil {
			s.server.space.fillRange(&q.keys, r)
			q.keys.Bytes = bytes
			if bytes == 0 && q.mayBeLong() {
				defer s.listings.Add(-1)
				listings := s.listings.Add(1)
				if listings > fullFirstPagesMax && !memory.CallOf(ctx).HoldsBulk() {
					q.keys.Bytes = samplePageBytes
				}
			}
		} else {
			q.keys = at
		}
		// An explicit page size makes the leader pace the read as a listing. As a scan it would take a
		// second per page on busy CPUs, while other requests wait for the memory of the whole response.
		if q.keys.Bytes == 0 && q.mayBeLong() && memory.CallOf(ctx).HoldsBulk() {
			q.keys.Bytes = kv.ScanPageBytesMax
		}
		q.Range = &q.keys
		q.Local = r.Serializable
		a, err := s.page(ctx, q, head != nil)
		if err != nil {
			return nil, false, err
		}
		page := &a.Revisioned.Result
		if head == nil {
			head = a
		}
		if err := each(page); err != nil {
			return nil, false, err
		}
		left, found = left-int64(len(page.Rows)), found+int64(len(page.Rows))
		if page.Resume == nil || r.Limit > 0 && left <= 0 {
			if head != a { // use the count, since a later page cannot tell whether live keys follow
				return head, head.Revisioned.Result.Count > found, nil
			}
			return head, page.More || page.Resume != nil, nil
		}
		at = q.keys
		at.Limit = max(left, 0)
		at.Bytes = bytes
		at.Uncounted = true
		if at.Descending {
			at.End = page.Resume
		} else {
			at.Key = page.Resume
		}
		if at.Revision == 0 {
			at.Revision = a.Revisioned.Revision
		}
	}
}

// The limits of a short listing. The leader prioritizes reads of up to view.ShortScanKeysMax keys
// over long scans.
const (
	shortKeysMax  = 128
	shortBytesMax = 32 << 10
)

// short tries to read a range that has no limit as a single short page, and returns nil if the
// range is larger. Otherwise a listing of a few keys would queue behind full scans.
func (s *kvService) short(ctx context.Context, r *pb.RangeRequest) (*pb.RangeResponse, error) {
	if len(r.RangeEnd) == 0 || r.Limit > 0 || r.CountOnly {
		return nil, nil
	}
	q := &rangeRequest{}
	k := &q.keys
	s.server.space.fillRange(k, r)
	if !q.plain() {
		return nil, nil
	}
	q.Range = k
	q.Local = r.Serializable
	k.Limit = shortKeysMax
	k.Bytes = shortBytesMax
	k.Uncounted = true
	a, err := s.server.ask(ctx, &q.RevisionedRequest)
	if r.Revision <= 0 && errors.Is(err, rpctypes.ErrGRPCCompacted) ||
		err == nil && (a.Revisioned.Result.Resume != nil || a.Revisioned.Result.More) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	answer := newRangeResponse(&a.Revisioned.Result)
	s.server.fill(&answer.header, a)
	return &answer.response, nil
}

// plain reports whether the range is sorted by key and has no filters.
func (q *rangeRequest) plain() bool {
	k := &q.keys
	return k.Sort == kv.SortKey && k.ModMin|k.ModMax|k.CreateMin|k.CreateMax == 0
}

// whole reads a range whose paginated read was overtaken by a compaction. Restarting could fail
// forever, so it sends a transaction, which reads from a single engine snapshot. The response has
// exactly one result.
func (s *kvService) whole(ctx context.Context, r *pb.RangeRequest) (*kv.Response, error) {
	var keys kv.Range
	s.server.space.fillRange(&keys, r)
	q := &kv.RevisionedRequest{Transaction: &kv.Transaction{Then: []kv.Operation{{Range: &keys}}}}
	ask := s.server.options.Store.Ask
	if r.Serializable {
		ask = s.server.readSerializable
	}
	a, err := s.server.observeResponse(ask(ctx, q))
	if err == nil && len(a.Revisioned.Results) != 1 {
		return nil, status(errIncompleteResponse)
	}
	return a, err
}

// localPageKeysMin is the page size from which it pays to request the rows and the count
// separately.
const localPageKeysMin = 100

// canReadLocally reports whether the rows should be read from this node's replica. That is safe for
// an explicit revision, whose rows never change.
func (q *rangeRequest) canReadLocally() bool {
	k := &q.keys
	return !q.Local && k.Revision != 0 && len(k.End) > 0 && !k.CountOnly &&
		(k.Limit == 0 || k.Limit >= localPageKeysMin) && q.plain()
}

// page reads one page. If possible, it takes the rows from this node's replica, which avoids
// transferring them from the leader. The leader still confirms that the revision is readable, and
// supplies the count and the newest revision. checked means that it has already done so for an
// earlier page of the same request.
func (s *kvService) page(ctx context.Context, q *rangeRequest, checked bool) (*kv.Response, error) {
	if !q.canReadLocally() {
		return s.server.ask(ctx, &q.RevisionedRequest)
	}
	rows := &rangeRequest{keys: q.keys}
	rows.Range = &rows.keys
	rows.Local = true
	rows.keys.Uncounted = true
	var here *kv.Response
	var missing *kv.Error
	var reading sync.WaitGroup
	reading.Go(func() { here, missing = s.server.options.Store.Ask(ctx, &rows.RevisionedRequest) })
	var a *kv.Response
	var err error
	if !checked {
		count := &rangeRequest{keys: q.keys}
		count.Range = &count.keys
		count.keys.CountOnly = true
		a, err = s.server.ask(unmetered(ctx), &count.RevisionedRequest) // the client has asked only for a page
	}
	reading.Wait()
	switch {
	case err != nil:
		return nil, err
	case missing != nil || here.Revisioned == nil: // no local replica, or it lacks the revision
		return s.server.ask(ctx, &q.RevisionedRequest)
	case checked:
		return here, nil
	}
	answer := *a.Revisioned
	found := &here.Revisioned.Result
	answer.Result.Rows = found.Rows
	answer.Result.Resume = found.Resume
	answer.Result.More = found.Resume == nil && answer.Result.Count > int64(len(found.Rows))
	return &kv.Response{Term: a.Term, Revisioned: &answer}, nil
}
