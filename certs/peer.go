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

// NodeName is the DNS name that the certificate of every node has, and no other.
const NodeName = "kvd-node"

// Peer is the other end of a connection, as far as TLS has proved it.
type Peer struct {
	Encrypted bool
	Node      bool   // its certificate has NodeName
	Name      string // the common name of its certificate; "": it has shown none
}

// PeerOf is who has made a handshake; nil: there was none.
func PeerOf(s *tls.ConnectionState) Peer {
	if s == nil || !s.HandshakeComplete {
		return Peer{}
	}
	if len(s.VerifiedChains) == 0 {
		return Peer{Encrypted: true}
	}
	leaf := s.VerifiedChains[0][0]
	return Peer{Encrypted: true, Node: isNode(leaf), Name: leaf.Subject.CommonName}
}

// PeerOfConn is the other end of a connection. Whatever wraps a *tls.Conn must pass ConnectionState on.
func PeerOfConn(c net.Conn) Peer {
	t, ok := c.(interface{ ConnectionState() tls.ConnectionState })
	if !ok {
		return Peer{}
	}
	s := t.ConnectionState()
	return PeerOf(&s)
}

// PeerOfCall is who makes the gRPC call that a context belongs to.
func PeerOfCall(ctx context.Context) Peer {
	if p, ok := peer.FromContext(ctx); ok {
		if info, ok := p.AuthInfo.(credentials.TLSInfo); ok {
			return PeerOf(&info.State)
		}
	}
	return Peer{}
}

func isNode(c *x509.Certificate) bool { return slices.Contains(c.DNSNames, NodeName) }
