// Package elastic tests and benchmarks clusters of real processes that grow, split partitions,
// repair themselves and shrink under load.
//
//	life_test.go    a cluster's life cycle, phase by phase
//	churn_test.go   nodes that join, leave and fail in random order
//	load_test.go    the background load and its report
//	mirror_test.go  a watch that must receive every change exactly once
//	speed_test.go   the cost of a rebuild, a move and a split
//
// These commands run the life cycle at full size, the churn for a seed, and the measurement:
//
//	KVD_ELASTIC=long go test -timeout 20m -v -run 'TestLife$' ./test/system/elastic
//	KVD_CHURN=1 go test -timeout 20m -v -run 'TestChurn$' ./test/system/elastic
//	test/system/bench.sh placement
package elastic
