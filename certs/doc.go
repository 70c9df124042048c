// Package certs is kvd's TLS: it makes certificates, reads them, encrypts connections, and says who is at their other end.
//
//	issue.go   Authority makes the certificates of nodes and clients
//	folder.go  Folder is one identity on disk, read again when its files change
//	dial.go    Dialer opens connections; mismatch.go says why two sides do not fit
//	accept.go  Acceptor answers handshakes, with a bounded share of the CPUs (slots.go)
//	conn.go    Conn is an encrypted connection that needs few system calls
//	grpc.go    both ends as credentials of gRPC
//	peer.go    Peer is what a handshake has proved
//
// A node is whoever has a certificate with the DNS name NodeName from a CA in ca.crt. kvd's nodes and clients look for that name and
// not for the host's, so no certificate depends on an address. Sessions are never resumed: each connection is checked against
// the CAs of its moment. What a peer may do is decided in package access.
package certs
