package recovery

import (
	"slices"

	"github.com/kvd-db/kvd/internal/witness"
	"github.com/kvd-db/kvd/kv"
)

const oldCopyDamage = "its data directory is an old copy, because another survivor remembers log records that it lacks"

// judge applies rule L95 among the survivors, and returns the gravest verdict. Applying a plan erases
// the memories of the witnesses, so nothing would detect the rollback later.
func judge(s *Description, all []*Description) (verdict witness.Verdict) {
	own, err := witness.Decode(s.Histories)
	if err != nil { // described by a release before 0.5.0
		return witness.Continues
	}
	// A copy that has grown knows another node by this ID (rule L99).
	namesake := func(n kv.NodeInfo) bool { return n.ID == s.Node.ID && n.Nonce != 0 && n.Nonce != s.Node.Nonce }
	for _, other := range all {
		if w, err := witness.Decode(other.Histories); err == nil && !slices.ContainsFunc(other.Peers, namesake) {
			verdict = max(verdict, w.Judge(s.Node.ID, own.Own))
		}
	}
	return verdict
}
