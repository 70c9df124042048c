// Package api serves etcd's API, version 3, for one revisioned keyspace: over gRPC, and as JSON
// over HTTP (gateway.go).
//
//	etcd client ─► gRPC ─► validation ─► conversion to kv.RevisionedRequest ─► Store ─► the keyspace's leader
//
// The package reaches the cluster only through Store and the other fields of Options. It keeps no
// durable state of its own. Rule numbers refer to docs/design/revisions.md.
//
// Invariants:
//
//   - A request that etcd rejects during validation is rejected here with the same code and text.
//   - Every request made for a user, its response, and every watch event are checked against the
//     user's current grants (access.go). A user is one of the cluster's, or an etcd user of the
//     keyspace (authcaller.go).
//   - Each write is passed to the Store once. Recovering the outcome after a lost response is up to
//     the Store.
//   - Without a leader, the local replica serves only the reads that an etcd member would serve
//     from its own state (replica.go).
//   - Every response has a header whose cluster ID, member ID, revision and term are nonzero.
//
// Within kvd only internal/etcd/port imports this package. kvd builds without the two, and then does
// not depend on etcd's API.
package api
