// Package kvpb is generated from kvpb.proto. It defines the gRPC services KV and Admin, through
// which clients in any language use a cluster. Package proto explains how to regenerate it.
//
// Inside kvd, these messages are used only at the network boundary: packages server and client
// immediately convert them to the types of package kv, using package wire.
package kvpb
