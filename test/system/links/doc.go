// Package links breaks the links between real nodes for good, with the kernel dropping the packets.
// Each node has a network namespace of its own, and the clients reach every node. The tests need root
// on Linux and nft, and are skipped otherwise.
//
//	break a link ─► the status names it ─► every request succeeds at every node ─► repair ─► direct again
//
// A load of puts and transfers runs throughout, with the Go client, the HTTP API and etcd's gRPC API.
// At the end, every acknowledged put must be present, and the accounts must have their total. No
// node may repeat a log message often during a fault.
//
// No relay helps a node whose links all lose packets. Its tests check that it stops leading, and count
// the transfers that meet their deadline.
//
// `test/system/bench.sh links` measures the shares of requests that succeed, and the gaps in
// writes.
package links
