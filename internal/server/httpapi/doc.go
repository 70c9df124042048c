// Package httpapi serves the methods of package api as HTTP with JSON, on a node's main port.
// It only translates. docs/build/api.md is the manual, and proto/apipb/openapi.json is generated
// from the routes and api.proto by this package's test.
//
//	connection ─► admit ─► route ─► bind ─► api.Method ─► encode
//	              (server.go) (routes.go) (request.go, decode.go)  (response.go, encode.go)
//
// Invariants:
//   - A request from a web page or from an unauthenticated caller is refused before its body is
//     read.
//   - A body is charged to the memory budget before it is read, and a response until it is written.
//   - Input is never repaired or ignored: an unknown or repeated field and invalid Unicode are
//     errors.
//   - No response is one that a browser executes, renders as a page, or shares with another origin.
package httpapi
