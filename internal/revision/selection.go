package revision

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
)

// selection applies the filters, sort order and limit of a range to rows that arrive in key order.
type selection struct {
	q     *kv.Range
	rows  []kv.KeyValue
	count int64 // number of rows seen
	fit   int64 // number of rows that passed the filters
	bytes int   // total size of rows
}

// responseBytesMax bounds the rows of a response that cannot be paginated: that of a transaction,
// or of a sorted or filtered range. The limit is checked before the request has any effect, and is
// well below the message limit between nodes.
const responseBytesMax = 1 << 30

// rowBytes returns the memory used by a row, which exceeds its encoded size in any message.
func rowBytes(x *kv.KeyValue) int { return 80 + len(x.Key) + len(x.Value) }

// checkResponse enforces responseBytesMax, and charges the response to the memory budget. r is nil
// on the event loop, where the rows are already charged.
func checkResponse(r *mvcc.Reader, bytes int) error {
	if bytes > responseBytesMax {
		return kv.LimitError("bytes in one response", responseBytesMax, int64(bytes),
			"use a limit, or read ranges in key order outside of a transaction")
	}
	return r.Keep(bytes)
}

func needsNoValues(q *kv.Range) bool { return q.KeysOnly && q.Sort != kv.SortValue || q.CountOnly }

func newSelection(q *kv.Range) *selection { return &selection{q: q} }

// plain reports whether the range is sorted by key and has no filters.
func plain(q *kv.Range) bool {
	return q.Sort == kv.SortKey && q.ModMin|q.ModMax|q.CreateMin|q.CreateMax == 0
}

func (s *selection) add(x kv.KeyValue) {
	s.count++
	if s.q.CountOnly || !passes(s.q, &x) {
		return
	}
	s.fit++
	s.rows = append(s.rows, x)
	s.bytes += rowBytes(&x)
	if n := s.q.Limit; n > 0 && int64(len(s.rows)-1)/2 >= n {
		s.cut() // later rows may sort first, so trim only at about twice the limit
	}
}

func passes(q *kv.Range, x *kv.KeyValue) bool {
	return (q.ModMin == 0 || x.ModRevision >= q.ModMin) && (q.ModMax == 0 || x.ModRevision <= q.ModMax) &&
		(q.CreateMin == 0 || x.CreateRevision >= q.CreateMin) && (q.CreateMax == 0 || x.CreateRevision <= q.CreateMax)
}

// cut sorts the collected rows and truncates them to the limit.
//
// Rows arrive in key order and the sort is stable, so equal rows stay in key order however often
// the selection is cut.
func (s *selection) cut() {
	if s.q.Sort != kv.SortKey || s.q.Descending {
		slices.SortStableFunc(s.rows, s.compare)
	}
	if n := s.q.Limit; n > 0 && int64(len(s.rows)) > n {
		for i := range s.rows[n:] {
			s.bytes -= rowBytes(&s.rows[int(n)+i])
		}
		clear(s.rows[n:])
		s.rows = s.rows[:n]
	}
}

func (s *selection) compare(a, b kv.KeyValue) int {
	var c int
	switch s.q.Sort {
	case kv.SortKey:
		c = bytes.Compare(a.Key, b.Key)
	case kv.SortVersion:
		c = cmp.Compare(a.Version, b.Version)
	case kv.SortCreateRevision:
		c = cmp.Compare(a.CreateRevision, b.CreateRevision)
	case kv.SortModRevision:
		c = cmp.Compare(a.ModRevision, b.ModRevision)
	case kv.SortValue:
		c = bytes.Compare(a.Value, b.Value)
	}
	if s.q.Descending {
		return -c
	}
	return c
}

func (s *selection) result() kv.Result {
	s.cut()
	if s.q.KeysOnly {
		for i := range s.rows {
			s.rows[i].Value = nil
		}
	}
	return kv.Result{Rows: s.rows, Count: s.count, More: int64(len(s.rows)) < s.fit}
}
