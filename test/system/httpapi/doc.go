// Package httpapi tests the HTTP API and the gRPC services behind it on real processes. Every HTTP
// request and response of these tests is checked against the OpenAPI file that the node serves.
package httpapi
