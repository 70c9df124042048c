// Package differential sends the same seeded random requests to real etcd and to three nodes of
// kvd, and requires equal responses, errors and watch events. Each request goes to a random node.
//
//	go test ./differential                                one seed of each shape of data
//	go test ./differential -seeds 20 -run /few            more seeds of one shape
//	go test ./differential -seed 7 -run /pages            the seed of a failure again
//	go test ./differential -huge                          also 300 MB, which takes minutes
//
// The only differences allowed are those under "Differences from etcd" in docs/etcd.md. allowed_test.go
// implements them.
package differential
