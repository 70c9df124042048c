// Package elastic tests and benchmarks clusters of real processes that grow, split partitions,
// repair themselves and shrink under load.
//
//	life_test.go    a cluster's life cycle, phase by phase (make elastic)
//	churn_test.go   nodes that join, leave and fail in random order (make churn)
//	load_test.go    the background load and its report
//	mirror_test.go  a watch that must receive every change exactly once
//	speed_test.go   the cost of a rebuild, a move and a split (make bench-placement)
package elastic
