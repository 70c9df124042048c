// Package api implements the services of proto/apipb on the Go client, inside a node. gRPC
// (grpc.go) and package httpapi call the same handlers. docs/build/api.md is the manual.
//
//	gRPC ─┐                                                                ┌─► this node
//	      ├─► Method ─► handler ─► client.Client ─► router ─► authorizer ──┤
//	HTTP ─┘  (call.go)                                                     └─► another node's pipe
//
// All callers share one client, which other nodes trust as they trust this node. The handlers
// therefore authorize nothing. The authorizer checks every request of that client against the caller in
// the request's context, and reviews every response, as a node does for a pipe connection.
//
// Invariants:
//   - A request whose context has no caller is denied, unless it compacts the lease keyspace.
//   - No state of a caller outlives its call, so its next call may go to another node. Claims
//     (retry.go) are kept by the leaders of their keys, and expire.
//   - A call that can wait indefinitely ends when its grant is revoked, or when the node drains or
//     is cut off. Its memory is charged to class Standing or, for large responses, Bulk.
//   - A write with an idempotency key and its record commit together or not at all.
package api
