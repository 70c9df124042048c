package certs

import (
	"context"
	"crypto/tls"
	"net"
	"slices"
	"strings"
	"time"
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
	if resolvesTo(ctx, leaf.DNSNames, tcp.IP) {
		return nil
	}
	return rejected(s, "the certificate of %q is for %q, but the connection comes from %s: add that address to the certificate, or pass --peer-skip-client-san-verification",
		leaf.Subject.CommonName, HostNames(leaf), tcp.IP)
}

// resolvesTo reports whether ip has one of the names. A wildcard can match only by a reverse
// lookup. The lookups run concurrently, so that one name that times out does not delay a match. A
// failed lookup counts as no match.
func resolvesTo(ctx context.Context, names []string, ip net.IP) bool {
	if len(names) == 0 {
		return false
	}
	matches := make(chan bool, len(names)+1) // the remaining lookups end when the caller cancels ctx
	go func() {
		found, _ := net.DefaultResolver.LookupAddr(ctx, ip.String())
		matches <- slices.ContainsFunc(found, func(host string) bool {
			host = strings.TrimSuffix(host, ".")
			return slices.ContainsFunc(names, func(name string) bool {
				return name == host || strings.HasPrefix(name, "*.") && strings.HasSuffix(host, name[1:])
			})
		})
	}()
	for _, name := range names {
		go func() {
			found, _ := net.DefaultResolver.LookupIP(ctx, "ip", name) // a wildcard fails without a query
			matches <- slices.ContainsFunc(found, ip.Equal)
		}()
	}
	for range cap(matches) {
		if <-matches {
			return true
		}
	}
	return false
}
