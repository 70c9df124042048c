// Package upgrade tests upgrades from each release to the current source tree, and rollbacks where
// they are supported. It runs mixed clusters with the released binaries, and opens stores that a
// release wrote.
//
// testdata/COMMIT holds such a store, and the responses that the release returned from it. From
// the third release on, it also holds a directory that was taken over from etcd, and a backup
// destination. From the fourth on, it holds an embedded store, and the stores of a cluster with five
// replicas. The tests named TestWrite... create these files. Package cluster manages the processes.
package upgrade
