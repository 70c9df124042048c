// Package datadir manages the data directory of a node. It locks the directory against other
// processes, reads and atomically replaces the store file, which holds the node's identity, and
// refuses a directory whose log or engine files are missing.
//
// The contents of the subdirectories belong to the packages wal and mvcc. docs/format.md describes
// the layout.
package datadir
