// Package recovery decides how a cluster goes on when a majority of some partition's replicas is lost for good.
//
//	each stopped survivor ──► Description ──► Make ──► Plan ──► applied at each survivor
//
// It is pure. node/recover_*.go read and change a store's log and engine, host/recover.go has the data directory, and
// docs/recovery.md is the manual.
//
//	description.go  what one store holds
//	plan.go         what becomes of the cluster
//	make.go         the core's records: nodes, keyspaces, and how far numbers jump
//	partitions.go   which replica goes on with which keys
//	file.go         both as files
//
// The recovered cluster has a new id. That is the fence: nodes of different clusters do not speak to each other, so
// neither a lost node that returns nor a survivor without the plan can reach it.
package recovery
