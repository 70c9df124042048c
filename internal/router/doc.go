// Package router sends requests to the nodes that can serve them. It supplies the connections,
// timers and goroutines for the deterministic state machine in package routing. Both the Go client
// and the server's gRPC and HTTP calls are built on it.
//
//	Do ─ routing.Retrier ─► Send ──► link (one per node) ──► [queue] ─sender─► a pipe ───┐
//	         ▲                                                                           │
//	         └─ Answered / Refused / Lost ◄── waiter decodes ◄── [pending by id] ◄─receiver
//
// A call is one request with all its retries, and an attempt is one transmission of that request. A
// pipe is a connection that speaks kvd's own framed protocol instead of gRPC. The map is the cached
// cluster topology (routing.Map).
//
// Calls append their frames to the link's queue. The sender goroutine takes the queued frames and
// sends them as one message. There is no batching timer: frames accumulate while the previous
// message is being sent. A large commit is a message of its own, which is read from the caller's
// memory while it is sent (upload.go).
//
// Invariants:
//   - A router belongs to one cluster, and sends no request on a connection until the node has
//     reported that cluster (pin.go).
//   - A connection goes through a seed only while the node's advertised address does not lead to the
//     node. The return to direct connections interrupts no request (route.go).
//   - A call gets exactly one result per attempt: answered, refused, or lost. An attempt that never
//     left the queue in full is refused, never lost.
//   - Every wait ends when the context ends or after kv.RequestTimeoutDefault.
//   - A link holds at most OpsInFlightMax requests and QueueBytesMax bytes.
//   - A stream that receives nothing for SilenceMax while requests are pending is closed, because
//     the node may be suspended and another node may have become the leader.
//   - While a node with pending requests is unresponsive, other replicas are queried for the
//     current leader (leaderprobe.go). Attempts that wait for a former leader count as lost.
//   - An attempt that times out at a live node counts as lost, and the request is retried.
//   - Long-lived read timestamps are protected from garbage collection: every few seconds the
//     oldest of them is reported to the core's leader (hold.go). Short reads and transactions send
//     no such reports.
//   - A read that any replica may serve goes to the nearest replicas first (near.go). Replicas that
//     lag or were recently unresponsive are skipped, except for an occasional probing read.
//   - In a read of several partitions, the first request obtains the timestamp for all others, so
//     their order matters (requestorder.go). An outdated idea of the core's leader only costs extra
//     messages.
//   - The first read of a snapshot returns only once it has an upper bound for the snapshot's
//     timestamp, which it requests concurrently from the core's leader (firstread.go).
//   - A feed buffers at most one page per partition, and requests the next page when that one has
//     been consumed (feed.go).
//   - Close leaves no goroutine running, except a name lookup, which belongs to the process.
//
// Package routing makes all decisions about retries and exactly-once execution.
package router
