// Package upgrade goes from each release to this tree, and back where that is promised: with the
// release's binaries in one cluster, and with a store that the release wrote.
//
// It owns testdata/COMMIT, which holds that store and the answers that the release gave from it.
// Package cluster owns the processes.
package upgrade
