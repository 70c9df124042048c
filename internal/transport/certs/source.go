package certs

import (
	"context"
	"crypto/tls"
	"net"
	"slices"
	"time"

	"github.com/kvd-db/kvd/internal/transport/dial"
)

// checkSource implements Files.CheckSource for a connection that has completed its handshake. A
// certificate without host names and addresses passes, as in etcd.
func checkSource(s tls.ConnectionState, from net.Addr, deadline time.Time) error {
	tcp, ok := from.(*net.TCPAddr)
	if !ok || len(s.PeerCertificates) == 0 {
		return nil
	}
	leaf := s.PeerCertificates[0]
	if len(leaf.IPAddresses)+len(leaf.DNSNames) == 0 || slices.ContainsFunc(leaf.IPAddresses, tcp.IP.Equal) {
		return nil
	}
	ctx, cancel := context.WithDeadline(context.Background(), deadline)
	defer cancel()
	if dial.HasName(ctx, tcp.AddrPort().Addr(), leaf.DNSNames) {
		return nil
	}
	if ctx.Err() != nil {
		return rejected(s, "cannot check in time whether the certificate of %q, which is for %q, may be used from %s: check the name server",
			leaf.Subject.CommonName, HostNames(leaf), tcp.IP)
	}
	return rejected(s, "the certificate of %q is for %q, but the connection comes from %s: add that address to the certificate, or pass --peer-skip-client-san-verification",
		leaf.Subject.CommonName, HostNames(leaf), tcp.IP)
}
