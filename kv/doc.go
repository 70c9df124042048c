// Package kv defines the types that all other packages share: keys and spans, identifiers and
// timestamps, requests and responses, and kvd's single error type. Most programs use package
// client, and need this package only for Error, Kind, the limits and the types that client returns.
// docs/glossary.md and docs/design/terms.md define the terms.
//
// A keyspace is a named set of keys. Internally, every user key is prefixed to form a full key:
//
//	user key ──► full key = [keyspace 4][bucket 2, hash keyspaces only][user key]
//	                │
//	                └─ a partition holds one Span of full keys; its Descriptor
//	                   records the span, the replicas and the Generation
//
// A Request goes to the leader of one partition. An AdminRequest usually goes to the leader of the
// core, the replicated group that stores the cluster's metadata and runs the timestamp oracle. Rule
// numbers such as A1 refer to the pages in docs/design.
//
// Invariants:
//   - Numbers in keys are encoded big-endian, so that encoded keys sort in numeric order.
//   - Every Timestamp is allocated by the timestamp oracle; no other component invents one.
//   - An Error has exactly one Kind. Kinds are sent over the network, so their numbers never
//     change.
//
// The package starts no goroutines and imports no other kvd package except internal/codec. It also
// encodes those of its types that are stored or sent (codec.go).
package kv
