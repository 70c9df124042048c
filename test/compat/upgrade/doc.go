// Package upgrade tests rolling upgrades from the previous release to the current source tree, and
// rollbacks. It runs mixed clusters with the released binaries, and opens the stores of every release.
//
// testdata/COMMIT holds such a store, the responses that the release returned from it, and the stores
// of three killed nodes. From the third release on, it also holds a directory that was taken over from
// etcd, and a backup destination. From the fourth on, it holds an embedded store, and the stores of a
// cluster with five replicas. This command writes the files of a release, and needs etcd in PATH:
//
//	KVD_WRITE_STORE=COMMIT go test -tags invariants -run '^TestWrite' ./test/compat/upgrade ./internal/core
package upgrade
