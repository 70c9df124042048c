// Package users tests grants and tokens end to end, on real processes with TLS, through the Go
// client, gRPC, pipe connections and kvcli.
package users
