// Package elastic tests and measures clusters of real processes that grow, split, heal and shrink under load.
//
//	life_test.go    the life of a cluster, phase by phase (make elastic)
//	churn_test.go   nodes that come, go and fail in a random order (make churn)
//	load_test.go    the load beside them, and its report
//	mirror_test.go  a watch that must see every change once
//	speed_test.go   what a rebuild, a move and a split cost (make bench-placement)
package elastic
