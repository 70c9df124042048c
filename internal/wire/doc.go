// Package wire encodes the types of package kv as frames and protobuf messages, and decodes them.
// Frames travel in batches, over gRPC or over a Pipe, kvd's own framed client connection.
//
//	kv.Request ──► request frame ─┐
//	cancel     ──► cancel frame  ─┼─► one batch = [version 1][heard 8][frame]... ─► Pipe, or kvpb.OpBatch.frames
//	kv.Response ─► response frame ┐
//	kv.Error   ──► error frame   ─┴─► the same                                   ─► Pipe, or kvpb.ReplyBatch.frames
//
//	the same without frames, plus node-only requests (call.go)  ─► node.RemoteRequest, node.RemoteResponse
//
//	kv.Error   <─► kvpb.Error in the details of a gRPC status      (unary calls)
//	kv.Admin.. <─► the messages of service Admin
//
// The frames are encoded by hand, because encoding is the largest single cost of a small operation:
// equivalent protobuf messages take three times as long. proto/FORMAT.md has the layout and the
// measurement.
//
// Invariants:
//   - A decoder never reads past its input, never panics, and allocates at most a fixed multiple of
//     its input size: it accepts a list length only if enough bytes remain.
//   - Decoded slices alias the batch. A caller that retains one must copy it.
//   - Only DecodeCall decodes the requests that are reserved for nodes.
//   - An unknown version, frame type, part or kind is rejected.
//
// The package starts no goroutines and opens no connections.
package wire
