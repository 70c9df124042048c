package replication

import (
	"strings"
	"testing"
	"time"
)

// The entry cache keeps little that is applied and replicated, but all that a follower still needs.
func TestEntryCacheFollowsTheBacklog(t *testing.T) {
	const entries, entryBytes, little = 40, 256 << 10, 5 << 20
	w := newWorld(t, 3)
	w.open(1, 3)
	w.run(3 * time.Second)
	lead := w.leader(1)
	behind := w.nodes[lead.id%3]
	write := func(n int) {
		for range n {
			w.propose(1, strings.Repeat("x", entryBytes))
			w.run(10 * time.Millisecond)
		}
	}
	w.isolate(behind.id, true)
	write(entries)
	for _, m := range w.nodes {
		if got := m.set.Cache().Bytes(); m == lead && got < entries*entryBytes || m != lead && got > little {
			t.Errorf("while node %d is behind leader %d, node %d caches %d bytes", behind.id, lead.id, m.id, got)
		}
	}
	w.isolate(behind.id, false)
	w.run(3 * time.Second)
	write(10)
	for _, m := range w.nodes {
		if got := m.set.Cache().Bytes(); got > little || got == 0 || len(m.applied[1]) != entries+10 {
			t.Errorf("node %d caches %d bytes, and has applied %d entries", m.id, got, len(m.applied[1]))
		}
	}
}
