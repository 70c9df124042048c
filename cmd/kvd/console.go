package main

import (
	"net"
	"net/netip"

	"github.com/kvd-db/kvd/cmd/kvcli/literal"
	"github.com/kvd-db/kvd/console"
	"github.com/kvd-db/kvd/host"
)

// newConsole puts the console on the admin port of a node that has not started. Its address is told at once: it is of use while the
// node waits for its cluster. Without an admin port it still answers the consoles of other nodes.
func newConsole(h *host.Host, o *host.Options) *console.Console {
	c := console.New(h, console.Options{Version: currentVersion().Version, Names: h.Names(), FormatKey: literal.Format})
	h.SetConsole(c)
	if h.AdminAddress() != "" {
		o.Log.Info("the console is at " + consoleURL(h, &o.Network))
	}
	return c
}

// consoleURL has the name that was given for the admin port, since a certificate is likely to have that; for "any interface" the node's.
func consoleURL(h *host.Host, n *host.Network) string {
	_, port, _ := net.SplitHostPort(h.AdminAddress()) // all three addresses have been checked
	name, _, _ := net.SplitHostPort(n.AdminListen)
	if ip, _ := netip.ParseAddr(name); name == "" || ip.IsUnspecified() {
		name, _, _ = net.SplitHostPort(h.Address())
	}
	scheme := "http://"
	if h.HasCerts() {
		scheme = "https://"
	}
	return scheme + net.JoinHostPort(name, port) + "/"
}
