// Package users tests grants and tokens from outside: on real processes with TLS, through the Go client, gRPC, pipes and kvcli.
package users
