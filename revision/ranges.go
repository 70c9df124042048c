package revision

import (
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
	"github.com/kvd-db/kvd/partition/view"
)

// rangeLook reads a range as of a revision from the engine, which shows all of it.
type rangeLook struct {
	q      *kv.Range
	at     kv.Revision
	newest kv.Revision // for the answer
}

// pageKeysMax is how many keys a page may have that does not give way to others: programs that list everything page by page, as
// Kubernetes does, wait for each.
const pageKeysMax = 1000

// Length implements view.Look.
func (x *rangeLook) Length() view.Length {
	switch n := x.q.Limit; {
	case len(x.q.End) == 0, n > 0 && n <= view.ShortScanKeysMax && plain(x.q) && x.q.Uncounted:
		return view.Short
	case n > 0 && n <= pageKeysMax && plain(x.q):
		return view.Long
	}
	return view.Scan
}

// Execute implements view.Look.
func (x *rangeLook) Execute(t *view.Task, r *mvcc.Reader) *view.Result {
	oldest, refused := oldestStored(r, t.Partition)
	if refused != nil {
		return view.Failed(refused)
	}
	if x.at < oldest {
		if x.q.Revision != 0 {
			return view.Failed(compacted(x.at, oldest))
		}
		x.at, x.newest = oldest, max(x.newest, oldest) // a compaction has overtaken it: the engine shows newer revisions by now
	}
	result, err := x.read(r)
	if err != nil {
		return view.Failed(err)
	}
	return x.answer(t, result)
}

func (x *rangeLook) answer(t *view.Task, result kv.Result) *view.Result {
	return &view.Result{Response: &kv.Response{Term: t.Term, Revised: &kv.RevisedAnswer{Revision: x.newest, Result: result}}}
}

// ExecuteAtHand implements view.Look.
func (x *rangeLook) ExecuteAtHand(t *view.Task, n mvcc.Newest) (*view.Result, bool) {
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

// checkShown refuses a revision that the engine does not show whole any more.
func checkStored(r *mvcc.Reader, p kv.PartitionID, at kv.Revision) *kv.Error {
	oldest, err := oldestStored(r, p)
	if err == nil && at != 0 && at < oldest {
		return compacted(at, oldest)
	}
	return err
}

// oldestShown is the oldest revision that the engine shows whole; 0: it shows all.
func oldestStored(r *mvcc.Reader, p kv.PartitionID) (kv.Revision, *kv.Error) {
	gc, ok := r.GCThreshold(p)
	switch {
	case !ok:
		return 0, replicaRemoved(p)
	case gc == 0:
		return 0, nil
	}
	return kv.Revision(gc) + 1, nil // see thresholdOf
}

func replicaRemoved(p kv.PartitionID) *kv.Error {
	return kv.Errorf(kv.Unavailable, "partition %d has left this node: ask another one", p)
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
		n, err := r.CountAt(span, kv.Timestamp(x.at))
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

// page is one page in the order of keys.
func (x *rangeLook) page(r *mvcc.Reader, span kv.Span) (res kv.Result, err error) {
	args := scanOf(span, kv.Timestamp(x.at), x.q.KeysOnly)
	args.Reverse, args.Bytes = x.q.Descending, x.q.Bytes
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
	if res.More = full; !x.q.Uncounted {
		err = x.count(r, span, &res)
	}
	return res, err
}

// scanOf reads a span. With heads the values are cut off.
func scanOf(span kv.Span, at kv.Timestamp, heads bool) mvcc.ScanArgs {
	a := mvcc.ScanArgs{Span: span, Timestamp: at}
	if heads {
		a.ValueBytes = headBytesMax
	}
	return a
}

// count counts the whole range, of which a page does not show all. Whoever lists it page by page asks next for what begins
// right behind the newest key: how many there are is known then.
func (x *rangeLook) count(r *mvcc.Reader, span kv.Span, res *kv.Result) error {
	at := kv.Timestamp(x.at)
	n, err := r.CountAt(span, at)
	if err != nil {
		return err
	}
	res.Count, res.More = n, res.Resume == nil && n > int64(len(res.Rows))
	if last := len(res.Rows) - 1; last >= 0 && !x.q.Descending {
		r.RememberCount(kv.Span{Start: res.Rows[last].Key.Next(), End: span.End}, at, n-int64(len(res.Rows)))
	}
	return nil
}

// sorted is everything that is wanted, in another order than that of keys, or with filters.
func (x *rangeLook) sorted(r *mvcc.Reader, span kv.Span) (kv.Result, error) {
	s := newSelection(x.q)
	err := pages(r, scanOf(span, kv.Timestamp(x.at), needsNoValues(x.q)), func(v kv.KeyValue) error {
		s.add(v)
		return checkResponse(r, s.bytes)
	})
	return s.result(), err
}
