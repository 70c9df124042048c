package revisioned

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"

	"github.com/kvd-db/kvd/kv"
)

// The differs functions describe how a response differs from the model. They return "" if it
// matches.

func (r *run) differs(succeeded bool, results []kv.Result) string {
	switch {
	case succeeded != r.succeeded:
		return fmt.Sprintf("its comparisons returned %t, want %t", succeeded, r.succeeded)
	case len(results) != len(r.steps):
		return fmt.Sprintf("it has %d results for %d operations", len(results), len(r.steps))
	}
	for i, s := range r.steps {
		if d := s.differs(&results[i]); d != "" {
			return fmt.Sprintf("operation %d: %s", i, d)
		}
	}
	return ""
}

func (s *step) differs(got *kv.Result) string {
	switch op := s.op; {
	case op.Range != nil:
		return rangeDiffers(op.Range, s.found, got)
	case op.Transaction != nil && got.Transaction == nil:
		return "the result of the nested transaction is missing"
	case op.Transaction != nil:
		return s.inner.differs(got.Transaction.Succeeded, got.Transaction.Results)
	case op.Delete != nil && got.Count != int64(len(s.found)):
		return fmt.Sprintf("it deleted %d keys, there were %s", got.Count, shown(s.found))
	}
	var want []kv.KeyValue
	if s.op.Put != nil && s.op.Put.Previous || s.op.Delete != nil && s.op.Delete.Previous {
		want = s.found
	}
	if !slices.EqualFunc(want, got.Rows, sameRow) {
		return fmt.Sprintf("the previous rows are %s, want %s", shown(got.Rows), shown(want))
	}
	return ""
}

// rangeDiffers compares a range response with all of the model's rows in that range.
func rangeDiffers(q *kv.Range, all []kv.KeyValue, got *kv.Result) string {
	want := filtered(q, all)
	found := len(want)
	more := q.Limit > 0 && int64(found) > q.Limit
	if more {
		found = int(q.Limit)
	}
	switch {
	case (!q.Uncounted || q.CountOnly) && got.Count != int64(len(all)):
		return fmt.Sprintf("it counts %d keys, there are %s", got.Count, shown(all))
	case q.CountOnly:
		if len(got.Rows) > 0 {
			return fmt.Sprintf("a count-only request returned %s", shown(got.Rows))
		}
		return ""
	case got.Resume != nil &&
		(len(got.Rows) == 0 || len(got.Rows) >= found || bytes.Compare(got.Resume, want[len(got.Rows)-1].Key) <= 0 ||
			bytes.Compare(got.Resume, want[len(got.Rows)].Key) > 0):
		return fmt.Sprintf("its page of %s ends before %q, of %s", shown(got.Rows), got.Resume, shown(want[:found]))
	case got.Resume != nil:
		found = len(got.Rows)
	case got.More != more:
		return fmt.Sprintf("More is %t for the rows %s with a limit of %d", got.More, shown(want), q.Limit)
	}
	if !sameRows(q, want, found, got.Rows) {
		return fmt.Sprintf("it found %s, there are %s", shown(got.Rows), shown(want[:found]))
	}
	return ""
}

// filtered applies the filters and sort order of a range request to rows.
func filtered(q *kv.Range, all []kv.KeyValue) []kv.KeyValue {
	within := func(r, least, most kv.Revision) bool { return r >= least && (most == 0 || r <= most) }
	var want []kv.KeyValue
	for _, r := range all {
		if within(r.ModRevision, q.ModMin, q.ModMax) && within(r.CreateRevision, q.CreateMin, q.CreateMax) {
			want = append(want, r)
		}
	}
	slices.SortStableFunc(want, func(a, b kv.KeyValue) int { return inOrder(q, &a, &b) })
	return want
}

// inOrder compares two rows in the sort order of a range request.
func inOrder(q *kv.Range, a, b *kv.KeyValue) int {
	order := 0
	switch q.Sort {
	case kv.SortKey:
		order = bytes.Compare(a.Key, b.Key)
	case kv.SortVersion:
		order = cmp.Compare(a.Version, b.Version)
	case kv.SortCreateRevision:
		order = cmp.Compare(a.CreateRevision, b.CreateRevision)
	case kv.SortModRevision:
		order = cmp.Compare(a.ModRevision, b.ModRevision)
	case kv.SortValue:
		order = bytes.Compare(a.Value, b.Value)
	}
	if q.Descending {
		return -order
	}
	return order
}

// sameRows reports whether got equals the first n rows of want. Rows that sort equally may appear
// in any order.
func sameRows(q *kv.Range, want []kv.KeyValue, n int, got []kv.KeyValue) bool {
	if len(got) != n {
		return false
	}
	seen := map[string]bool{}
	for i, r := range got {
		j := slices.IndexFunc(want, func(w kv.KeyValue) bool { return bytes.Equal(w.Key, r.Key) })
		if j < 0 || seen[string(r.Key)] || inOrder(q, &want[j], &want[i]) != 0 {
			return false
		}
		row := want[j]
		if q.KeysOnly {
			row.Value = nil
		}
		if !sameRow(row, r) {
			return false
		}
		seen[string(r.Key)] = true
	}
	return true
}

func sameRow(a, b kv.KeyValue) bool {
	return bytes.Equal(a.Key, b.Key) && bytes.Equal(a.Value, b.Value) && a.CreateRevision == b.CreateRevision &&
		a.ModRevision == b.ModRevision && a.Version == b.Version && a.Lease == b.Lease
}

// sameChange compares two changes, ignoring their previous values.
func sameChange(a, b kv.Change) bool {
	return a.Deleted == b.Deleted && sameRow(a.KeyValue, b.KeyValue)
}
