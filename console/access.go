package console

import (
	"net/http"

	"github.com/kvd-db/kvd/certs"
	"github.com/kvd-db/kvd/internal/hostname"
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
	if !c.allowsPlaintext() {
		http.Redirect(w, r, "https://"+r.Host+r.URL.RequestURI(), http.StatusTemporaryRedirect)
		return false
	}
	return hostname.Admit(w, r, c.options.Names)
}

// takesPlain reports whether the node lets anybody do anything over a plain connection.
func (c *Console) allowsPlaintext() bool {
	return c.node.Guard().CheckAdmin(certs.Peer{}, "", "") == nil
}
