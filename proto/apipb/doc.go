// Package apipb is generated from api.proto. It defines the gRPC services through which programs in
// any language use keys, leases, locks and groups. Go programs use package client instead. Package
// proto explains how to regenerate it.
package apipb
