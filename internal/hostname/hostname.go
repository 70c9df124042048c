// Package hostname guards plain HTTP against DNS rebinding: a foreign web page whose name comes to
// point at a node could otherwise read whatever the node serves without authentication.
package hostname

import (
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
)

// Admit reports whether a request is addressed to an IP address, to localhost or to one of the
// node's own names, which may have ports. Otherwise it answers the request with status 403.
func Admit(w http.ResponseWriter, r *http.Request, own []string) bool {
	name := bare(r.Host)
	if _, err := netip.ParseAddr(name); err == nil || name == "localhost" {
		return true
	}
	if name != "" && slices.ContainsFunc(own, func(o string) bool { return bare(o) == name }) {
		return true
	}
	const text = "%q is no name of this node. Open this page by an IP address, by localhost, or by the name in --admin-listen or --advertise."
	http.Error(w, fmt.Sprintf(text, name), http.StatusForbidden)
	return false
}

func bare(address string) string {
	if host, _, err := net.SplitHostPort(address); err == nil {
		address = host
	}
	return strings.ToLower(strings.TrimSuffix(strings.Trim(address, "[]"), "."))
}
