// Package etcd tests the behavior that users of etcd's client and tools rely on. The same tests run
// against kvd and against real etcd, which serves as the control.
//
//	go test                                   a three-node kvd cluster
//	KVD_TEST_STORE=etcd go test               a three-member etcd cluster
//
// The tests share one cluster and run sequentially, each on keys prefixed with its own name. A test
// is therefore the only writer, and sees consecutive revisions. Tests that kill or pause members
// restore them afterward.
//
// This is a separate module, so that kvd does not depend on etcd's client and tools. README.md
// has the commands.
package etcd
