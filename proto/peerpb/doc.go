// Package peerpb is generated from peerpb.proto. It defines the service Peer, with which nodes
// discover each other, form a cluster and transfer replica snapshots. Package proto explains how to
// regenerate it.
//
// Package host defines the contents of a Chunk's header.
package peerpb
