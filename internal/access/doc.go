// Package access authorizes requests. docs/operate/security.md describes the rules from a
// user's point of view.
//
//	kv.Policy ─► Guard.SetPolicy ─► a read-only table
//	                                      │
//	certificate, token ─► Caller ─► Rights ─┬─► Method, Message   gRPC calls (methods.go)
//	(per connection or call)       (current)├─► Request           keys and spans (requests.go and others)
//	                                        └─► Review            the response, before it is sent (answers.go)
//
// The users and roles of etcd's Auth API are compiled into Rights too (etcd.go). They also lock their
// keyspace for callers without a verified certificate (unverified.go, locks.go). boundaries.go hides the
// partition boundaries that a user may not read.
//
// Invariants:
//   - Anything that no rule allows is denied. Tests fail if a method or a request field has no
//     rule.
//   - A response is reviewed with Rights fetched after the response was produced. A caller
//     therefore never sees data written after this node learned that the caller's grant was
//     revoked.
//   - A write that may have been executed never fails with kv.Denied.
//   - A user never learns the ID of another user's transaction. With the ID, it could abort that
//     transaction or replace its entries in the expiry index.
//   - Authorizing an ordinary read or write does not allocate. Keys are not examined at all for
//     nodes, admins and unencrypted connections, unless a keyspace is locked for them.
//
// The package does not handle connections and does not store users.
package access
