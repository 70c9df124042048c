// Package kvpb is generated from kvpb.proto. It defines the gRPC errors, the service Admin,
// and the Go client's service KV. Package proto explains how to regenerate it.
//
// Inside kvd, these messages are used only at the network boundary: packages server and client
// immediately convert them to the types of package kv, using package wire.
package kvpb
