// Package access decides whether a caller may do what it asks. docs/users.md has the rules as users see them.
//
//	kv.Policy ─► Guard.SetPolicy ─► a read-only table
//	                                      │
//	certificate, token ─► Caller ─► Rights ─┬─► Method, Message   gRPC calls (methods.go)
//	(for a connection or call)   (as of now)├─► Request           keys and spans (requests.go, revised.go, expiry.go, leases.go)
//	                                        └─► Review            the answer, before it leaves (answers.go)
//
// Invariants:
//   - What no rule allows is refused. Tests fail if a method or a field of a request has no rule.
//   - An answer is reviewed with Rights that are fetched after it was made. So nobody sees what was written after this node
//     heard that a grant was taken away.
//   - A write that may have been executed is never answered with kv.Denied.
//   - Users never learn the id of another's transaction. Whoever has it could abort that one, or replace its entries in the
//     index of keys that expire.
//   - Allowing an ordinary read or write allocates nothing. For nodes, admins and plain connections no key is looked at.
//
// It knows nothing of connections, and does not store users.
package access
