// Package regions runs real nodes in several regions. A proxy in front of each node delays every
// connection by the round trip between the regions of its two ends. The tests need Linux.
//
// `test/system/bench.sh regions` measures the figures of docs/operate/deploy.md. Each cost is the
// median of 15 requests of one Go client that declares its location, in a keyspace with three
// replicas. The transaction reads and writes two keys of one partition, and the stale get accepts
// data that is 10 s old. The loss of a region is timed in three rounds, both with killed processes
// and with silent ones.
package regions
