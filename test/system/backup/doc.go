// Package backup tests and benchmarks kvcli backup, restore and import on real processes.
//
// TestS3 needs SeaweedFS, from `micromamba create -p DIR -c conda-forge seaweedfs`:
//
//	KVD_TEST_WEED=DIR/bin/weed go test -tags invariants -timeout 20m -run 'TestS3$' ./test/system/backup
package backup
