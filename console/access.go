package console

import (
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"

	"github.com/kvd-db/kvd/certs"
	"github.com/kvd-db/kvd/kv"
)

// admit reports whether a request may see the console, and answers it if not.
func (c *Console) admit(w http.ResponseWriter, r *http.Request) bool {
	if r.TLS == nil {
		return c.admitPlain(w, r)
	}
	user, token, _ := r.BasicAuth()
	switch err := c.node.Guard().CheckAdmin(certs.PeerOf(r.TLS), user, token); {
	case err == nil:
		return true
	case err.Kind == kv.Unavailable:
		http.Error(w, err.Message+"\nThe client certificate of the user admin works meanwhile.", http.StatusServiceUnavailable)
	default: // also for a user who is no admin: after 403 a browser would never ask for another
		if token != "" { // every browser asks without one first
			_ = c.node.Guard().Refused(err)
		}
		w.Header().Set("WWW-Authenticate", `Basic realm="kvd console", charset="UTF-8"`)
		http.Error(w, "The console is for admins. Give an admin's name, and a token as the password: `kvcli user token admin` makes one.\n"+err.Message, http.StatusUnauthorized)
	}
	return false
}

// admitPlain never asks for a token, and never looks at one.
func (c *Console) admitPlain(w http.ResponseWriter, r *http.Request) bool {
	switch {
	case !c.takesPlain():
		http.Redirect(w, r, "https://"+r.Host+r.URL.RequestURI(), http.StatusTemporaryRedirect)
	case !c.isOwnName(r.Host):
		const text = "%q is no name of this node. Open the console by an IP address, by localhost, or by the name in --admin-listen or --advertise."
		http.Error(w, fmt.Sprintf(text, hostName(r.Host)), http.StatusForbidden)
	default:
		return true
	}
	return false
}

// takesPlain reports whether the node lets anybody do anything over a plain connection.
func (c *Console) takesPlain() bool { return c.node.Guard().CheckAdmin(certs.Peer{}, "", "") == nil }

// isOwnName is the guard against DNS rebinding: a foreign page whose name comes to point at this node could else read all.
func (c *Console) isOwnName(address string) bool {
	name := hostName(address)
	if _, err := netip.ParseAddr(name); err == nil || name == "localhost" {
		return true
	}
	return name != "" && slices.ContainsFunc(c.options.Names, func(own string) bool { return hostName(own) == name })
}

func hostName(address string) string {
	if host, _, err := net.SplitHostPort(address); err == nil {
		address = host
	}
	return strings.ToLower(strings.TrimSuffix(strings.Trim(address, "[]"), "."))
}
