// Package interleave marks the points in the engine at which another goroutine of a node could run.
// In test builds, the simulator suspends the engine's work at these points and runs other work. In
// other builds, the points compile to nothing.
package interleave

import "github.com/kvd-db/kvd/internal/invariant"

// Enabled reports whether this build has the points.
const Enabled = invariant.Expensive || invariant.MutantsBuilt

// Point is a kind of place at which work can be suspended. The work holds no mutex there.
type Point uint8

const (
	// Opening is just before and just after a view is opened.
	Opening Point = iota
	// Reading is before a view consults or fills a cache.
	Reading
	// Writing is before a batch or an ingestion starts to commit.
	Writing
	// Committing is between the steps of a commit, which update the caches, change Pebble, and make
	// the change visible. Later commits cannot finish meanwhile.
	Committing
	// Blocked is where a commit waits for an earlier one. The Hook must let other work run.
	Blocked
)

// Hook is called at each point, and returns when the work may continue. It may be nil.
type Hook func(Point)

// Active reports whether At calls the hook.
func (h Hook) Active() bool { return Enabled && h != nil }

// At marks a point.
func (h Hook) At(p Point) {
	if h.Active() {
		h(p)
	}
}
