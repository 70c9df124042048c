// Package differential sends the same seeded random requests to real etcd and to a three-node kvd
// cluster, and requires equal responses, errors and watch events. Each request goes to a random
// node.
//
//	go test ./differential                                one seed for each data shape
//	go test ./differential -seeds 20 -run /few            more seeds for one shape
//	go test ./differential -seed 7 -run /pages            reproduce a failure from its seed
//	go test ./differential -huge                          also test 300 MB, which takes minutes
//
// The only allowed differences are those under "Differences from etcd" in
// docs/etcd/compatibility.md.
// allowed_test.go implements them.
package differential
