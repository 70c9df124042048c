package txn

import (
	"bytes"
	"cmp"

	"github.com/kvd-db/kvd/kv"
)

// OlderThan reports whether g has priority over o, and so may wound it. Of two different attempts,
// exactly one is older, and all partitions agree on which (rule A7).
func (g *Guard) OlderThan(o *Guard) bool { return byPriority(g, o) < 0 }

// byAge orders guards from the oldest to the youngest, and those of equal priority by arrival (rule
// F7). A queue must follow the same order as wounds, or a cycle could run through a reservation.
func byAge(a, b *Guard) int {
	return cmp.Or(byPriority(a, b), cmp.Compare(a.arrival, b.arrival))
}

func byPriority(a, b *Guard) int {
	switch {
	case a.Age == b.Age:
		return breakTie(a.Attempt, b.Attempt)
	case a.Age.OlderThan(b.Age):
		return -1
	}
	return 1
}

// breakTie orders the attempts of guards with equal ages. AsOf comes before the ID, so that a retry
// rarely wounds the copy to which it has lost. A guard without an attempt comes last, so that a
// claim never wounds its own transaction.
func breakTie(a, b *kv.Attempt) int {
	switch {
	case a == b:
		return 0
	case a == nil:
		return 1
	case b == nil:
		return -1
	}
	return cmp.Or(cmp.Compare(a.AsOf, b.AsOf), bytes.Compare(a.ID[:], b.ID[:]))
}
