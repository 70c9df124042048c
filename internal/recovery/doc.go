// Package recovery plans how to restore a cluster to service after a partition has permanently lost
// a majority of its replicas.
//
//	each stopped survivor ──► Description ──► Make ──► Plan ──► applied on each survivor
//
// The package does no I/O. internal/node/recover_*.go read and modify a store's log and engine,
// internal/host/recover.go handles the data directory, and docs/operate/recovery.md is the manual.
//
//	description.go  Description, the contents of one store
//	plan.go         Plan, the layout of the recovered cluster
//	make.go         rebuilds the core's records: nodes, keyspaces and counters
//	copies.go       finds the survivors whose directories are old copies
//	partitions.go   chooses the source replica for each key range
//	file.go         the file format of descriptions and plans
//
// The recovered cluster has a new ID, which fences off the old one. Nodes of different clusters do
// not communicate, so neither a lost node that returns nor a survivor that has not applied the plan
// can reach the recovered cluster.
package recovery
