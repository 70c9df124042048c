// Package membership tests on real processes which nodes belong to a cluster: founders and new
// nodes, nodes at new addresses, nodes that start on an old copy of their data, and the survivors
// and lost nodes of kvd recover.
package membership
