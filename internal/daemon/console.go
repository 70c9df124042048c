package daemon

import (
	"net"
	"net/netip"
	"slices"

	"github.com/kvd-db/kvd/internal/console"
	"github.com/kvd-db/kvd/internal/host"
)

// newConsole installs the web console on the admin port of a node that has not started yet. It logs
// the URL immediately, because the console is useful while the node waits for its cluster. A node
// without an admin port still serves requests from the consoles of other nodes.
func newConsole(h *host.Host, cfg *config) *console.Console {
	o := &cfg.host
	trend, watches := h.Activity()
	c := console.New(h, console.Options{
		Version: currentVersion().Version, Names: h.Names(), DataAccess: cfg.consoleData,
		Meter: h.Meter(), Trend: trend, Watches: watches, EtcdWatchers: cfg.listeners.watchers,
	})
	h.SetConsole(c)
	if h.AdminAddress() != "" {
		o.Log.Info("the console is at " + consoleURL(h, &o.Network))
	}
	return c
}

func applyConsoleData(c *config, v string) error {
	c.consoleData = console.DataAccess(v)
	if !slices.Contains([]console.DataAccess{console.DataAdmins, console.DataLocal, console.DataAll, console.DataOff},
		c.consoleData) {
		return invalidValue("console-data", v, "must be admins, local, all or off")
	}
	return nil
}

// watchers returns the number of watchers on the listeners that have them, by keyspace.
func (all listeners) watchers() map[string]int64 {
	counts := map[string]int64{}
	for _, l := range all {
		if keyspace, n := l.Watchers(); keyspace != "" {
			counts[keyspace] += int64(n)
		}
	}
	return counts
}

// consoleURL returns the console's URL. It uses the host name from --admin-listen, which the
// certificate is likely to contain. If the admin port listens on all interfaces, it uses the node's
// host name.
func consoleURL(h *host.Host, n *host.Network) string {
	_, port, _ := net.SplitHostPort(h.AdminAddress()) // all three addresses are already validated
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
