package origin

import (
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
)

// This file protects plain HTTP against DNS rebinding. In that attack, a web page's domain is made to
// resolve to a node's address, so that the page can read whatever the node serves without authentication.

// AdmitHost reports whether a request's Host header is an IP address, localhost or one of the node's
// own names, which may include ports. If not, it responds with status 403.
func AdmitHost(w http.ResponseWriter, r *http.Request, own []string) bool {
	if KnownHost(r.Host, own) {
		return true
	}
	const text = "%q is no name of this node. Open this page by an IP address, by localhost, or by the name in --admin-listen or --advertise."
	http.Error(w, fmt.Sprintf(text, bare(r.Host)), http.StatusForbidden)
	return false
}

// KnownHost reports whether host is an IP address, localhost or one of the names in own.
func KnownHost(host string, own []string) bool {
	name := bare(host)
	if _, err := netip.ParseAddr(name); err == nil || name == "localhost" {
		return true
	}
	return name != "" && slices.ContainsFunc(own, func(o string) bool { return bare(o) == name })
}

func bare(address string) string {
	if host, _, err := net.SplitHostPort(address); err == nil {
		address = host
	}
	return strings.ToLower(strings.TrimSuffix(strings.Trim(address, "[]"), "."))
}

// OnLoopback reports whether only this machine can reach an address of the form HOST:PORT.
func OnLoopback(address string) bool {
	host, _, err := net.SplitHostPort(address)
	return err == nil && (host == "localhost" || net.ParseIP(host).IsLoopback())
}
