package revision

import (
	"bytes"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
	"github.com/kvd-db/kvd/partition/command"
	"github.com/kvd-db/kvd/partition/view"
)

// page is a single response to a request for changes.
type page struct {
	changes []kv.Change
	upTo    kv.Revision // changes are complete up to this revision, unless omitted or resume is set
	omitted *kv.Span    // if set, revision upTo is left out, and its keys lie in this span
	resume  kv.Key      // if one revision is returned in several pages, the first key of the next
	unknown bool        // previous values must still be read from the engine
}

func (p *page) empty() bool { return len(p.changes) == 0 && p.omitted == nil }

func (p *page) answer(compacted kv.Revision) *kv.RevisedAnswer {
	return &kv.RevisedAnswer{
		Revision:  p.upTo,
		Compacted: compacted,
		Changes:   p.changes,
		Omitted:   p.omitted,
		Result:    kv.Result{Resume: p.resume},
	}
}

// omit returns a page that reports only the span of a revision's changed keys, because its changes
// are too large for one response (rule R35).
func omit(changes []kv.Change) page {
	span := spanOf(len(changes), func(i int) kv.Key { return changes[i].Key })
	return page{upTo: changes[0].ModRevision, omitted: &span}
}

// spanOf returns the smallest span that contains n keys. The span does not alias the keys.
func spanOf(n int, key func(int) kv.Key) kv.Span {
	first, last := key(0), key(0)
	for i := 1; i < n; i++ {
		if k := key(i); bytes.Compare(k, last) > 0 {
			last = k
		} else if bytes.Compare(k, first) < 0 {
			first = k
		}
	}
	return kv.Span{Start: bytes.Clone(first), End: last.Next()}
}

// boundingSpan returns the smallest span that contains the given spans of one keyspace, or nil if
// there are none.
func boundingSpan(spans []kv.Span) *kv.Span {
	if len(spans) == 0 {
		return nil
	}
	all := spans[0]
	for _, s := range spans[1:] {
		if bytes.Compare(s.Start, all.Start) < 0 {
			all.Start = s.Start
		}
		if bytes.Compare(s.End, all.End) > 0 {
			all.End = s.End
		}
	}
	return &kv.Span{Start: bytes.Clone(all.Start), End: bytes.Clone(all.End)}
}

func pageBytes(q *kv.Changes) int {
	if q.Bytes <= 0 || q.Bytes > kv.ScanPageBytesMax {
		return kv.ScanPageBytesMax
	}
	return q.Bytes
}

// changeBytes returns the size of a change as counted against pageBytes.
func changeBytes(q *kv.Changes, c *kv.Change) int {
	n := len(c.Key) + len(c.Value)
	if c.Previous != nil {
		n += len(c.Key) + len(c.Previous.Value)
	}
	if q.Bounded || q.Piece {
		n += kv.ChangeOverheadBytes
	}
	return n
}

// changesLook reads changes from the engine.
type changesLook struct {
	q               *kv.Changes
	upTo, compacted kv.Revision
}

// Length gives pages of 1 MiB or more the class Listing, because a watcher catches up only if it
// reads faster than others write. A watcher's page size grows as its client accepts responses, so
// the requests for a client that does not read keep the lower priority of a scan.
func (x *changesLook) Length() view.Length {
	if pageBytes(x.q) >= 1<<20 {
		return view.Listing
	}
	return view.Scan
}

// Execute reads one page of changes, with their previous values if requested.
func (x *changesLook) Execute(t *view.Task, r *mvcc.Reader) *view.Result {
	if err := checkStored(r, t.Partition, x.q.After+1); err != nil {
		return view.Failed(err)
	}
	found, p, err := x.find(r)
	if err != nil {
		return view.Failed(err)
	}
	p.changes = make([]kv.Change, len(found))
	for i := range found {
		if p.changes[i], err = changeOf(&found[i]); err != nil {
			return view.Failed(err)
		}
		if x.q.Piece {
			p.changes[i].Position = command.PositionOf(found[i].ID)
		}
	}
	result := &view.Result{Response: &kv.Response{Term: t.Term, Revisioned: p.answer(x.compacted)}}
	if x.q.Previous {
		result = (&previousLook{q: x.q, page: p, compacted: x.compacted}).Execute(t, r)
	}
	// A request with Before reads a history for a backup, however old that is.
	if len(found) > 0 && x.q.Before == 0 && result.Err == nil && result.Response.Revisioned.Revision < x.upTo {
		result.Reached = command.ObservedOf(found[len(found)-1].ID)
	}
	return result
}

// find returns the stored versions for one page of changes. It also returns that page, complete
// except for its changes field.
func (x *changesLook) find(r *mvcc.Reader) ([]mvcc.Changed, page, error) {
	q, span := x.q, x.q.Span()
	after, upTo := kv.Timestamp(q.After), kv.Timestamp(x.upTo)
	switch {
	case q.Piece && upTo <= after:
		return nil, page{upTo: q.After}, nil
	case q.Piece:
		found, resume, err := r.ChangesAt(span, after+1, pageBytes(q))
		return found, page{upTo: q.After + 1, resume: resume}, err
	case q.Bounded:
		found, complete, err := r.BoundedChangesAfter(span, after, upTo, pageBytes(q))
		if err == nil && len(found) == 0 && complete < upTo {
			p, err := x.omitNext(r, complete)
			return nil, p, err
		}
		found, complete = decidedBefore(q.Before, found, complete)
		return found, page{upTo: kv.Revision(complete)}, err
	}
	found, complete, err := r.ChangesAfter(span, after, upTo, pageBytes(q))
	found, complete = decidedBefore(q.Before, found, complete)
	return found, page{upTo: kv.Revision(complete)}, err
}

// omitNext returns the page that omits the revision after complete, unless Before excludes that
// revision. Any one of its changes tells when it was decided.
func (x *changesLook) omitNext(r *mvcc.Reader, complete kv.Timestamp) (page, error) {
	span := x.q.Span()
	if x.q.Before != 0 {
		first, _, err := r.ChangesAt(span, complete+1, 1)
		if included, _ := decidedBefore(x.q.Before, first, complete); err != nil || len(included) == 0 {
			return page{upTo: kv.Revision(complete)}, err
		}
	}
	return page{upTo: kv.Revision(complete) + 1, omitted: &span}, nil
}

// ExecuteCached returns false, because the version cache holds no history.
func (x *changesLook) ExecuteCached(*view.Task, mvcc.Newest) (*view.Result, bool) { return nil, false }

func changeOf(c *mvcc.Changed) (kv.Change, error) {
	if c.Tombstone {
		return kv.Change{KeyValue: kv.KeyValue{Key: c.Key, ModRevision: kv.Revision(c.Timestamp)}, Deleted: true}, nil
	}
	x, err := decodeKeyValue(c.Key, c.Timestamp, c.Value)
	return kv.Change{KeyValue: x}, err
}

// previousLook adds to each change in a page the key's previous value, and truncates the page if
// that exceeds the request's byte limit.
type previousLook struct {
	q         *kv.Changes
	page      page
	compacted kv.Revision
}

// Length classifies the read of previous values as long-running.
func (x *previousLook) Length() view.Length { return view.Long }

// Execute reads the previous values and returns the page as the response.
func (x *previousLook) Execute(t *view.Task, r *mvcc.Reader) *view.Result {
	gc, ok := r.GCThreshold(t.Partition)
	if !ok {
		return view.Failed(replicaRemoved(t.Partition))
	}
	p, left := x.page, pageBytes(x.q)
	first := 0 // index of the first change of the current revision
	for i := 0; i < len(p.changes); i++ {
		c := &p.changes[i]
		if c.ModRevision != p.changes[first].ModRevision {
			first = i
		}
		if err := readPrevious(r, c, gc); err != nil {
			return view.Failed(err)
		}
		// Once the page is over its limit, a piece ends before this key, and any other page before
		// this revision. If the first revision alone is too large, a bounded request gets only its
		// span (rule R35), and an unbounded one gets all of it. A single change cannot be divided,
		// so it may exceed the limit.
		left -= changeBytes(x.q, c)
		switch {
		case left >= 0 || i == 0:
		case x.q.Piece:
			p.changes = p.changes[:i]
			p.resume = c.Key
		case first > 0:
			p.changes = p.changes[:first]
			p.upTo = c.ModRevision - 1
		case x.q.Bounded:
			for i < len(p.changes) && p.changes[i].ModRevision == c.ModRevision {
				i++
			}
			p = omit(p.changes[:i])
		}
	}
	return &view.Result{Response: &kv.Response{Term: t.Term, Revisioned: p.answer(x.compacted)}}
}

func readPrevious(r *mvcc.Reader, c *kv.Change, gc kv.Timestamp) error {
	before := kv.Timestamp(c.ModRevision - 1)
	c.Previous = nil
	if before < gc {
		return nil // the previous value has been compacted
	}
	v, ok, err := r.Get(c.Key, before)
	if err == nil && ok {
		c.Previous, err = decodeVersion(c.Key, &v)
	}
	return err
}

// ExecuteCached returns false, because previous values are always read from the engine.
func (x *previousLook) ExecuteCached(*view.Task, mvcc.Newest) (*view.Result, bool) { return nil, false }
