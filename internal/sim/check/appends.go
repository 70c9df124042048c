package check

import (
	"fmt"
	"slices"

	"github.com/kvd-db/kvd/kv"
)

// NameAppends replaces the placeholders of each commit that was acknowledged or applied with the keys that
// it must have created. The other checks then treat appends as puts.
func NameAppends(h *History, l *Ledger) {
	applied := map[kv.TxID]kv.Timestamp{}
	for _, vs := range l.keys { // Serial reports an ID with several timestamps
		for _, v := range vs {
			applied[v.ID] = max(applied[v.ID], v.At)
		}
	}
	for _, o := range h.Ops {
		c := applied[o.ID]
		if o.Result == Done {
			c = o.Timestamp
		}
		if o.Kind != Commit || c == 0 {
			continue
		}
		o.Change.Writes = slices.Clone(o.Change.Writes) // the attempts of a commit share them
		for i := range o.Change.Writes {
			o.Change.Writes[i].Key = o.Change.Writes[i].Key.At(c)
		}
	}
}

// Cursors checks that a reader that continues after the last appended key of a scan misses nothing: the
// scan has all keys up to that one that will ever exist, unless they are deleted at some time.
func Cursors(h *History, l *Ledger) (findings []Finding) {
	sorted := l.Keys()
	for _, o := range h.Ops {
		if o.Kind != Scan || o.Result != Done || len(o.Scanned) == 0 || len(findings) == findingsMax {
			continue
		}
		s := o.Scanned[0]
		if len(s.Rows) == 0 || kv.Key(s.Rows[len(s.Rows)-1].Key).Stamp() == 0 {
			continue
		}
		rows, last := s.Rows, s.Rows[len(s.Rows)-1].Key
		log := kv.AppendedKey([]byte(last[:len(last)-len(kv.AppendedKey(nil, 0, 0))]), 0, 0)
		i, _ := slices.BinarySearch(sorted, max(string(s.Span.Start), string(log)))
		for ; i < len(sorted) && sorted[i] < last; i++ {
			for rows[0].Key < sorted[i] {
				rows = rows[1:]
			}
			deleted := slices.ContainsFunc(l.keys[sorted[i]], func(v Version) bool { return v.Deleted })
			if rows[0].Key != sorted[i] && !deleted {
				findings = append(findings, Finding{
					Check: "cursors", Key: sorted[i], Ops: ops(o),
					Text: fmt.Sprintf("the scan has reached %q without %q", printable(last), printable(sorted[i])),
				})
				break
			}
		}
	}
	return findings
}
