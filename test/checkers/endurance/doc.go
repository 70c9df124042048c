// Package endurance checks that a cluster reaches a steady state. Three nodes run a checked, mixed load at
// a fixed rate over a constant amount of live data, for many retention periods. In the first two thirds,
// the backup and a watch are away, a node is away, and a node is replaced, in turns.
//
// The test fails if a request fails, a count keeps growing, a backlog does not drain, a reported
// size is wrong, or an alert fires in the last third. It needs promtool for the alerts. `make
// endurance` runs it with a retention of 20 s, and `test.sh hour` on the production build. That one
// ends by comparing its peak rate of puts with that of a new cluster. On two CPUs, run nothing
// beside them: a compilation, even at the lowest priority, slows requests and garbage collection
// beyond the bounds.
//
// `test.sh saturation` writes as fast as the cluster allows, and meanwhile replaces a node and adds
// a fourth. It fails if a request fails, if the replacement does not get its replicas before the
// writes end, or if the fourth node does not get its share. -keys 12000000 tests partitions of
// nearly 4 GiB.
package endurance
