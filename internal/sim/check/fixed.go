package check

import (
	"cmp"
	"fmt"
	"slices"
	"sort"
)

// Fixed checks that no snapshot contains a commit that began after its first read had returned.
func Fixed(h *History) []Finding {
	var commits []*Op
	for _, o := range h.Ops {
		if o.Kind == Commit && o.Result == Done && o.Timestamp != 0 {
			commits = append(commits, o)
		}
	}
	slices.SortStableFunc(commits, func(a, b *Op) int { return cmp.Compare(a.Call, b.Call) })
	lowest := slices.Clone(commits) // lowest[i] has the lowest timestamp of commits[i:]
	for i := len(lowest) - 2; i >= 0; i-- {
		if lowest[i+1].Timestamp < lowest[i].Timestamp {
			lowest[i] = lowest[i+1]
		}
	}
	var findings []Finding
	for _, o := range h.Ops {
		if o.FixedAt == 0 || o.Result != Done || len(findings) == findingsMax {
			continue
		}
		i := sort.Search(len(commits), func(i int) bool { return commits[i].Call > o.FixedAt })
		if i < len(commits) && lowest[i].Timestamp <= o.Timestamp {
			text := fmt.Sprintf("a snapshot whose first read returned at %s contains a commit that began later", clock(o.FixedAt))
			findings = append(findings, Finding{Check: "fixed", Text: text, Ops: ops(o, lowest[i])})
		}
	}
	return findings
}
