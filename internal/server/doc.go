// Package server is the client-facing side of a node. It translates between the network protocols
// and the types of package kv. The protocols are gRPC and the pipe connection, kvd's own framed
// client protocol (proto/FORMAT.md).
//
//	a pipe,
//	KV.Stream  ─► decode ─► checks ─► Backend.Submit ─► ... ─► Caller.Answer ─► [ready] ─► encode ─► one message
//	                        (this node only)                    (any goroutine)   sender
//
//	KV.Scan    ─► router.Router ─┬─► this node's Backend
//	                             └─► another node's pipe
//
//	kvd.api.v1,
//	HTTP       ─► packages api and httpapi, which have a router of their own (api.go)
//
//	Admin.*    ─► Backend.Admin ─ NotLeader ─► the leader's Admin, once
//
// A stream is a sequence of request and reply batches, carried by a pipe connection or a KV.Stream
// call. It has one receiving and one sending goroutine. Each time the sender wakes, it sends all
// replies that are ready, so replies are batched under load and not delayed otherwise.
//
// Invariants:
//   - Each request frame gets exactly one reply, unless it was canceled or the stream ended.
//   - A stream has at most OpsInFlightMax requests in the backend, and at most InFlightBytesMax
//     bytes in requests and their potential responses, apart from the reserve of kv.Finishing.
//   - A request that exceeds a limit fails with kv.Limit before it reaches the backend.
//   - An unauthorized request never reaches the backend, and each response is authorized again
//     before it is sent (admit.go).
//   - An admin call is forwarded at most once.
//   - No state of a stream outlives its handler.
//
// The package knows nothing about partitions, replicas or disks, and leaves retries to the router.
package server
