// Package proto is the parent directory of the wire formats. It contains no code.
//
//	apipb/      generated: keys, leases, locks and groups for other languages, and openapi.json
//	kvpb/       generated: errors, service Admin, and service KV for the Go client
//	peerpb/     generated: service Peer, for occasional calls between nodes
//	consolepb/  generated: service Console, which the web console calls on each node
//	wire/       hand-written: the batches of pipe connections and KV.Stream, and kv <-> kvpb
//	FORMAT.md   the byte layout of the batches
//
// Generated code is committed. After changing a .proto file, regenerate it from the root of the
// repository (protoc is not needed):
//
//	go run -C tools ./protogen
//
// With -check, the command writes nothing and fails if a committed file differs.
package proto

//go:generate go run -C ../tools ./protogen
