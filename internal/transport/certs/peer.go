package certs

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"net"
	"slices"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"
)

// NodeName is the DNS name that identifies a node certificate. Every node certificate has it, and
// no client certificate does.
const NodeName = "kvd-node"

// unverifiedName is the DNS name that marks the stand-in certificate of an unverified peer.
const unverifiedName = "kvd-unverified"

// Peer is the identity of the other end of a connection, as verified by TLS.
type Peer struct {
	Encrypted bool
	Node      bool   // the certificate has the DNS name NodeName
	Name      string // the certificate's common name, or "" without a certificate
	// Unverified says that the peer counts as a node only because the port has no CA to check it with.
	Unverified bool
}

// PeerOf returns the peer that a handshake verified. A nil state means a plain connection.
func PeerOf(s *tls.ConnectionState) Peer {
	if s == nil || !s.HandshakeComplete {
		return Peer{}
	}
	if len(s.VerifiedChains) == 0 {
		return Peer{Encrypted: true}
	}
	leaf := s.VerifiedChains[0][0]
	return Peer{
		Encrypted: true, Node: isNode(leaf), Name: leaf.Subject.CommonName,
		Unverified: slices.Contains(leaf.DNSNames, unverifiedName),
	}
}

// PeerOfConn returns the peer of a connection. A wrapper around a *tls.Conn must forward
// ConnectionState.
func PeerOfConn(c net.Conn) Peer {
	t, ok := c.(interface{ ConnectionState() tls.ConnectionState })
	if !ok {
		return Peer{}
	}
	s := t.ConnectionState()
	return PeerOf(&s)
}

// PeerOfCall returns the caller of the gRPC call that ctx belongs to.
func PeerOfCall(ctx context.Context) Peer {
	if p, ok := peer.FromContext(ctx); ok {
		if info, ok := p.AuthInfo.(credentials.TLSInfo); ok {
			return PeerOf(&info.State)
		}
	}
	return Peer{}
}

func isNode(c *x509.Certificate) bool { return slices.Contains(c.DNSNames, NodeName) }
