package check

import (
	"fmt"
	"slices"
	"sort"

	"github.com/kvd-db/kvd/kv"
)

// Collected checks reads at or below complete, whose versions may be missing from the ledger, using
// only acknowledged commits. A read at timestamp r is wrong if such a commit wrote the key after
// the version that the read saw, and at or before r.
func Collected(h *History, complete kv.Timestamp) []Finding {
	written := map[string][]*Op{} // acknowledged commits by key, in timestamp order
	expiries := map[string][]kv.Timestamp{}
	for _, o := range h.Ops {
		for i := 0; o.Expiry && i < len(o.Change.Writes); i++ {
			key := string(o.Change.Writes[i].Key)
			expiries[key] = append(expiries[key], o.Timestamp)
		}
		if o.Kind == Commit && o.Result == Done {
			for _, w := range o.Change.Writes {
				written[string(w.Key)] = append(written[string(w.Key)], o)
			}
		}
	}
	for _, ops := range written { // keys are independent, so iteration order does not matter
		slices.SortStableFunc(ops, func(a, b *Op) int { return int(int64(a.Timestamp) - int64(b.Timestamp)) })
	}
	var findings []Finding
	for _, o := range h.Ops {
		if o.Kind != Read || o.Result != Done || o.Strong || o.Timestamp > complete {
			continue
		}
		for _, r := range o.Reads {
			ops := written[r.Key]
			n := sort.Search(len(ops), func(i int) bool { return ops[i].Timestamp > o.Timestamp })
			if n == 0 || ops[n-1].Timestamp <= r.Version {
				continue
			}
			w := ops[n-1]
			between := func(t kv.Timestamp) bool { return w.Timestamp < t && t <= o.Timestamp }
			if r.Found || !deletes(w, r.Key) && !slices.ContainsFunc(expiries[r.Key], between) {
				findings = append(findings, Finding{
					Check: "reads below G", Key: r.Key,
					Text: fmt.Sprintf("it read %s at %d, although a newer version was committed",
						r, uint64(o.Timestamp)),
					Ops: []*Op{o, w},
				})
			}
		}
		if len(findings) >= findingsMax {
			break
		}
	}
	return findings
}

// deletes reports whether a commit deletes the key.
func deletes(o *Op, key string) bool {
	for _, w := range o.Change.Writes {
		if string(w.Key) == key {
			return w.Kind == kv.WriteDelete
		}
	}
	return false
}
