package check

import (
	"testing"

	"github.com/kvd-db/kvd/kv"
)

func TestFixed(t *testing.T) {
	commits := []*Op{
		{Kind: Commit, Result: Done, Call: 5, Timestamp: 100},
		{Kind: Commit, Result: Done, Call: 20, Timestamp: 300},
		{Kind: Commit, Result: Done, Call: 21, Timestamp: 200},
	}
	for _, c := range []struct {
		fixedAt  Time
		at       kv.Timestamp
		findings int
	}{{10, 199, 0}, {10, 200, 1}, {21, 300, 0}, {0, 300, 0}} {
		read := &Op{Kind: Read, Result: Done, FixedAt: c.fixedAt, Timestamp: c.at}
		if got := Fixed(&History{Ops: append([]*Op{read}, commits...)}); len(got) != c.findings {
			t.Errorf("fixed at %d, read at %d: %v", c.fixedAt, c.at, got)
		}
	}
}
