// Package engine checks the responses of three real nodes against a model, while their storage
// engines apply writes, collect garbage and ingest snapshots on real threads.
//
//	writers ──► nodes ──► the revision or timestamp of each write ──► model
//	readers ──► nodes ──► a response, which must equal the model at the point that it reports
//
// The clients use a revisioned keyspace through all etcd ports, and a range keyspace through the Go
// client. A run consists of rounds. Each round leaves the replicas with different garbage, injects
// faults, and races reads with writes and compactions. It then reads every replica in full, and
// compares their digests.
//
// A seed determines the nodes' settings, the faults and the requests, but not their timing, so a
// finding may take several runs to recur. KVD_SOAK_SEED sets the first seed, and KVD_SOAK the
// duration; see ../soak.sh. Versions in the range keyspace become garbage only after ten
// minutes, which is the shortest retention unless test/checkers/limits shrinks it.
package engine
