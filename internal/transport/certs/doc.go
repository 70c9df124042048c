// Package certs implements TLS for kvd. It issues and loads certificates, encrypts connections, and
// identifies the peer of a connection.
//
//	issue.go     Authority issues node and client certificates
//	folder.go    Folder loads a certificate directory, and reloads it when its files change
//	files.go     Files are the certificates of an etcd deployment, under etcd's rules of trust
//	source.go    compares such a certificate with the address that presents it
//	selfsigned.go  creates such certificates when there is no CA
//	dial.go      Dialer opens connections
//	mismatch.go  Mismatch explains incompatible TLS settings
//	accept.go    Acceptor performs server-side handshakes
//	slots.go     limits the CPUs that handshakes use
//	conn.go      Conn is an encrypted connection that batches system calls
//	grpc.go      gRPC credentials for clients and servers
//	peer.go      Peer is the identity that a handshake established
//
// A peer is a node if its certificate has the DNS name NodeName and was issued by a CA in ca.crt.
// kvd's nodes and clients verify that name instead of the host name, so certificates do not depend
// on addresses. TLS sessions are never resumed, so each connection is verified against the current
// CAs. Package access decides what a peer is allowed to do.
//
// Only a Folder from OpenFiles departs from this: it verifies host names, and the Role of its Files
// decides whether a peer is a node.
package certs
