package recovery

import (
	"slices"

	"github.com/kvd-db/kvd/internal/witness"
)

const oldCopyDamage = "its data directory is an old copy, because another survivor remembers log records that it lacks"

// isOldCopy applies rule L95 among the survivors. Applying a plan erases the memories of the
// witnesses, so nothing would detect the rollback later.
func isOldCopy(s *Description, all []*Description) bool {
	own, err := witness.Decode(s.Histories)
	if err != nil { // described by a release before 0.5.0
		return false
	}
	return slices.ContainsFunc(all, func(other *Description) bool {
		w, err := witness.Decode(other.Histories)
		return err == nil && w.Judge(s.Node.ID, own.Own) != witness.Continues
	})
}
