// Package upgrade tests upgrades from each release to the current source tree, and rollbacks where
// they are supported. It runs mixed clusters with the released binaries, and opens stores that a
// release wrote.
//
// testdata/COMMIT holds such a store, and the responses that the release returned from it. Package
// cluster manages the processes.
package upgrade
