package console

import (
	"net"
	"net/http"
	"net/netip"

	"github.com/kvd-db/kvd/internal/access/usage"
	"github.com/kvd-db/kvd/internal/transport/certs"
	"github.com/kvd-db/kvd/internal/transport/origin"
	"github.com/kvd-db/kvd/kv"
)

// admit reports whether a request may access the console. If not, it writes the response.
func (c *Console) admit(w http.ResponseWriter, r *http.Request) bool {
	if r.TLS == nil {
		return c.admitPlain(w, r)
	}
	user, token, _ := r.BasicAuth()
	switch err := c.node.Guard().CheckAdmin(certs.PeerOf(r.TLS), user, token); {
	case err == nil:
		return true
	case err.Kind == kv.Unavailable:
		http.Error(w, err.Message+"\nIn the meantime, use the client certificate of the user admin.", http.StatusServiceUnavailable)
	default: // 401 even for a non-admin, as browsers do not prompt again after 403
		if token != "" { // browsers always try without credentials first
			_ = c.node.Guard().Refused(c.viewer(r).Denied(err))
		}
		w.Header().Set("WWW-Authenticate", `Basic realm="kvd console", charset="UTF-8"`)
		http.Error(w, "The console requires an admin. Enter an admin's user name, and a token as the password; `kvcli user token admin` creates one.\n"+err.Message, http.StatusUnauthorized)
	}
	return false
}

// viewer returns the sender of a request, for the audit log.
func (c *Console) viewer(r *http.Request) *usage.Caller {
	caller := c.node.Guard().Caller(certs.Peer{}, "", "")
	if r.TLS != nil {
		user, token, _ := r.BasicAuth()
		caller = c.node.Guard().Caller(certs.PeerOf(r.TLS), user, token)
	}
	from, _ := netip.ParseAddrPort(r.RemoteAddr) // net/http has set it
	return c.options.Meter.Caller(caller.Rights(), net.TCPAddrFromAddrPort(from))
}

// admitPlain handles a request without TLS. It never prompts for or reads a token.
func (c *Console) admitPlain(w http.ResponseWriter, r *http.Request) bool {
	if !c.allowsPlaintext() {
		http.Redirect(w, r, "https://"+r.Host+r.URL.RequestURI(), http.StatusTemporaryRedirect)
		return false
	}
	return origin.AdmitHost(w, r, c.options.Names)
}

// allowsPlaintext reports whether the node grants full access over unencrypted connections.
func (c *Console) allowsPlaintext() bool {
	return c.node.Guard().CheckAdmin(certs.Peer{}, "", "") == nil
}
