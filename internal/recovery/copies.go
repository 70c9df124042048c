package recovery

import (
	"slices"

	"github.com/kvd-db/kvd/internal/recovery/witness"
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
	for _, other := range all {
		if w, err := witness.Decode(other.Histories); err == nil && !knowsNamesake(other, s) {
			verdict = max(verdict, w.Judge(s.Node.ID, own.Own))
		}
	}
	return verdict
}

// knowsNamesake reports whether w knows another node by the ID of s. One of the two then belongs to a
// cluster that has grown from a copy (rule L99).
func knowsNamesake(w, s *Description) bool {
	return s.Node.Nonce != 0 && slices.ContainsFunc(w.Peers, func(n kv.NodeInfo) bool {
		return n.ID == s.Node.ID && n.Nonce != 0 && n.Nonce != s.Node.Nonce
	})
}

// checkNamesakes refuses a survivor that joined another history than w, which is no old copy. Their logs
// cannot be compared, and no witness can tell which history is wanted.
func checkNamesakes(w *Description, all []*Description) error {
	for _, s := range all {
		if knowsNamesake(w, s) {
			return kv.Errorf(kv.Denied, "node %d knows another node %d than the one that was given, so one of them belongs to a cluster that has grown from a copy: pass only the survivors of one of the two", w.Node.ID, s.Node.ID)
		}
	}
	return nil
}
