package host

import (
	"net/http"

	"github.com/kvd-db/kvd/internal/host/profiles"
	"github.com/kvd-db/kvd/internal/transport/certs"
	"github.com/kvd-db/kvd/internal/transport/origin"
	"github.com/kvd-db/kvd/kv"
)

// profiles returns the handler for /debug/pprof. It is restricted to admins, because it reveals the
// command line and can keep a CPU busy.
func (h *Host) profiles() http.HandlerFunc {
	names := h.Names()
	return func(w http.ResponseWriter, r *http.Request) {
		var user, token string
		if r.TLS != nil {
			user, token, _ = r.BasicAuth()
		}
		switch err := h.guard.CheckAdmin(certs.PeerOf(r.TLS), user, token); {
		case err == nil:
			admitted := r.TLS != nil
			if !admitted {
				admitted = origin.AdmitHost(w, r, names)
			}
			if admitted {
				profiles.Serve(w, r)
			}
		case r.TLS == nil: // a prompt would make the client send its token unencrypted
			http.Error(w, "profiles require admin rights; use https with a certificate or a token",
				http.StatusForbidden)
		case err.Kind == kv.Unavailable:
			http.Error(w, err.Message, http.StatusServiceUnavailable)
		default:
			w.Header().Set("WWW-Authenticate", `Basic realm="kvd"`)
			http.Error(w, err.Message, http.StatusUnauthorized)
		}
	}
}
