package output

import (
	"slices"

	"github.com/kvd-db/kvd/internal/units"
)

// Size is a number of bytes. A table on a terminal rounds it to a unit such as MiB. Everywhere else
// it is an exact number, because a program may read it.
type Size int64

// withUnits returns a copy of a flat record in which sizes are rounded to units.
func (r Record) withUnits() Record {
	r = slices.Clone(r)
	for i, f := range r {
		if n, ok := f.Value.(Size); ok {
			r[i].Value = units.RoundBytes(int64(n))
		}
	}
	return r
}
