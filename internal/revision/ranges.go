package revision

import (
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
	"github.com/kvd-db/kvd/partition/view"
)

// rangeLook reads a range from the engine at a revision. All changes to the range up to that
// revision must be applied.
type rangeLook struct {
	q      *kv.Range
	at     kv.Revision
	newest kv.Revision // the revision reported in the response
	growth growth      // of the range, up to at
}

// pageKeysMax is the largest page that is read without yielding to other work.
const pageKeysMax = 1000

// Length returns the range's scheduling class, based on its limit and on whether it needs counting,
// sorting or filtering.
func (x *rangeLook) Length() view.Length {
	switch n := x.q.Limit; {
	case len(x.q.End) == 0, n > 0 && n <= view.ShortScanKeysMax && plain(x.q) && x.q.Uncounted:
		return view.Short
	case n > 0 && n <= pageKeysMax && plain(x.q):
		return view.Long
	case (n > 0 || x.q.Bytes > 0) && plain(x.q): // pages or a stream, as Kubernetes lists
		return view.Listing
	}
	return view.Scan
}

// Execute reads the range from the engine and builds the response.
func (x *rangeLook) Execute(t *view.Task, r *mvcc.Reader) *view.Result {
	oldest, refused := oldestStored(r, t.Partition)
	if refused != nil {
		return view.Failed(refused)
	}
	// A read of the current state must not fail because a compaction has overtaken it. The oldest
	// revision left was committed while the read was in progress, so it is linearizable too.
	if x.at < oldest {
		if x.q.Revision != 0 {
			return view.Failed(compacted(x.at, oldest))
		}
		x.growth = growth{}
		x.at = oldest
		x.newest = max(x.newest, oldest) // compacted since the request arrived; read the oldest revision left
	}
	result, err := x.read(r)
	if err != nil {
		return view.Failed(err)
	}
	return x.answer(t, result)
}

func (x *rangeLook) answer(t *view.Task, result kv.Result) *view.Result {
	return &view.Result{Response: &kv.Response{
		Term:       t.Term,
		Revisioned: &kv.RevisedAnswer{Revision: x.newest, Result: result},
	}}
}

// ExecuteCached reads a single key from the version cache. It returns false for a range or on a
// cache miss.
func (x *rangeLook) ExecuteCached(t *view.Task, n mvcc.Newest) (*view.Result, bool) {
	if len(x.q.End) != 0 {
		return nil, false
	}
	if gc, ok := n.GCThreshold(t.Partition); !ok || kv.Timestamp(x.at) <= gc {
		return nil, false
	}
	v, ok := n.Get(x.q.Key, kv.Timestamp(x.at))
	if !ok {
		return nil, false
	}
	n.CountHits(1)
	result, err := x.single(&v, true)
	if err != nil {
		return view.Failed(err), true
	}
	return x.answer(t, result), true
}

// checkStored rejects a revision whose versions may have been garbage collected.
func checkStored(r *mvcc.Reader, p kv.PartitionID, at kv.Revision) *kv.Error {
	oldest, err := oldestStored(r, p)
	if err == nil && at != 0 && at < oldest {
		return compacted(at, oldest)
	}
	return err
}

// oldestStored returns the oldest revision that garbage collection has left complete, or 0 if all
// revisions are complete.
func oldestStored(r *mvcc.Reader, p kv.PartitionID) (kv.Revision, *kv.Error) {
	gc, ok := r.GCThreshold(p)
	switch {
	case !ok:
		return 0, replicaRemoved(p)
	case gc == 0:
		return 0, nil
	}
	return kv.Revision(gc) + 1, nil // the GC threshold is one below the compacted revision; see thresholdOf
}

func replicaRemoved(p kv.PartitionID) *kv.Error {
	return kv.Errorf(kv.Unavailable,
		"this node no longer has a replica of partition %d; send the request to another node", p)
}

func (x *rangeLook) read(r *mvcc.Reader) (kv.Result, error) {
	span := x.q.Span()
	switch {
	case len(x.q.End) == 0:
		v, ok, err := r.Get(x.q.Key, kv.Timestamp(x.at))
		if err != nil {
			return kv.Result{}, err
		}
		return x.single(&v, ok)
	case x.q.CountOnly:
		n, err := x.growth.count(r, span, x.at)
		if err == nil {
			r.RememberCount(span, kv.Timestamp(x.at), n)
		}
		return kv.Result{Count: n}, err
	case plain(x.q):
		return x.page(r, span)
	}
	return x.sorted(r, span)
}

func (x *rangeLook) single(v *mvcc.Version, ok bool) (kv.Result, error) {
	s := newSelection(x.q)
	if ok {
		found, err := decodeVersion(x.q.Key, v)
		if err != nil {
			return kv.Result{}, err
		}
		if found != nil {
			s.add(*found)
		}
	}
	return s.result(), nil
}

// page reads one page in key order.
func (x *rangeLook) page(r *mvcc.Reader, span kv.Span) (res kv.Result, err error) {
	args := scanOf(span, kv.Timestamp(x.at), x.q.KeysOnly)
	args.Reverse = x.q.Descending
	args.Bytes = x.q.Bytes
	args.Fill = true // callers take an empty page for an empty range, and More for another key
	if n := x.q.Limit; n > 0 && n < kv.ScanPageKeysMax {
		args.Keys = int(n)
	}
	rows, resume, _, err := r.Scan(args)
	if err != nil {
		return res, err
	}
	res.Rows = make([]kv.KeyValue, len(rows))
	for i := range rows {
		if res.Rows[i], err = decodeKeyValue(rows[i].Key, rows[i].Version, rows[i].Value); err != nil {
			return res, err
		}
		if x.q.KeysOnly {
			res.Rows[i].Value = nil
		}
	}
	full := x.q.Limit > 0 && int64(len(rows)) >= x.q.Limit
	if resume != nil && !full {
		res.Resume = resume
	}
	if resume == nil {
		res.Count = int64(len(rows))
		return res, nil
	}
	res.More = full
	if !x.q.Uncounted {
		err = x.count(r, span, &res)
	}
	return res, err
}

// scanOf returns the arguments for scanning a span. If heads is set, each value is truncated to the
// maximum length of its head, which holds the metadata.
func scanOf(span kv.Span, at kv.Timestamp, heads bool) mvcc.ScanArgs {
	a := mvcc.ScanArgs{Span: span, Timestamp: at}
	if heads {
		a.ValueBytes = headBytesMax
	}
	return a
}

// count counts the keys of a range that did not fit into one page. It also caches the count of the
// keys after the page, because a paginating client requests exactly that range next.
func (x *rangeLook) count(r *mvcc.Reader, span kv.Span, res *kv.Result) error {
	at := kv.Timestamp(x.at)
	n, err := x.growth.count(r, span, x.at)
	if err != nil {
		return err
	}
	res.Count = n
	res.More = res.Resume == nil && n > int64(len(res.Rows))
	if last := len(res.Rows) - 1; last >= 0 && !x.q.Descending {
		r.RememberCount(kv.Span{Start: res.Rows[last].Key.Next(), End: span.End}, at, n-int64(len(res.Rows)))
	}
	return nil
}

// sorted reads the whole result of a range that has filters or is not sorted by key.
func (x *rangeLook) sorted(r *mvcc.Reader, span kv.Span) (kv.Result, error) {
	s := newSelection(x.q)
	err := pages(r, scanOf(span, kv.Timestamp(x.at), needsNoValues(x.q)), func(v kv.KeyValue) error {
		s.add(v)
		return checkResponse(r, s.bytes)
	})
	return s.result(), err
}
